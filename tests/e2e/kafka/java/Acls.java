import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.tools.AclCommand;

/** For test_kafka_acls.py: runs kafka-acls, and prints what each user gets. Arguments: bootstrap servers, and user=password for each. */
public class Acls {
  static final Map<String, String> passwords = new TreeMap<>();
  static String servers;

  public static void main(String[] arguments) throws Exception {
    servers = arguments[0];
    for (var login : List.of(arguments).subList(1, arguments.length)) passwords.put(login.split("=")[0], login.split("=")[1]);
    try (var file = Files.newBufferedWriter(Path.of("root.properties"))) {
      as("root", Map.of()).store(file, null);
    }
    acls("--add --allow-principal User:writer --producer --topic orders --transactional-id tx", 5);
    acls("--add --allow-principal User:reader --consumer --topic ord --group billing --resource-pattern-type prefixed", 8);
    acls("--add --allow-principal User:groupless --operation Read --topic orders", 9);
    acls("--add --allow-principal User:former --operation All --topic *", 10);
    acls("--remove --force --allow-principal User:former --operation All --topic *", 9);
    acls("--list --topic orders --resource-pattern-type match --principal User:reader --principal User:writer", 9);
    for (var user : passwords.keySet()) if (!user.equals("root")) tryAll(user);
  }

  static Properties as(String user, Map<String, Object> options) {
    var all = new Properties();
    all.putAll(options);
    all.putAll(Map.of("bootstrap.servers", servers, "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN", "sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\";".formatted(user, passwords.get(user))));
    return all;
  }

  /** Kafka's broker learns of a change after its controller, so this waits until the users have `count` ACLs. */
  static void acls(String command, int count) throws Exception {
    AclCommand.main(("--bootstrap-server " + servers + " --command-config root.properties " + command).split(" "));
    try (var admin = Admin.create(as("root", Map.of()))) {
      while (admin.describeAcls(AclBindingFilter.ANY).values().get().stream()
          .filter(acl -> passwords.containsKey(acl.entry().principal().substring(5))).count() != count) Thread.sleep(20);
    }
  }

  static void attempt(String name, Callable<?> action) {
    try {
      action.call();
      System.out.println(name + ": ok");
    } catch (Throwable error) {
      while (error.getCause() != null) error = error.getCause();
      System.out.println(name + ": " + error.getClass().getSimpleName());
    }
  }

  static void tryAll(String user) throws Exception {
    var record = new ProducerRecord<String, String>("orders", "1");
    try (var producer = new KafkaProducer<>(as(user, Map.of("enable.idempotence", false)), new StringSerializer(), new StringSerializer())) {
      attempt(user + " send", () -> producer.send(record).get());
    }
    var producer = new KafkaProducer<>(as(user, Map.of("transactional.id", "tx")), new StringSerializer(), new StringSerializer());
    attempt(user + " transaction", () -> {
      producer.initTransactions();
      producer.beginTransaction();
      producer.send(record);
      producer.commitTransaction();
      return null;
    });
    producer.close(Duration.ZERO);
    try (var admin = Admin.create(as(user, Map.of()))) {
      System.out.println(user + " sees " + admin.listTopics().names().get());
      attempt(user + " describe", () -> admin.describeTopics(List.of("secret")).allTopicNames().get());
      attempt(user + " offsets", () -> admin.listConsumerGroupOffsets("billing").all().get());
      attempt(user + " delete", () -> admin.deleteTopics(List.of("orders")).all().get());
      attempt(user + " acls", () -> admin.describeAcls(AclBindingFilter.ANY).values().get());
    }
    if (!Set.of("reader", "groupless").contains(user)) return;  // the others would get two errors, in either order
    for (var protocol : List.of("classic", "consumer")) {
      var options = as(user, Map.of("group.id", "billing-" + protocol, "group.protocol", protocol, "auto.offset.reset", "earliest", "enable.auto.commit", false));
      attempt(user + " " + protocol, () -> {
        try (var consumer = new KafkaConsumer<>(options, new StringDeserializer(), new StringDeserializer())) {
          consumer.subscribe(List.of("orders"));
          consumer.poll(Duration.ofSeconds(60)).iterator().next();
          consumer.commitSync();
          return null;
        }
      });
    }
  }
}
