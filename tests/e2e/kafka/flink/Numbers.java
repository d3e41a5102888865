import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Writes the numbers 0 to 299 exactly once, and fails once on the way. Arguments: servers, topic, directory for checkpoints. */
public class Numbers {
  /** It runs on the sink's thread, so the sink can commit nothing while it waits. */
  public static class Failing extends RichMapFunction<Long, String> implements CheckpointedFunction {
    private final String directory;
    private long records = 0, checkpoint = -1;

    Failing(String directory) {
      this.directory = directory;
    }

    public String map(Long number) throws Exception {
      int attempt = getRuntimeContext().getTaskInfo().getAttemptNumber();
      if (attempt == 0 && checkpoint >= 0) {
        Path done = Path.of(directory, getRuntimeContext().getJobInfo().getJobId().toString(), "chk-" + checkpoint, "_metadata");
        while (!Files.exists(done)) Thread.sleep(10);
        Thread.sleep(1000);
        throw new Exception("between a checkpoint and its commit, so the next attempt must resume the transaction");
      }
      if (attempt == 0 && number > 100) Thread.sleep(500);  // so that the numbers last until a checkpoint
      Thread.sleep(10);
      ++records;
      return number.toString();
    }

    public void snapshotState(FunctionSnapshotContext context) {
      if (records > 0) checkpoint = context.getCheckpointId();
    }

    public void initializeState(FunctionInitializationContext context) {}
  }

  public static void main(String[] arguments) throws Exception {
    var environment = StreamExecutionEnvironment.createLocalEnvironment(1, Configuration.fromMap(Map.of(
        "execution.checkpointing.interval", "500 ms", "execution.checkpointing.dir", "file://" + arguments[2],
        "restart-strategy.type", "fixed-delay", "restart-strategy.fixed-delay.attempts", "1")));
    var records = KafkaRecordSerializationSchema.<String>builder().setTopic(arguments[1]).setValueSerializationSchema(new SimpleStringSchema());
    environment.fromSequence(0, 299).map(new Failing(arguments[2])).sinkTo(KafkaSink.<String>builder()
        .setBootstrapServers(arguments[0]).setRecordSerializer(records.build())
        .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setProperty("transaction.timeout.ms", "900000")
        .setTransactionalIdPrefix(arguments[1]).setTransactionNamingStrategy(TransactionNamingStrategy.POOLING).build());
    environment.execute();
  }
}
