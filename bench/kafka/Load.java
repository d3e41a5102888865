// The closed loop of message_load.cc for Kafka, with Kafka's own client. Arguments: the broker's address, its process id,
// and a file with one payload per line. Each input line has name=value options and is answered with one JSON line.
//
// Each producer and consumer has its own client and thread. A producer sends a batch and waits until all of it is
// acknowledged. A consumer polls its share of the partitions and commits the offsets; only then do the messages count.

import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

public class Load {
  static String address;
  static ProcessHandle broker;
  static List<byte[]> payloads;

  final Map<String, String> options = new HashMap<>();
  final String topic;
  final AtomicLong pushed = new AtomicLong(), acked = new AtomicLong();
  final Semaphore window;
  final CountDownLatch connected;
  volatile boolean producing = true, consuming = true;

  interface Task {
    void run(int index) throws Exception;
  }

  Load(String line) {
    for (String option : line.split(" ")) options.put(option.split("=")[0], option.split("=")[1]);
    topic = options.get("topic");
    window = new Semaphore(number("window"));
    connected = new CountDownLatch(number("producers") + number("consumers"));
  }

  int number(String name) {
    return Integer.parseInt(options.get(name));
  }

  void sleepFor(String name) throws InterruptedException {
    Thread.sleep((long) (1000 * Double.parseDouble(options.get(name))));
  }

  // The broker's default for flush.messages also covers the topic of committed offsets.
  void configure(Admin admin) throws Exception {
    if (!admin.listTopics().names().get().contains(topic))
      admin.createTopics(List.of(new NewTopic(topic, number("partitions"), (short) 1))).all().get();
    long interval = Boolean.parseBoolean(options.get("flush")) ? 1 : Long.MAX_VALUE;
    var set = new AlterConfigOp(new ConfigEntry("log.flush.interval.messages", "" + interval), AlterConfigOp.OpType.SET);
    admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.BROKER, ""), List.of(set))).all().get();
    var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
    while (!admin.describeConfigs(List.of(resource)).all().get().get(resource).get("flush.messages").value().equals("" + interval))
      Thread.sleep(10);
  }

  // With a long linger.ms, flush() sends the whole batch as one request.
  void produce(int index) throws Exception {
    int batch = number("batch");
    boolean spread = "random".equals(options.get("spread")), bounded = number("consumers") > 0;
    Map<String, Object> config =
        Map.of("bootstrap.servers", address, "acks", "all", "linger.ms", 1000, "batch.size", spread ? 512 : 65536);
    var partitions = IntStream.range(0, number("partitions")).boxed().collect(Collectors.toList());
    var random = ThreadLocalRandom.current();
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer())) {
      for (boolean first = true; producing; first = false) {
        if (bounded) window.acquire(batch);
        var results = new ArrayList<Future<RecordMetadata>>();
        for (int i = 0; i < batch; ++i) {
          if (spread) Collections.swap(partitions, i, random.nextInt(i, partitions.size()));
          String id = new UUID(index, random.nextLong()).toString();
          byte[] payload = payloads.get((index * batch + i) % payloads.size());
          results.add(producer.send(new ProducerRecord<>(topic, partitions.get(spread ? i : index), id, payload)));
        }
        producer.flush();
        for (var result : results) result.get();
        pushed.addAndGet(batch);
        if (first) connected.countDown();
      }
    }
  }

  void consume(int index) {
    Map<String, Object> config =
        Map.of("bootstrap.servers", address, "group.id", "workers", "enable.auto.commit", false, "auto.offset.reset", "earliest");
    var share = IntStream.iterate(index, i -> i < number("partitions"), i -> i + number("consumers"))
        .mapToObj(i -> new TopicPartition(topic, i)).toList();
    try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      consumer.assign(share);
      share.forEach(consumer::position);
      connected.countDown();
      while (consuming) {
        var records = consumer.poll(Duration.ofMillis(100));
        if (records.isEmpty()) continue;
        consumer.commitSync(records.nextOffsets());
        acked.addAndGet(records.count());
        window.release(records.count());
      }
    }
  }

  static List<Thread> start(int count, Task task) {
    var threads = IntStream.range(0, count).mapToObj(index -> new Thread(() -> {
      try {
        task.run(index);
      } catch (Exception error) {
        throw new IllegalStateException(error);
      }
    })).toList();
    threads.forEach(Thread::start);
    return threads;
  }

  record Sample(long nanos, long messages, long brokerCpuNanos, long ownCpuNanos) {}

  Sample sample() {
    return new Sample(System.nanoTime(), (number("consumers") > 0 ? acked : pushed).get(), cpuNanos(broker),
        cpuNanos(ProcessHandle.current()));
  }

  static long cpuNanos(ProcessHandle process) {
    return process.info().totalCpuDuration().orElseThrow().toNanos();
  }

  void expectAllAcked() throws InterruptedException {
    long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(1);
    while (acked.get() < pushed.get() && System.nanoTime() < deadline) Thread.sleep(10);
    if (acked.get() != pushed.get()) throw new IllegalStateException(acked + " of " + pushed + " messages were consumed");
  }

  String run() throws InterruptedException {
    var consumers = start(number("consumers"), this::consume);
    var producers = start(number("producers"), this::produce);
    connected.await();
    sleepFor("warm_up");
    Sample first = sample();
    sleepFor("seconds");
    Sample last = sample();
    producing = false;
    for (Thread thread : producers) thread.join();
    if (!consumers.isEmpty()) expectAllAcked();
    consuming = false;
    for (Thread thread : consumers) thread.join();
    double nanos = last.nanos - first.nanos;
    return String.format(Locale.ROOT, "{\"messages_per_s\":%.0f,\"server_cores\":%.3f,\"generator_cores\":%.3f}",
        (last.messages - first.messages) * 1e9 / nanos, (last.brokerCpuNanos - first.brokerCpuNanos) / nanos,
        (last.ownCpuNanos - first.ownCpuNanos) / nanos);
  }

  public static void main(String[] arguments) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
      error.printStackTrace();
      System.exit(1);
    });
    address = arguments[0];
    broker = ProcessHandle.of(Long.parseLong(arguments[1])).orElseThrow();
    payloads = Files.readAllLines(Path.of(arguments[2])).stream().map(String::getBytes).toList();
    try (var admin = Admin.create(Map.of("bootstrap.servers", address)); var input = new Scanner(System.in)) {
      while (input.hasNextLine()) {
        Load load = new Load(input.nextLine());
        load.configure(admin);
        System.out.println(load.run());
      }
    }
  }
}
