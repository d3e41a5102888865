// Tests parameters, responses and errors of the queue statistics and message browsing routes.
#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"

namespace queen::api::resources_test {
namespace {

const Uuid kId = *Uuid::parse("01b7c0de-0001-7aaa-8bbb-000000000001");
constexpr std::int64_t kTimestampUs = 1'932'876'428'000'123;  // 2031-04-02T00:00:28.000123Z

query::PartitionView a_partition() {
  query::PartitionView out;
  out.name = "unit-7";
  out.id = kId;
  out.created_at = out.last_write_at = kTimestampUs;
  out.stats = {9, 4, 1, 2, 77};
  out.consumed = 5;
  out.newest_at = kTimestampUs;
  return out;
}

TEST(QueueDetailRoute, HasTheDocumentedShape) {
  ApiHarness harness;
  EXPECT_EQ(response_of(harness.get("/api/v1/resources/queues/none")), R"(404 {"error":"Queue not found"})");
  query::QueueView view;
  view.row.uuid = kId;
  view.row.namespace_name = "acme";
  view.row.created_at = kTimestampUs;
  view.partitions = {a_partition()};
  view.segments = 3;
  view.totals = {9, 4, 1, 2, 77};
  harness.broker.fake_resources.queue_view = view;
  std::string text = response_of(harness.get("/api/v1/resources/queues/meters"));
  EXPECT_EQ(harness.broker.fake_resources.last_request, "meters");
  EXPECT_TRUE(text.starts_with(
      R"(200 {"id":"01b7c0de-0001-7aaa-8bbb-000000000001","name":"meters","namespace":"acme","task":null,"createdAt":")"))
      << text;
  const std::string counts =
      R"({"total":9,"pending":4,"processing":1,"completed":3,"failed":null,"deadLetter":2})";
  const std::string timestamp = '"' + iso_micros(kTimestampUs) + '"';
  EXPECT_TRUE(text.ends_with(
      R"("partitions":[{"id":"01b7c0de-0001-7aaa-8bbb-000000000001","name":"unit-7","createdAt":)" +
      timestamp + R"(,"messages":)" + counts + R"(,"stats":)" + counts +
      R"(,"cursor":{"totalConsumed":5,"batchesConsumed":0},"lastActivity":)" + timestamp +
      R"(,"oldestMessage":null,"newestMessage":)" + timestamp +
      R"(,"retainedBytes":77}],"segments":{"segments":3,"messages":9},"totals":)" + counts +
      R"(,"retainedBytes":77})"))
      << text;
  harness.broker.fake_resources.queue_view->truncated = true;
  text = response_of(harness.get("/api/v1/resources/queues/meters"));
  EXPECT_NE(text.find(R"(}],"partitionsTruncated":true,"segments")"), std::string::npos);
}

TEST(DepthRoute, WaitsForTheBarrierAndCountsPartitionsWhenConflating) {
  ApiHarness harness;
  query::DepthView view;
  view.partitions = {{"a", 5, 2}, {"b", 3, 3}, {"c", 0, 0}};
  harness.broker.fake_resources.depth_view = view;
  const auto sent = harness.get("/api/v1/resources/queues/q/depth?group=g");
  EXPECT_TRUE(sent->responses.empty());
  harness.broker.barriers.front()({});
  EXPECT_EQ(
      response_of(sent),
      R"(200 {"queue":"q","group":"g","pending":8,"processing":5,"ready":3,"partitionsPending":2,"partitionsReady":1,"conflation":false,"effectivePending":8,"effectiveReady":3,"partitions":[{"partition":"a","pending":5,"processing":2,"ready":3},{"partition":"b","pending":3,"processing":3,"ready":0},{"partition":"c","pending":0,"processing":0,"ready":0}]})");
  EXPECT_EQ(harness.broker.fake_resources.last_request, "q/g");
  harness.broker.fake_resources.depth_view->conflation = true;
  const auto conflating = harness.get("/api/v1/resources/queues/q/depth?group=");
  harness.broker.barriers.back()({});
  const std::string text = response_of(conflating);
  EXPECT_EQ(harness.broker.fake_resources.last_request, "q/-");
  EXPECT_NE(text.find(R"("group":null)"), std::string::npos);
  EXPECT_NE(text.find(R"("conflation":true,"effectivePending":2,"effectiveReady":1)"), std::string::npos)
      << text;
}

TEST(DepthRoute, ReportsBarrierErrorsUnknownQueuesAndTimeouts) {
  ApiHarness harness;
  const auto rejected = harness.get("/api/v1/resources/queues/q/depth");
  harness.broker.barriers.back()(RequestError{ErrorCode::no_leader, "no leader is known"});
  EXPECT_TRUE(response_of(rejected).starts_with("503 ")) << response_of(rejected);
  const auto unknown = harness.get("/api/v1/resources/queues/q/depth");
  harness.broker.barriers.back()({});
  EXPECT_EQ(response_of(unknown), R"(404 {"error":"Queue not found"})");
  harness.broker.fake_resources.fail_reads = true;
  const auto damaged = harness.get("/api/v1/resources/queues/q/depth");
  harness.broker.barriers.back()({});
  EXPECT_EQ(response_of(damaged), R"(500 {"error":"damaged","code":"internal"})");
  EXPECT_TRUE(response_of(harness.get("/api/v1/resources/queues/q/depth?group=%ff"))
                  .starts_with("400 invalid query: group"));
  const auto late = harness.get("/api/v1/resources/queues/q/depth");
  harness.timers.run_for(60'000'000);
  EXPECT_TRUE(response_of(late).starts_with("503 ")) << response_of(late);
}

TEST(SizesRoute, NamesEveryPartition) {
  ApiHarness harness;
  EXPECT_EQ(response_of(harness.get("/api/v1/resources/queues/q/sizes")),
            R"(404 {"error":"Queue not found"})");
  harness.broker.fake_resources.sizes_view = query::SizesView{{{"unit-7", 20480}, {"a\"b", 0}}, false};
  EXPECT_EQ(response_of(harness.get("/api/v1/resources/queues/q/sizes")),
            R"(200 {"queue":"q","partitions":{"unit-7":20480,"a\"b":0}})");
  harness.broker.fake_resources.sizes_view->truncated = true;
  EXPECT_TRUE(
      response_of(harness.get("/api/v1/resources/queues/q/sizes")).ends_with(R"(},"truncated":true})"));
}

TEST(PartitionsRoute, ClampsItsLimitAndShowsLag) {
  ApiHarness harness;
  EXPECT_EQ(response_of(harness.get("/api/v1/resources/partitions?queue=q")),
            R"(404 {"error":"Queue not found"})");
  EXPECT_EQ(harness.broker.fake_resources.last_request, "q 610");
  query::BusyView view;
  view.now_us = kTimestampUs;
  view.partitions = {{"q", "a", kId, 4, 1, kTimestampUs - 7'900'000}, {"q", "b", kId, 0, 0, {}}};
  view.truncated = true;
  harness.broker.fake_resources.busy_view = view;
  EXPECT_EQ(
      response_of(harness.get("/api/v1/resources/partitions?queue=&limit=0")),
      R"(200 {"partitions":[{"queue":"q","partition":"a","id":"01b7c0de-0001-7aaa-8bbb-000000000001","pending":4,"processing":1,"lagSeconds":7},{"queue":"q","partition":"b","id":"01b7c0de-0001-7aaa-8bbb-000000000001","pending":0,"processing":0,"lagSeconds":null}],"truncated":true})");
  EXPECT_EQ(harness.broker.fake_resources.last_request, "- 1");
  response_of(harness.get("/api/v1/resources/partitions?limit=9999"));
  EXPECT_EQ(harness.broker.fake_resources.last_request, "- 5000");
  EXPECT_TRUE(response_of(harness.get("/api/v1/resources/partitions?limit=x"))
                  .starts_with("400 invalid query: limit"));
}

TEST(LabelRoutes, SumUpQueuesAndLeaveEmptyLabelsOut) {
  ApiHarness harness;
  const auto queue = [](std::optional<std::string> label, std::optional<std::string> task,
                        std::int64_t total) {
    query::QueueSummary out;
    out.row.namespace_name = std::move(label);
    out.row.task = std::move(task);
    out.partitions = 2;
    out.total = total;
    out.pending = 1;
    return out;
  };
  harness.broker.queues_response.queues = {queue("b", "t", 5), queue("a", std::nullopt, 6),
                                           queue("b", "", 7)};
  EXPECT_EQ(
      response_of(harness.get("/api/v1/resources/namespaces")),
      R"(200 {"namespaces":[{"namespace":"a","queues":1,"partitions":2,"messages":{"total":6,"pending":1}},{"namespace":"b","queues":2,"partitions":4,"messages":{"total":12,"pending":2}}]})");
  EXPECT_EQ(harness.broker.queues_detail, query::QueueDetail::stats);
  EXPECT_EQ(response_of(harness.get("/api/v1/resources/tasks")),
            R"(200 {"tasks":[{"task":"t","queues":1,"partitions":2,"messages":{"total":5,"pending":1}}]})");
}

TEST(OverviewRoute, HasTheDocumentedShape) {
  ApiHarness harness;
  auto& view = harness.broker.fake_resources.overview_view;
  view.queues = 2;
  view.partitions = 14;
  view.namespaces = view.tasks = 1;
  view.totals = {90, 7, 3, 1, 77};
  view.lagging = 2;
  view.time_us = {9'000'000, 8'500'000};
  view.offsets = {7, 5};
  view.now_us = kTimestampUs;
  EXPECT_EQ(
      response_of(harness.get("/api/v1/resources/overview")),
      R"(200 {"queues":2,"partitions":14,"namespaces":1,"tasks":1,"messages":{"total":90,"pending":4,"processing":3,"completed":82,"failed":0,"deadLetter":1},"lag":{"time":{"avg":4,"median":0,"min":0,"max":8},"offset":{"avg":3,"median":0,"min":0,"max":5}},"timestamp":")" +
          iso_micros(kTimestampUs) + R"(","statsAge":0})");
  view.lagging = 0;
  view.time_us = view.offsets = {};
  EXPECT_NE(
      response_of(harness.get("/api/v1/resources/overview")).find(R"("avg":0,"median":0,"min":0,"max":0)"),
      std::string::npos);
}

