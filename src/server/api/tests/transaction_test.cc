// Tests the commands and responses of transactions. tests/e2e/recorded has the validation.
#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"

namespace queen::api::transaction_test {
namespace {

using machine::TransactionCommand;
using machine::TransactionOutcome;

const std::string kAck = R"({"type":"ack","transactionId":"a","partitionId":"7")";
const std::string kPush = R"({"type":"push","queue":"q","payload":1})";

const TransactionCommand& sent_command(const ApiHarness& harness) {
  return std::get<TransactionCommand>(harness.broker.commands.back().body);
}
std::string ack(const std::string& more) {
  return kAck + more + "}";
}
void commit(ApiHarness& harness, const std::string& body) {
  const auto sent = harness.post("/api/v1/transaction", body);
  ASSERT_EQ(sent->responses.size(), 0U) << response_of(sent);
}
// Returns the lease ids of the submitted acks, in order.
std::vector<std::string> leases(const std::string& operations, const std::string& required) {
  ApiHarness harness;
  commit(harness, R"({"operations":[)" + operations + R"(],"requiredLeases":[)" + required + "]}");
  std::vector<std::string> out;
  for (const auto& group : sent_command(harness).acks)
    for (const auto& item : group.items) out.push_back(item.lease_id.str());
  return out;
}

TEST(TransactionParse, InfersTheLeaseWhenUnambiguous) {
  using List = std::vector<std::string>;
  const std::string bare = ack("");
  const std::string owned = ack(R"(,"leaseId":"L1")");
  EXPECT_EQ(leases(bare, ""), List{""});
  EXPECT_EQ(leases(bare, R"("L1")"), List{"L1"});
  EXPECT_EQ(leases(bare, R"("L1","L1","")"), List{"L1"});
  EXPECT_EQ(leases(bare, R"("L1","L2")"), List{""});
  EXPECT_EQ(leases(owned + "," + bare, ""), (List{"L1", "L1"}));
  EXPECT_EQ(leases(bare + "," + owned, R"("L1")"), (List{"L1", "L1"}));
  EXPECT_EQ(leases(bare + "," + owned, R"("L2")"), (List{"", "L1"}));
}

TEST(TransactionParse, GroupsAcksByGroupAndPushesByPartitionInOrder) {
  ApiHarness harness;
  commit(harness, R"({"operations":[)" + ack(R"(,"consumerGroup":"g")") + "," + kPush + "," +
                      ack(R"(,"status":"dlq")") + "," +
                      ack(R"(,"consumerGroup":"g","status":"FAILED","error":"e")") + "," +
                      ack(R"(,"consumerGroup":"")") + "," + kPush + "]}");
  const TransactionCommand& command = sent_command(harness);
  ASSERT_EQ(command.acks.size(), 2U);
  EXPECT_EQ(command.acks[0].group, "g");
  EXPECT_EQ(command.acks[0].items.at(1).status, machine::AckStatus::failed);
  EXPECT_EQ(command.acks[0].items.at(1).error, "e");
  EXPECT_NE(command.acks[0].items.at(1).dlq_id, Uuid{});
  EXPECT_EQ(command.acks[1].group, machine::kQueueMode);
  EXPECT_EQ(command.acks[1].items.size(), 2U);
  ASSERT_EQ(command.push.batches.size(), 1U);
  EXPECT_EQ(command.push.batches[0].items(), 2U);
  EXPECT_EQ(command.push.batches[0].partition, "Default");
}

TEST(TransactionParse, ReadsPositions) {
  ApiHarness harness;
  harness.context->settings.default_subscription = machine::Subscription::Mode::all;
  commit(harness, R"({"positions":[{"queue":"q","consumerGroup":"g","offset":42},
      {"queue":"q","consumerGroup":"g","partition":"p","offset":null,"metadata":"m","subscriptionMode":" New "}]})");
  const auto& positions = sent_command(harness).positions;
  ASSERT_EQ(positions.size(), 2U);
  EXPECT_EQ(positions[0].partition, "Default");
  EXPECT_EQ(positions[0].offset, 42);
  EXPECT_EQ(positions[0].subscription.mode, machine::Subscription::Mode::all);
  EXPECT_EQ(positions[1].partition, "p");
  EXPECT_FALSE(positions[1].offset);
  EXPECT_EQ(positions[1].metadata, "m");
  EXPECT_EQ(positions[1].subscription.mode, machine::Subscription::Mode::fresh);
}

