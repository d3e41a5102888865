// Tests time ranges, buckets and response formats of the status and analytics routes.
#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"
#include "broker/metrics/time_buckets.h"

namespace queen::api::analytics_test {
namespace {

using broker::Op;
using broker::TimeBuckets;

constexpr std::int64_t kMinute = 60'000'000;
constexpr std::int64_t kHour = 60 * kMinute;
constexpr std::int64_t kNow = 1'700'000'000'000'000;  // 2023-11-14T22:13:20Z, the initial clock time
const std::string kTenant{kDefaultTenant};

bool has(const std::string& text, std::string_view part) {
  return text.find(part) != std::string::npos;
}

query::QueueActivity make_activity(const std::string& name, std::int64_t created_at = 0) {
  query::QueueActivity out;
  out.name = name;
  out.row.created_at = created_at;
  out.row.namespace_name = "acme";
  out.partitions = 2;
  out.stats = {10, 4, 3, 1, 0};
  out.consumed = 6;
  out.leases = 2;
  out.leased_partitions = 1;
  out.leased_messages = 3;
  return out;
}
broker::QueueOpsRow queue_row(std::int64_t from, const std::string& queue, std::uint64_t pushed,
                              std::uint64_t popped) {
  broker::QueueOpsRow row{from, kTenant, queue, {}, 1};
  row.ops[Op::push_requests] = 1;
  row.ops[Op::push_messages] = pushed;
  row.ops[Op::pop_messages] = popped;
  row.ops[Op::ack_success] = popped;
  if (popped > 0) row.ops.lag = {popped, popped * 2'000, 3'500};
  return row;
}
broker::NodeRow node_row(std::int64_t from, std::uint64_t pushed) {
  broker::NodeRow row;
  row.from_us = from;
  row.until_us = from + kMinute;
  row.ops[Op::push_requests] = 2;
  row.ops[Op::push_messages] = pushed;
  row.ops[Op::ack_success] = 3;
  row.ops[Op::ack_failed] = 1;
  row.ops[Op::ack_requests] = 2;
  row.ops[Op::errors] = 5;
  row.loop = {10, 20'000, 4'000};
  row.gauges.add_sample({150, 50, 3 << 20, 9 << 20, 1, 0, 0, 77, 2, 4});
  return row;
}
// Adds a queue to the fake broker's listings.
void add_queue(ApiHarness& harness, const std::string& name, std::int64_t created_at = 0) {
  query::QueueSummary queue;
  queue.name = name;
  queue.row.created_at = created_at;
  harness.broker.queues_response.queues.push_back(queue);
  harness.broker.fake_resources.status_view.queues.push_back(make_activity(name, created_at));
}

TEST(AnalyticsRanges, ChooseTheWidthByTheirMinutes) {
  const std::pair<double, std::int64_t> cases[] = {{0, 1},        {60, 1},    {61, 5},    {360, 5},
                                                   {361, 15},     {1440, 15}, {1441, 60}, {10'080, 60},
                                                   {10'081, 360}, {-5, 1}};
  for (const auto& [minutes, width] : cases) {
    const auto span = static_cast<std::int64_t>(minutes) * kMinute;
    EXPECT_EQ(TimeBuckets::between(kNow, kNow + span, TimeBuckets::Length::whole_minutes).minutes, width)
        << minutes;
    EXPECT_EQ(TimeBuckets::between(kNow, kNow + span, TimeBuckets::Length::exact).minutes, width) << minutes;
  }
}

TEST(AnalyticsRanges, RoundTheirSpanToWholeMinutesUnlessExact) {
  const std::int64_t a_bit_more = kNow + kHour + 20'000'000;
  EXPECT_EQ(TimeBuckets::between(kNow, a_bit_more, TimeBuckets::Length::whole_minutes).minutes, 1);
  EXPECT_EQ(TimeBuckets::between(kNow, a_bit_more, TimeBuckets::Length::exact).minutes, 5);
}

TEST(AnalyticsRanges, FloorTheMinuteInsideItsHour) {
  constexpr std::int64_t kTen = 472'210 * kHour;  // a whole hour
  const auto start = [](std::int64_t width, std::int64_t us) {
    return TimeBuckets{0, 0, width}.start_of(us);
  };
  EXPECT_EQ(start(1, kTen + 13 * kMinute + 59'999'999), kTen + 13 * kMinute);
  EXPECT_EQ(start(5, kTen + 13 * kMinute), kTen + 10 * kMinute);
  EXPECT_EQ(start(15, kTen + 59 * kMinute), kTen + 45 * kMinute);
  EXPECT_EQ(start(60, kTen + 59 * kMinute), kTen);
  EXPECT_EQ(start(360, kTen + 59 * kMinute), kTen);  // never wider than an hour
  EXPECT_EQ(start(360, kTen + kHour), kTen + kHour);
}

TEST(AnalyticsRanges, DefaultToTheLastHourAndAreInclusive) {
  ApiHarness harness;
  add_queue(harness, "orders");
  const std::int64_t first = broker::minute_of(kNow - kHour) + kMinute;
  harness.broker.fake_metrics.queues = {queue_row(first, "orders", 1, 0),
                                        queue_row(kNow - 2 * kHour, "orders", 100, 0)};
  const std::string all = response_of(harness.get("/api/v1/analytics/queue-ops"));
  EXPECT_TRUE(has(
      all,
      R"("timeRange":{"from":"2023-11-14T21:13:20.000Z","to":"2023-11-14T22:13:20.000Z"},"bucketMinutes":1)"))
      << all;
  EXPECT_TRUE(has(all, R"("pushMessages":1,)"));
  EXPECT_FALSE(has(all, R"("pushMessages":100)"));
  const std::string exact = response_of(
      harness.get("/api/v1/analytics/queue-ops?from=2023-11-14T21:14:00Z&to=2023-11-14T21:14:00Z"));
  EXPECT_TRUE(has(exact, R"("pushMessages":1,)")) << exact;
}

TEST(AnalyticsRanges, IgnoreEmptyValues) {
  ApiHarness harness;
  for (const std::string route :
       {"status", "analytics/system-metrics", "analytics/worker-metrics", "analytics/queue-ops"})
    EXPECT_EQ(response_of(harness.get("/api/v1/" + route + "?from=&to=&queue=&hostname=&workerId=")),
              response_of(harness.get("/api/v1/" + route)));
}

TEST(QueueOps, HasTheDocumentedShape) {
  ApiHarness harness;
  add_queue(harness, "orders");
  harness.broker.fake_metrics.queues = {queue_row(kNow, "orders", 120, 30)};
  EXPECT_EQ(
      response_of(harness.get("/api/v1/analytics/queue-ops")),
      R"(200 {"timeRange":{"from":"2023-11-14T21:13:20.000Z","to":"2023-11-14T22:13:20.000Z"},"bucketMinutes":1,"series":[{"bucket":"2023-11-14T22:13:00Z","queueName":"orders","pushRequests":1,"pushMessages":120,"popMessages":30,"popEmpty":0,"ackRequests":0,"ackSuccess":30,"ackFailed":0,"transactions":0,"partitionsCreated":0,"partitionsDeleted":0,"partitionCount":null,"avgLagMs":2,"maxLagMs":3.5,"pushPerSecond":2,"popPerSecond":0.5,"ackPerSecond":0.5,"emptyPerSecond":0,"parkedCount":1}],"queues":["orders"]})");
}

TEST(QueueOps, MergesTheMinutesOfABucketAndDividesByItsWidth) {
  ApiHarness harness;
  add_queue(harness, "orders");
  // Two minutes of a five-minute bucket. A restart has split the first minute into two rows.
  const std::int64_t bucket = 472'222 * kHour;
  harness.broker.fake_metrics.queues = {queue_row(bucket, "orders", 100, 0),
                                        queue_row(bucket, "orders", 50, 0),
                                        queue_row(bucket + kMinute, "orders", 150, 0)};
  const std::string text = response_of(
      harness.get("/api/v1/analytics/queue-ops?from=2023-11-14T20:00:00Z&to=2023-11-14T23:00:00Z"));
  EXPECT_TRUE(has(
      text,
      R"("bucketMinutes":5,"series":[{"bucket":"2023-11-14T22:00:00Z","queueName":"orders","pushRequests":3,"pushMessages":300)"))
      << text;
  EXPECT_TRUE(has(text, R"("avgLagMs":null,"maxLagMs":null,"pushPerSecond":1,)"));
}

TEST(QueueOps, OmitsRowsOfDeletedQueues) {
  ApiHarness harness;
  add_queue(harness, "recreated", kNow - kMinute);
  harness.broker.fake_metrics.queues = {queue_row(kNow - 10 * kMinute, "recreated", 100, 0),
                                        queue_row(kNow, "recreated", 7, 0), queue_row(kNow, "gone", 100, 0)};
  const std::string text = response_of(harness.get("/api/v1/analytics/queue-ops"));
  EXPECT_TRUE(has(text, R"("pushMessages":7,)"));
  EXPECT_FALSE(has(text, R"("pushMessages":100,)"));
  EXPECT_TRUE(text.ends_with(R"("queues":["recreated"]})")) << text;
}

TEST(QueueOps, ShowsOneQueueWhenItIsNamed) {
  ApiHarness harness;
  add_queue(harness, "a");
  add_queue(harness, "b");
  harness.broker.fake_metrics.queues = {queue_row(kNow, "b", 1, 0), queue_row(kNow, "a", 2, 0)};
  EXPECT_TRUE(response_of(harness.get("/api/v1/analytics/queue-ops")).ends_with(R"("queues":["a","b"]})"));
  EXPECT_TRUE(
      response_of(harness.get("/api/v1/analytics/queue-ops?queue=b")).ends_with(R"("queues":["b"]})"));
  EXPECT_TRUE(response_of(harness.get("/api/v1/analytics/queue-ops?queue=c"))
                  .ends_with(R"("series":[],"queues":[]})"));
}

TEST(QueueLag, IsABareArrayOfTheNewestBucketFirst) {
  ApiHarness harness;
  add_queue(harness, "a");
  add_queue(harness, "b");
  harness.broker.fake_metrics.queues = {queue_row(kNow - kMinute, "a", 1, 4), queue_row(kNow, "b", 1, 0),
                                        queue_row(kNow, "a", 1, 2)};
  EXPECT_EQ(
      response_of(harness.get("/api/v1/analytics/queue-lag")),
      R"(200 [{"queueName":"a","popCount":2,"avgLagMs":2,"maxLagMs":3.5,"bucketMinutes":1,"bucketTime":"2023-11-14T22:13:00Z"},{"queueName":"b","popCount":0,"avgLagMs":null,"maxLagMs":null,"bucketMinutes":1,"bucketTime":"2023-11-14T22:13:00Z"},{"queueName":"a","popCount":4,"avgLagMs":2,"maxLagMs":3.5,"bucketMinutes":1,"bucketTime":"2023-11-14T22:12:00Z"}])");
}

TEST(ParkedReplicas, NamesTheNode) {
  ApiHarness harness;
  harness.context->settings.node_name = "node-a";
  add_queue(harness, "orders");
  harness.broker.fake_metrics.queues = {queue_row(kNow, "orders", 1, 0)};
  EXPECT_TRUE(
      response_of(harness.get("/api/v1/analytics/queue-parked-replicas"))
          .ends_with(
              R"("series":[{"bucket":"2023-11-14T22:13:00Z","queueName":"orders","hostname":"node-a","workerId":0,"parkedCount":1}],"replicas":[{"hostname":"node-a","workerId":0}]})"));
}

TEST(StatusRoute, HasTheDocumentedShape) {
  ApiHarness harness;
  harness.context->settings.node_name = "node-a";
  add_queue(harness, "orders");
  harness.broker.fake_resources.status_view.queues[0].row.uuid =
      *Uuid::parse("01b7c0de-0001-7aaa-8bbb-000000000001");
  harness.broker.fake_resources.status_view.errors = {{"boom", 3}, {"", 1}};
  harness.broker.fake_resources.status_view.dead_partitions = 1;
  harness.broker.fake_metrics.nodes = {node_row(kNow, 120)};
  harness.broker.fake_metrics.written_until = kNow - 7'900'000;
  EXPECT_EQ(
      response_of(harness.get("/api/v1/status")),
      R"(200 {"timeRange":{"from":"2023-11-14T21:13:20.000Z","to":"2023-11-14T22:13:20.000Z"},"bucketMinutes":1,"pointCount":1,"throughput":[{"timestamp":"2023-11-14T22:13:00Z","ingested":120,"processed":4,"popMessages":0,"ingestedPerSecond":2,"processedPerSecond":0.07,"popPerSecond":0,"avgLagMs":0,"maxLagMs":0,"avgEventLoopLagMs":2,"maxEventLoopLagMs":4,"minFreeSlots":null,"dbErrors":5,"ackFailed":1,"dlqCount":0,"queenCpuUserPct":1.5,"queenCpuSysPct":0.5,"queenRssMb":3,"dbPoolActive":null,"dbPoolIdle":null,"dbPoolSize":null}],"queues":[{"id":"01b7c0de-0001-7aaa-8bbb-000000000001","name":"orders","namespace":"acme","task":null,"partitions":2,"totalConsumed":6}],"messages":{"total":10,"pending":4,"processing":3,"completed":5,"failed":0,"deadLetter":1,"requests":{"push":2,"pop":0,"ack":2},"batchEfficiency":{"push":60,"pop":0,"ack":2}},"leases":{"active":2,"partitionsWithLeases":1,"totalBatchSize":3,"totalAcked":0},"deadLetterQueue":{"totalMessages":1,"currentMessages":1,"affectedPartitions":1,"topErrors":[{"error":"boom","count":3},{"error":"unknown","count":1}]},"workers":[{"hostname":"node-a","workerId":0,"avgEventLoopLagMs":2,"maxEventLoopLagMs":4,"freeSlots":null,"dbConnections":null,"jobQueueSize":null,"messagesProcessed":124}],"errors":{"dbErrors":5,"ackFailed":1,"dlqMessages":0},"statsAge":7,"engine":"raft","jobs":[]})");
}

TEST(StatusRoute, ListsEachJobWithItsLastRunAndError) {
  ApiHarness harness;
  harness.broker.runner.start(Pace::none, [&](Job& job) -> Task<void> {
    co_await job.rest(0);
    harness.broker.job_clock.advance(2'000);
    job.fail("no space");
  });
  EXPECT_TRUE(has(
      response_of(harness.get("/api/v1/status")),
      R"("jobs":[{"name":"test","group":0,"leaderOnly":true,"active":false,"lastRunAt":"2023-11-14T22:13:20.000Z",)"
      R"("cpuMs":2,"errors":1,"lastError":"no space","lastErrorAt":"2023-11-14T22:13:20.002Z"}])"));
}

TEST(StatusRoute, ShowsTheNewestBucketFirstAndNoAgeBeforeTheFirstRow) {
  ApiHarness harness;
  harness.broker.fake_metrics.nodes = {node_row(kNow - kMinute, 1), node_row(kNow, 2)};
  const std::string text = response_of(harness.get("/api/v1/status"));
  EXPECT_LT(text.find("22:13:00Z"), text.find("22:12:00Z"));
  EXPECT_TRUE(has(text, R"("statsAge":-1)"));
}

// Node metrics are attached only to the buckets that have a node row.
TEST(StatusRoute, CountsOnlyMatchingQueues) {
  ApiHarness harness;
  add_queue(harness, "orders");
  add_queue(harness, "bills");
  harness.broker.fake_metrics.nodes = {node_row(kNow, 1000)};
  harness.broker.fake_metrics.queues = {queue_row(kNow, "orders", 60, 6), queue_row(kNow, "bills", 500, 50),
                                        queue_row(kNow - 5 * kMinute, "orders", 1, 0)};
  for (const std::string filter : {"queue=orders", "queue=orders&namespace=acme"}) {
    const std::string text = response_of(harness.get("/api/v1/status?" + filter));
    EXPECT_TRUE(has(text, R"("pointCount":2)")) << text;
    EXPECT_TRUE(has(text, R"("ingested":60,"processed":6,"popMessages":6)"));
    EXPECT_TRUE(
        has(text,
            R"("avgEventLoopLagMs":2,"maxEventLoopLagMs":4,"minFreeSlots":null,"dbErrors":5,"ackFailed":0)"));
    EXPECT_TRUE(has(
        text,
        R"("avgEventLoopLagMs":null,"maxEventLoopLagMs":null,"minFreeSlots":null,"dbErrors":null,"ackFailed":0,"dlqCount":0,"queenCpuUserPct":null,"queenCpuSysPct":null,"queenRssMb":null)"));
    EXPECT_FALSE(has(text, R"("name":"bills")"));
  }
  EXPECT_TRUE(has(response_of(harness.get("/api/v1/status?task=none")), R"("throughput":[],"queues":[])"));
}

TEST(StatusRoute, OmitsEmptyQueues) {
  ApiHarness harness;
  add_queue(harness, "empty");
  harness.broker.fake_resources.status_view.queues[0].stats = {};
  EXPECT_TRUE(has(response_of(harness.get("/api/v1/status")), R"("queues":[],)"));
}

TEST(StatusSubroutes, HasTheDocumentedShapes) {
  ApiHarness harness;
  add_queue(harness, "orders");
  harness.broker.fake_metrics.now.inflight = 3;
  EXPECT_EQ(response_of(harness.get("/api/v1/status/buffers")),
            R"(200 {"pending":3,"failed":0,"worker":0,"engine":"raft","spool":false})");
  EXPECT_EQ(response_of(harness.post("/api/v1/stats/refresh", "")),
            R"(200 {"success":true,"refreshed":false,"engine":"raft"})");
  EXPECT_EQ(
      response_of(harness.get("/api/v1/status/analytics")),
      R"(200 {"dataPoints":[{"timestamp":"2023-11-14T22:13:20Z","messages":10}],"interval":"hour","from":"2023-11-13T22:13:20Z","to":"2023-11-14T22:13:20Z"})");
  const std::string queues = response_of(harness.get("/api/v1/status/queues"));
  EXPECT_TRUE(has(queues, R"("name":"orders")"));
  EXPECT_EQ(harness.broker.queues_detail, query::QueueDetail::stats);
  EXPECT_FALSE(has(queues, "kvRows"));
  EXPECT_EQ(response_of(harness.get("/api/v1/status/queues/none")), R"(404 {"error":"Queue not found"})");
  query::QueueView view;
  view.row.priority = 4;
  view.totals = {9, 4, 1, 2, 77};
  harness.broker.fake_resources.queue_view = view;
  const std::string queue = response_of(harness.get("/api/v1/status/queues/orders"));
  EXPECT_TRUE(has(queue, R"("priority":4,"createdAt":"1970-01-01T00:00:00.000000Z","config":{)")) << queue;
  EXPECT_TRUE(queue.ends_with(
      R"("partitions":[],"totals":{"messages":{"total":9,"pending":4,"processing":1,"completed":3,"failed":null,"deadLetter":2}}})"))
      << queue;
}

TEST(SystemMetrics, WeighsItsAveragesBySamples) {
  ApiHarness harness;
  harness.context->settings.node_name = "node-a";
  harness.context->settings.port = 6632;
  auto first = node_row(kNow, 0), second = node_row(kNow + 1, 0);
  second.gauges = {};
  for (int i = 0; i < 3; ++i) second.gauges.add_sample({350, 50, 7 << 20, 9 << 20, 1, 0, 0, 77, 2, 4});
  harness.broker.fake_metrics.nodes = {second, first};
  const std::string text = response_of(
      harness.get("/api/v1/analytics/system-metrics?from=2023-11-14T21:20:00Z&to=2023-11-14T22:14:00Z"));
  EXPECT_TRUE(has(
      text,
      R"("replicaCount":1,"replicas":[{"hostname":"node-a","port":6632,"workerId":"worker-0","timeSeries":[{"timestamp":"2023-11-14T22:13:00.000Z","sampleCount":4,"metrics":{"cpu":{"user_us":{"avg":300,"min":150,"max":350,"last":350})"))
      << text;
  EXPECT_TRUE(has(text, R"("database":{"pool_size":null)"));
  EXPECT_TRUE(has(text, R"("raft":{"inflight":{"avg":0,"min":0,"max":0,"last":0})"));
  EXPECT_TRUE(text.ends_with(R"("bucketMinutes":1,"pointCount":1})"));
  EXPECT_TRUE(has(response_of(harness.get("/api/v1/analytics/system-metrics?hostname=node-b")),
                  R"("replicaCount":0,"replicas":[])"));
  EXPECT_TRUE(has(response_of(harness.get("/api/v1/analytics/system-metrics?workerId=worker-1")),
                  R"("replicas":[])"));
}

TEST(WorkerMetrics, SumsNodeCounters) {
  ApiHarness harness;
  harness.context->settings.node_name = "node-a";
  add_queue(harness, "few");
  add_queue(harness, "many");
  harness.broker.fake_metrics.nodes = {node_row(kNow - kMinute, 60), node_row(kNow, 120)};
  harness.broker.fake_metrics.queues = {queue_row(kNow, "few", 1, 1), queue_row(kNow, "many", 1, 5),
                                        queue_row(kNow, "none", 1, 9)};
  const std::string text = response_of(harness.get("/api/v1/analytics/worker-metrics"));
  EXPECT_TRUE(has(
      text,
      R"("pointCount":2,"timeSeries":[{"timestamp":"2023-11-14T22:13:00Z","pushMessages":120,"popMessages":0,"ackMessages":4,"pushRequests":2,"popRequests":0,"ackRequests":2,"jobsDone":2,"pushPerSecond":2,)"))
      << text;
  EXPECT_TRUE(has(
      text,
      R"("avgFreeSlots":null,"minFreeSlots":null,"dbConnections":null,"avgJobQueueSize":null,"maxJobQueueSize":null,"backoffSize":null})"));
  EXPECT_TRUE(has(text, R"("messagesProcessed":188,"lastSeen":"2023-11-14T22:14:20Z"}])")) << text;
  EXPECT_TRUE(has(
      text,
      R"("queues":[{"queueName":"many","popCount":5,"avgLagMs":2,"maxLagMs":3.5},{"queueName":"few","popCount":1,)"));
  EXPECT_TRUE(text.ends_with(
      R"("summary":{"totalPushMessages":180,"totalPopMessages":0,"totalAckMessages":8,"totalPushRequests":4,"totalPopRequests":0,"totalAckRequests":4,"totalDbErrors":10,"totalAckFailed":2,"totalDlq":0,"pendingMessages":8}})"))
      << text;
  EXPECT_TRUE(has(response_of(harness.get("/api/v1/analytics/worker-metrics?workerId=1")),
                  R"("pointCount":0,"timeSeries":[],"workers":[],"queues":[])"));
}

}  // namespace
}  // namespace queen::api::analytics_test