query::MessageQuery browsed(ApiHarness& harness, const std::string& query) {
  EXPECT_TRUE(response_of(harness.get("/api/v1/messages?" + query)).starts_with("200 "));
  return *harness.broker.fake_resources.browsed;
}

TEST(MessagesRoute, HasItsDefaultsAndClamps) {
  ApiHarness harness;
  harness.clock.jump_wall(*parse_iso_micros_strict("2031-04-05T06:07:08.000123Z") - harness.clock.wall_us());
  const auto query = browsed(harness, "queue=&status=&from=");
  EXPECT_FALSE(query.queue || query.partition || query.namespace_name || query.task || query.status);
  EXPECT_EQ(iso_micros(query.from_us), "2031-04-05T05:07:08.000123Z");
  EXPECT_EQ(iso_micros(query.to_us), "2031-04-05T06:08:00.000000Z");
  EXPECT_EQ(query.limit, 200U);
  EXPECT_EQ(query.offset, 0U);
  EXPECT_EQ(browsed(harness, "limit=0").limit, 1U);
  EXPECT_EQ(browsed(harness, "limit=5000").limit, 1000U);
  const auto full = browsed(harness,
                            "queue=q&partition=p&namespace=n&task=t&status=dead_letter&from=2031-04-05T06:04:"
                            "00.123456Z&to=2031-04-05T06:04:00Z&offset=9");
  EXPECT_EQ(*full.queue + *full.partition + *full.namespace_name + *full.task, "qpnt");
  EXPECT_EQ(full.status, query::MessageStatus::dead_letter);
  EXPECT_EQ(iso_micros(full.from_us), "2031-04-05T06:04:00.123000Z");
  EXPECT_EQ(iso_micros(full.to_us), "2031-04-05T06:05:00.000000Z");
  EXPECT_EQ(full.offset, 9U);
  EXPECT_EQ(iso_micros(browsed(harness, "to=2031-04-05T06:04:59.999Z").to_us), "2031-04-05T06:05:00.000000Z");
}

