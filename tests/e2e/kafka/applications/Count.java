import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** Counts values through a repartition topic, and writes every count. Arguments: brokers, input, output, state directory. */
public class Count {
  public static void main(String[] args) {
    var builder = new StreamsBuilder();
    builder.<String, String>stream(args[1]).groupBy((key, word) -> word).count()
        .toStream().mapValues(count -> count.toString()).to(args[2]);
    var config = Map.of(
        "bootstrap.servers", args[0],
        "application.id", "count-" + args[1],
        "group.instance.id", "only",
        "state.dir", args[3],
        "processing.guarantee", "exactly_once_v2",
        "statestore.cache.max.bytes", 0,
        "repartition.purge.interval.ms", 1000,
        "default.key.serde", Serdes.StringSerde.class,
        "default.value.serde", Serdes.StringSerde.class);
    new KafkaStreams(builder.build(), new StreamsConfig(config)).start();
  }
}
