import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** The scenarios of test_kafka_java.py. Arguments: bootstrap servers, scenario, topic (also the group), and the scenario's own. */
public class Clients {
  static final Duration POLL = Duration.ofMillis(100);
  static String servers, topic;

  public static void main(String[] arguments) throws Exception {
    servers = arguments[0];
    topic = arguments[2];
    switch (arguments[1]) {
      case "copy" -> copy(arguments[3], arguments[4]);
      case "order" -> order();
      case "renew" -> renew();
      default -> throw new IllegalArgumentException(arguments[1]);
    }
  }

  static Map<String, Object> with(Map<String, Object> options) {
    var all = new HashMap<>(options);
    all.put("bootstrap.servers", servers);
    return all;
  }

  static Producer<String, String> producer(Map<String, Object> options) {
    return new KafkaProducer<>(with(options), new StringSerializer(), new StringSerializer());
  }

  static ShareConsumer<String, String> shareConsumer() {
    var options = with(Map.of("group.id", topic, "share.acknowledgement.mode", "explicit", "max.poll.records", 7));
    var consumer = new KafkaShareConsumer<>(options, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(topic));
    return consumer;
  }

  static void produce(int keys, int each) {
    try (var producer = producer(Map.of())) {
      for (int i = 0; i < keys * each; i++) producer.send(new ProducerRecord<>(topic, "key-" + i % keys, "" + i / keys));
    }
  }

  /** Copies six records to `target`, each with a new consumer, first in an aborted transaction and then in a committed one. */
  static void copy(String target, String protocol) {
    produce(1, 6);
    var options = with(Map.of("group.id", topic, "group.protocol", protocol, "auto.offset.reset", "earliest",
        "enable.auto.commit", false, "max.poll.records", 1, "fetch.max.wait.ms", 50));
    try (var producer = producer(Map.of("transactional.id", topic))) {
      producer.initTransactions();
      for (int round = 0; round < 12; round++) {
        try (var consumer = new KafkaConsumer<>(options, new StringDeserializer(), new StringDeserializer())) {
          consumer.subscribe(List.of(topic));
          var records = consumer.poll(Duration.ofSeconds(60));
          producer.beginTransaction();
          for (var record : records) producer.send(new ProducerRecord<>(target, record.value()));
          producer.flush();
          producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
          if (round % 2 == 0) producer.abortTransaction();
          else producer.commitTransaction();
        }
      }
    }
  }

  /** Three share consumers release one record of each key once. Prints how many keys were accepted in order. */
  static void order() throws Exception {
    produce(20, 10);
    var accepted = new ConcurrentHashMap<String, String>();
    var left = new CountDownLatch(200);
    Callable<Void> work = () -> {
      try (var consumer = shareConsumer()) {
        while (left.getCount() > 0) {
          for (var record : consumer.poll(POLL)) {
            boolean release = record.value().equals("3") && record.deliveryCount().get() == 1;
            consumer.acknowledge(record, release ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
            if (release) continue;
            accepted.merge(record.key(), record.value(), String::concat);
            left.countDown();
          }
        }
      }
      return null;
    };
    var threads = Executors.newFixedThreadPool(3);
    var results = threads.invokeAll(Collections.nCopies(3, work));
    threads.shutdown();
    for (var result : results) result.get();
    System.out.println(Collections.frequency(accepted.values(), "0123456789"));
  }

  /** Holds a record for longer than its lock by renewing it, then accepts it. Prints its delivery count. */
  static void renew() throws Exception {
    produce(1, 1);
    try (var consumer = shareConsumer()) {
      for (int round = 0; round <= 6; ) {
        for (var record : consumer.poll(POLL)) {
          Thread.sleep(consumer.acquisitionLockTimeoutMs().get() / 5);
          consumer.acknowledge(record, round++ < 6 ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT);
          for (var error : consumer.commitSync().values()) if (error.isPresent()) throw error.get();
          if (round > 6) System.out.println(record.deliveryCount().get());
        }
      }
    }
  }
}