TEST(MessagesRoute, ReportsInvalidQueriesAndReadErrors) {
  ApiHarness harness;
  for (const std::string query :
       {"limit=x", "offset=-3", "offset=1.5", "from=soon", "to=yesterday", "status=done", "from=5"})
    EXPECT_TRUE(response_of(harness.get("/api/v1/messages?" + query)).starts_with("400 invalid query: "))
        << query;
  EXPECT_EQ(response_of(harness.get("/api/v1/messages?offset=1000001")),
            R"(400 {"error":"offset must be at most 1000000","code":"bad_request"})");
  EXPECT_FALSE(harness.broker.fake_resources.browsed);
  harness.broker.fake_resources.fail_reads = true;
  EXPECT_TRUE(response_of(harness.get("/api/v1/messages")).starts_with("500 "));
}

query::MessageView a_message() {
  auto facts = std::make_shared<query::QueueInfo>();
  facts->name = "meters";
  facts->row.namespace_name = "acme";
  facts->row.task = "read";
  query::MessageView out;
  out.queue = std::move(facts);
  out.partition = "unit-7";
  out.partition_id = kId;
  out.offset = 41;
  out.append_base = 40;
  out.created_at = kTimestampUs;
  out.id = kId;
  out.transaction_id = "read-7-0412";
  out.payload_available = true;
  out.payload = R"({"kwh":12.50})";
  out.queue_status = query::MessageStatus::pending;
  out.groups = 1;
  return out;
}

