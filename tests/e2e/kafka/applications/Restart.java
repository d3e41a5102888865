import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.processor.StateRestoreListener;

/**
 * Counts records by key, and closes cleanly after a number of them. Prints each count, and how many records it has restored.
 * Arguments: brokers, input, state directory, number.
 */
public class Restart {
  public static void main(String[] args) throws InterruptedException {
    var left = new CountDownLatch(Integer.parseInt(args[3]));
    var builder = new StreamsBuilder();
    builder.<String, String>stream(args[1]).groupByKey().count(Materialized.as("counts")).toStream().foreach((key, count) -> {
      System.out.println("counted " + count);
      left.countDown();
    });
    var config = Map.of(
        "bootstrap.servers", args[0],
        "application.id", "restart-" + args[1],
        "group.instance.id", "only",
        "state.dir", args[2],
        "processing.guarantee", "exactly_once_v2",
        "statestore.cache.max.bytes", 0,
        "default.key.serde", Serdes.StringSerde.class,
        "default.value.serde", Serdes.StringSerde.class);
    try (var streams = new KafkaStreams(builder.build(), new StreamsConfig(config))) {
      streams.setGlobalStateRestoreListener(new StateRestoreListener() {
        public void onRestoreStart(TopicPartition partition, String store, long start, long end) {}
        public void onBatchRestored(TopicPartition partition, String store, long end, long count) {}
        public void onRestoreEnd(TopicPartition partition, String store, long total) {
          System.out.println("restored " + total);
        }
      });
      streams.start();
      left.await();
    }
    System.out.println("closed");
  }
}
