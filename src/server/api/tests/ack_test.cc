// Tests validation, commands and responses of the ack route.
#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"
#include "base/hash.h"

namespace queen::api::ack_test {
namespace {

using Status = machine::AckStatus;

auto parse_ack(std::string_view body) {
  return command_for<machine::AckCommand>(Method::post, "/api/v1/ack", body);
}

TEST(AckParse, TheBodyCountsTowardsTheNestingLimit) {
  const auto nested = [](std::size_t depth) {
    return R"({"transactionId":"t","partitionId":"1","x":)" + std::string(depth, '[') +
           std::string(depth, ']') + '}';
  };
  EXPECT_TRUE(parse_ack(nested(kNestingMax - 1)));
  EXPECT_FALSE(parse_ack(nested(kNestingMax)));
}

TEST(AckParse, RejectsMalformedBodies) {
  for (const std::string_view body :
       {"", "[]", "{}", "null", R"({"transactionId":"t"})", R"({"partitionId":"1"})",
        R"({"transactionId":7,"partitionId":"1"})", R"({"transactionId":"t","partitionId":318})",
        R"({"transactionId":"t","partitionId":null})",
        R"({"transactionId":"t","partitionId":"1","leaseId":7})",
        R"({"transactionId":"t","partitionId":"1","status":true})",
        R"({"transactionId":"t","partitionId":"1","error":{}})",
        R"({"transactionId":"t","partitionId":"1","consumerGroup":1})", R"({"acknowledgments":{}})",
        R"({"acknowledgments":[1]})", R"({"acknowledgments":[{"transactionId":"t"}]})",
        R"({"acknowledgments":[{"transactionId":"t","partitionId":"1"}]} ,)"}) {
    const auto parsed = parse_ack(body);
    ASSERT_FALSE(parsed) << body;
    EXPECT_TRUE(parsed.error().body.ends_with(R"("code":"bad_body"})")) << body;
  }
}

TEST(AckParse, ReadsTheSingleForm) {
  const auto parsed = parse_ack(
      R"({"transactionId":"read-7","partitionId":"318","leaseId":"L","consumerGroup":"billing","status":"FAILED","error":"offline"})");
  ASSERT_TRUE(parsed);
  EXPECT_EQ(parsed->group, "billing");
  ASSERT_EQ(parsed->items.size(), 1U);
  const machine::AckItem& item = parsed->items[0];
  EXPECT_EQ(item.transaction_id.str() + item.partition_id.str() + item.lease_id.str() + *item.error,
            "read-7318Loffline");
  EXPECT_EQ(item.status, Status::failed);
  EXPECT_EQ(item.hash, xxh3_128("read-7"));
}

TEST(AckParse, TakesTheBatchFormWhenTheListIsNotEmpty) {
  EXPECT_FALSE(
      parse_ack(R"({"transactionId":"a","acknowledgments":[{"transactionId":"b","partitionId":"1"}]})"));
  const auto parsed = parse_ack(
      R"({"transactionId":"","consumerGroup":"","acknowledgments":[{"transactionId":"a","partitionId":"x","leaseId":null,"status":null,"error":null},
          {"transactionId":"b","partitionId":"1","status":"Retry"},{"transactionId":"c","partitionId":"1","status":"dlq"},
          {"transactionId":"d","partitionId":"1","status":"ok"}]})");
  ASSERT_TRUE(parsed);
  EXPECT_EQ(parsed->group, machine::kQueueMode);
  std::vector<Status> statuses;
  for (const auto& item : parsed->items) statuses.push_back(item.status);
  EXPECT_EQ(statuses, (std::vector{Status::completed, Status::retry, Status::dlq, Status::completed}));
  EXPECT_EQ(parsed->items[0].lease_id, "");
  EXPECT_FALSE(parsed->items[0].error);
}

TEST(AckParse, RefusesAnItemOfAnotherGroup) {
  const std::string item =
      R"("acknowledgments":[{"transactionId":"a","partitionId":"1","consumerGroup":"g"}])";
  EXPECT_TRUE(parse_ack(R"({"consumerGroup":"g",)" + item + "}"));
  EXPECT_FALSE(parse_ack("{" + item + "}"));
}

TEST(AckParse, TakesTheSingleFormWhenTheListIsEmpty) {
  for (const std::string_view list : {"[]", "null"}) {
    const auto parsed = parse_ack(R"({"acknowledgments":)" + std::string(list) +
                                  R"(,"transactionId":"t","partitionId":"1"})");
    ASSERT_TRUE(parsed) << list;
    EXPECT_EQ(parsed->items.size(), 1U);
  }
}

TEST(AckRoute, ReturnsOneObjectPerItem) {
  ApiHarness harness;
  const auto sent = harness.post(
      "/api/v1/ack",
      R"({"acknowledgments":[{"transactionId":"a","partitionId":"1"},{"transactionId":"b","partitionId":"1","status":"failed"}]})");
  ASSERT_EQ(harness.broker.commands.size(), 1U);
  const auto& command = std::get<machine::AckCommand>(harness.broker.commands[0].body);
  EXPECT_EQ(command.items[0].dlq_id, Uuid{});
  EXPECT_NE(command.items[1].dlq_id, Uuid{});
  machine::Outcome outcome;
  outcome.body = machine::AckOutcome{
      {{true, "", true, false, true}, {false, "invalid or expired lease", false, true, false}}, {}, {}};
  harness.broker.outcomes[0](outcome);
  EXPECT_EQ(
      response_of(sent),
      R"(200 [{"index":0,"transactionId":"a","success":true,"error":null,"leaseReleased":true,"dlq":false,"noop":true},)"
      R"({"index":1,"transactionId":"b","success":false,"error":"invalid or expired lease","leaseReleased":false,"dlq":true,"noop":false}])");
}

TEST(AckRoute, RejectsAGroupOverBudget) {
  ApiHarness harness;
  const auto sent =
      harness.post("/api/v1/ack", R"({"transactionId":"a","partitionId":"1","consumerGroup":")" +
                                      std::string(412, 'g') + R"("})");
  EXPECT_EQ(sent->responses.at(0).status, 413);
}

TEST(AckRoute, ForwardsPlannerErrors) {
  ApiHarness harness;
  const auto sent = harness.post("/api/v1/ack", R"({"transactionId":"a","partitionId":"1"})");
  machine::Outcome outcome;
  outcome.code = ErrorCode::outcome_unknown;
  outcome.error = "leader changed";
  harness.broker.outcomes[0](outcome);
  EXPECT_EQ(response_of(sent), R"(503 {"error":"leader changed","code":"outcome_unknown"})");
  EXPECT_EQ(header_of(sent->responses[0], "Retry-After"), "1");
}

TEST(AckRoute, ReturnsTimeoutAtItsDeadline) {
  ApiHarness harness;
  const auto sent = harness.post("/api/v1/ack", R"({"transactionId":"a","partitionId":"1"})");
  harness.timers.run_for(30'000'000);
  EXPECT_NE(response_of(sent).find(R"("code":"timeout")"), std::string::npos);
}

}  // namespace
}  // namespace queen::api::ack_test