// A malformed operation takes precedence over an earlier invalid value.
TEST(TransactionParse, MalformedOperationsTakePrecedence) {
  ApiHarness harness;
  const auto sent = harness.post("/api/v1/transaction", R"({"operations":[{"type":"push"},{"type":"pop"}]})");
  ASSERT_EQ(sent->responses.size(), 1U);
  EXPECT_EQ(sent->responses[0].status, 400);
  EXPECT_TRUE(harness.broker.commands.empty());
}

std::string response_to(ApiHarness& harness, const std::string& body, TransactionOutcome outcome) {
  const auto sent = harness.post("/api/v1/transaction", body);
  harness.broker.outcomes.back()(machine::Outcome{{}, {}, std::move(outcome)});
  std::string text = response_of(sent);
  const std::size_t id = text.find("transactionId") + 16;
  return text.replace(id, 36, "ID");
}

TEST(TransactionRender, PutsAllPartsIntoOneIndexSpace) {
  ApiHarness harness;
  TransactionOutcome outcome;
  outcome.acks.resize(1);
  outcome.acks[0].items.push_back({true, "", true, true, false});
  outcome.kv.ops.resize(1);
  EXPECT_EQ(response_to(harness, R"({"operations":[)" + ack("") + R"(],"kv":[{"op":"get","ns":"n","key":"k"}],
                        "positions":[{"queue":"q","consumerGroup":"g","offset":0}]})",
                        std::move(outcome)),
            R"(200 {"transactionId":"ID","success":true,"results":[)"
            R"({"index":0,"type":"ack","success":true,"transactionId":"a","error":null,"dlq":true},)"
            R"({"index":1,"opIndex":0,"type":"kv","op":"get","found":false,"key":"k"},)"
            R"({"index":2,"opIndex":0,"type":"position","success":true}]})");
}

TEST(TransactionRender, ReportsWhyItWasRolledBack) {
  ApiHarness harness;
  TransactionOutcome outcome;
  outcome.reason = "kv_precondition";
  outcome.error = "lost";
  outcome.kv.failed_index = 1;
  outcome.kv.failed_reason = "exists";
  outcome.kv.failed_row = machine::KvFound{"k", R"({"a" : 1})", 9, {}, 0};
  EXPECT_EQ(
      response_to(harness, R"({"operations":[)" + kPush + "," + ack("") + "]}", std::move(outcome)),
      R"(200 {"transactionId":"ID","success":false,"reason":"kv_precondition","error":"lost; transaction rolled back",)"
      R"("results":[],)"
      R"("ok":false,"failedIndex":3,"kvReason":"exists","version":9,"value":{"a" : 1}})");
}

TEST(TransactionRoute, ForwardsBrokerErrors) {
  ApiHarness harness;
  const auto rejected = harness.post("/api/v1/transaction", R"({"operations":[)" + kPush + "]}");
  harness.broker.outcomes.back()(RequestError{ErrorCode::overloaded, "full"});
  EXPECT_EQ(rejected->responses.at(0).status, 429);
  EXPECT_EQ(header_of(rejected->responses[0], "Retry-After"), "2");
  const auto late = harness.post("/api/v1/transaction", R"({"operations":[)" + kPush + "]}");
  harness.clock.advance(31'000'000);
  harness.timers.run_ready();
  EXPECT_EQ(late->responses.at(0).status, 503);
  EXPECT_NE(late->responses[0].body.find(R"("code":"timeout")"), std::string::npos);
}

}  // namespace
}  // namespace queen::api::transaction_test