TEST(MessagesRoute, RowsHaveTheDocumentedShapeAndExactPayloads) {
  ApiHarness harness;
  harness.broker.fake_resources.messages_view = {{a_message()}, {true, 1}};
  const std::string id = R"("01b7c0de-0001-7aaa-8bbb-000000000001")";
  const std::string millis = iso_micros(kTimestampUs).substr(0, 23) + "Z";
  EXPECT_EQ(
      response_of(harness.get("/api/v1/messages")),
      R"(200 {"messages":[{"id":)" + id + R"(,"transactionId":"read-7-0412","txnHash":")" +
          hex_lower(xxh3_128("read-7-0412").view()) +
          R"(","data":{"kwh":12.50},"payload":{"kwh":12.50},"traceId":null,"producerSub":null,"createdAt":")" +
          millis + R"(","offset":41,"queue":"meters","partition":"unit-7","partitionId":)" + id +
          R"(,"status":"pending","queueStatus":"pending","busStatus":{"consumedBy":0,"totalGroups":1},)"
          R"("queuePath":"meters/unit-7","namespace":"acme","task":"read","queuePriority":0,)"
          R"("payloadAvailable":true,"leaseExpiresAt":null,"segment":{"seq":40,"frameIdx":1},"isEncrypted":false}],)"
          R"("total":1,"pagination":{"limit":200,"offset":0},"mode":{"hasQueueMode":true,"busGroupsCount":1,"type":"hybrid"}})");
}

TEST(MessagesRoute, RendersMissingFieldsAsNull) {
  ApiHarness harness;
  auto damaged = a_message();
  damaged.id.reset();
  damaged.payload_available = false;
  damaged.queue_status.reset();
  auto empty = a_message();
  empty.null_payload = true;
  empty.payload.clear();
  empty.status = query::MessageStatus::processing;
  empty.lease_expires_at = kTimestampUs;
  harness.broker.fake_resources.messages_view = {{damaged, empty}, {false, 0}};
  const std::string text = response_of(harness.get("/api/v1/messages"));
  EXPECT_NE(text.find(R"([{"id":null,"transactionId":null,"txnHash":null,"data":null,"payload":null,)"),
            std::string::npos);
  EXPECT_NE(text.find(R"("queueStatus":null)"), std::string::npos);
  EXPECT_NE(text.find(R"("payloadAvailable":false)"), std::string::npos);
  EXPECT_NE(text.find(R"("payloadAvailable":true,"leaseExpiresAt":"2031-)"), std::string::npos) << text;
  EXPECT_TRUE(text.ends_with(R"("mode":{"hasQueueMode":false,"busGroupsCount":0,"type":"none"}})"));
  harness.broker.fake_resources.messages_view.mode = {false, 2};
  EXPECT_TRUE(response_of(harness.get("/api/v1/messages")).ends_with(R"("busGroupsCount":2,"type":"bus"}})"));
  harness.broker.fake_resources.messages_view.mode = {true, 0};
  EXPECT_TRUE(
      response_of(harness.get("/api/v1/messages")).ends_with(R"("busGroupsCount":0,"type":"queue"}})"));
}

TEST(MessageRoute, HasTheDocumentedShape) {
  ApiHarness harness;
  EXPECT_EQ(response_of(harness.get("/api/v1/messages/318/read-7-0412")),
            R"(404 {"error":"Message not found"})");
  EXPECT_EQ(harness.broker.fake_resources.last_request, "318 read-7-0412");
  query::MessageDetail detail;
  detail.message = a_message();
  detail.message.status = query::MessageStatus::dead_letter;
  detail.error = "bad \"kwh\"";
  detail.retry_count = 3;
  detail.groups = {{"billing", 40, false, kTimestampUs}, {"audit", 41, true, {}}};
  detail.mode = {false, 2};
  harness.broker.fake_resources.message_view = detail;
  const std::string text = response_of(harness.get("/api/v1/messages/318/read-7-0412"));
  const std::string id = R"("01b7c0de-0001-7aaa-8bbb-000000000001")";
  const std::string timestamp = '"' + iso_micros(kTimestampUs) + '"';
  EXPECT_TRUE(text.starts_with(
      R"(200 {"id":)" + id +
      R"(,"transactionId":"read-7-0412","data":{"kwh":12.50},"payload":{"kwh":12.50},"traceId":null,"producerSub":null,"createdAt":)" +
      timestamp + R"(,"partitionId":)" + id +
      R"(,"partition":"unit-7","queue":"meters","queuePath":"meters/unit-7","namespace":"acme","task":"read","status":"dead_letter","errorMessage":"bad \"kwh\"","retryCount":3,"isEncrypted":false,"queueConfig":{"priority":0,"leaseTime":60,)"))
      << text;
  EXPECT_TRUE(text.ends_with(
      R"(},"mode":{"hasQueueMode":false,"busGroupsCount":2,"type":"bus"},"consumerGroups":[{"name":"billing","committed":40,"consumed":false,"leaseExpiresAt":)" +
      timestamp + R"(},{"name":"audit","committed":41,"consumed":true,"leaseExpiresAt":null}]})"))
      << text;
  harness.broker.fake_resources.fail_reads = true;
  EXPECT_TRUE(response_of(harness.get("/api/v1/messages/318/x")).starts_with("500 "));
}

}  // namespace
}  // namespace queen::api::resources_test
