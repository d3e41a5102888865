// Tests the ephemeral queue routes, including pops whose client disconnects.
#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"
#include "store/schema/tables.h"

namespace queen::api::ephemeral_test {
namespace {

std::shared_ptr<RecordedReply> pop(ApiHarness& harness, const std::string& query) {
  return harness.get("/api/v1/ephemeral/pop?" + query);
}
std::string push(ApiHarness& harness, const std::string& payload) {
  return response_of(
      harness.post("/api/v1/ephemeral/push", R"({"queue":"q","messages":[{"payload":)" + payload + "}]}"));
}
std::string payloads(const std::shared_ptr<RecordedReply>& sent) {
  const std::string response = response_of(sent);
  std::string out;
  for (std::size_t at = 0; (at = response.find(R"("payload":)", at)) != std::string::npos;) {
    at += 10;
    out += response.substr(at, response.find('}', at) - at) + ";";
  }
  return out;
}

TEST(EphemeralRoutes, APopChargesBothFormsOfTheHeaders) {
  ApiHarness harness;
  push(harness,
       R"(1,"headers":[{"name":"null"},{"name":"text","value":")" + std::string(60'000, 'x') + "\"}]");
  const ResponseBudget& budget = *harness.context->settings.responses;
  const std::uint64_t before = budget.large_bytes_left();
  harness.delivers = false;
  const auto sent = pop(harness, "queue=q");
  EXPECT_GT(sent->responses.at(0).body.size(), 120'000U);
  EXPECT_EQ(before - budget.large_bytes_left(), sent->responses[0].body.size());
  sent->responses.clear();
  EXPECT_EQ(budget.large_bytes_left(), before);
  EXPECT_NE(response_of(pop(harness, "queue=q")).find("headerList"), std::string::npos);
}

TEST(EphemeralRoutes, PushAndPopByteForByte) {
  ApiHarness harness;
  EXPECT_EQ(push(harness, "[1,  2.0]"), R"(201 {"pushed":1})");
  const std::string response = response_of(pop(harness, "queue=q"));
  EXPECT_EQ(response.substr(0, 38), R"(200 {"queue":"q","messages":[{"id":"e:)");
  EXPECT_NE(response.find(R"(:Default:0","partition":"Default","attempts":1,"payload":[1,  2.0]}]})"),
            std::string::npos)
      << response;
}

TEST(EphemeralRoutes, AnAbandonedPopTakesNothing) {
  ApiHarness harness;
  const auto parked = pop(harness, "queue=q&wait=true&timeout=1000");
  EXPECT_TRUE(parked->responses.empty());
  EXPECT_EQ(harness.context->ephemeral.engine().parked(), 1U);
  parked->disconnect();
  EXPECT_EQ(harness.context->ephemeral.engine().parked(), 0U);
  push(harness, "1");
  EXPECT_EQ(payloads(pop(harness, "queue=q")), "1;");
}

TEST(EphemeralRoutes, UndeliveredResponseDoesNotCountAsAnAttempt) {
  ApiHarness harness;
  push(harness, "1");
  harness.delivers = false;
  for (int i = 0; i < 10; ++i) {  // more than the retry limit
    const auto unread = pop(harness, "queue=q");
    EXPECT_EQ(payloads(unread), "1;") << i;
    unread->responses.clear();  // the server drops a response that it cannot send
  }
  EXPECT_EQ(payloads(pop(harness, "queue=q")), "1;");
}

TEST(EphemeralRoutes, APopWaitsForItsTimeoutAndNoLonger) {
  ApiHarness harness;
  const auto parked = pop(harness, "queue=q&wait=true&timeout=300001");  // clamped to 300,000 ms
  harness.timers.run_for(299'999'000);
  EXPECT_TRUE(parked->responses.empty());
  harness.timers.run_for(1'000);
  EXPECT_EQ(response_of(parked), R"(200 {"queue":"q","messages":[]})");
}

class EphemeralPopWithoutBudget : public ::testing::Test {
 protected:
  EphemeralPopWithoutBudget() { push(harness, large); }
  bool delivers_large(const std::shared_ptr<RecordedReply>& sent) const {
    return payloads(sent) == large + ";";
  }
  static bool is_rejected(const std::shared_ptr<RecordedReply>& sent) {
    return response_of(sent).starts_with("503") &&
           response_of(sent).find("memory_pressure") != std::string::npos;
  }

  static constexpr const char* kWaiting = "queue=q&autoAck=true&wait=true&timeout=1000";
  const std::string large = '"' + std::string(ResponseBudget::kSmallBytesMax, 'x') + '"';
  ApiHarness harness;
  ResponseBudget::Charge unread = harness.context->settings.responses->charge(1 << 30);
};

TEST_F(EphemeralPopWithoutBudget, IsRejectedAndTakesNothing) {
  EXPECT_TRUE(is_rejected(pop(harness, "queue=q&autoAck=true")));
  const auto waiting = pop(harness, kWaiting);
  harness.timers.run_for(1'000'000);
  EXPECT_TRUE(is_rejected(waiting));
  unread = nullptr;
  EXPECT_TRUE(delivers_large(pop(harness, "queue=q")));
}

TEST_F(EphemeralPopWithoutBudget, WaitsForItAndThenForMessagesThatAnotherPopTook) {
  const auto first = pop(harness, kWaiting), second = pop(harness, kWaiting);
  harness.timers.run_for(200'000);
  unread = nullptr;
  harness.timers.run_for(200'000);
  EXPECT_TRUE(delivers_large(first));
  EXPECT_TRUE(second->responses.empty());
  push(harness, "1");
  EXPECT_EQ(payloads(second), "1;");
}

TEST_F(EphemeralPopWithoutBudget, TakesASmallMessageOnceTheLargeOneIsGone) {
  const auto waiting = pop(harness, kWaiting);
  harness.timers.run_for(200'000);
  harness.context->ephemeral.engine().reset({std::string(kDefaultTenant), "q"});
  push(harness, "1");
  harness.timers.run_for(200'000);
  EXPECT_EQ(payloads(waiting), "1;");
}

TEST_F(EphemeralPopWithoutBudget, TakesNothingOnceItsClientHasLeft) {
  pop(harness, kWaiting)->disconnect();
  unread = nullptr;
  harness.timers.run_for(200'000);
  EXPECT_TRUE(delivers_large(pop(harness, "queue=q")));
}

TEST_F(EphemeralPopWithoutBudget, StopsWaitingAtShutdown) {
  const auto waiting = pop(harness, kWaiting);
  harness.context->ephemeral.release_pops();
  harness.timers.run_for(100'000);
  EXPECT_TRUE(is_rejected(waiting));
}

class EphemeralPopBehindAnother : public EphemeralPopWithoutBudget {
 protected:
  EphemeralPopBehindAnother() {
    unread = nullptr;
    start_largest_pop();
  }
  void start_largest_pop() {
    ephemeral::PopRequest other;
    other.commit = true;
    other.name = {std::string(kDefaultTenant), "other"};
    std::vector<std::string> payloads{std::string(ephemeral::Batch::kBytesMax - 1000, '1')};
    EXPECT_TRUE(harness.context->ephemeral.engine().push(other.name, "p", std::move(payloads), {}));
    start(harness.context->ephemeral.pop(other, {}, {}),
          [this](const auto& popped) { in_progress = popped->reservation; });
  }
  std::shared_ptr<const void> in_progress;
};

TEST_F(EphemeralPopBehindAnother, StartsWhenTheOtherEnds) {
  const auto waiting = pop(harness, "queue=q&autoAck=true");
  harness.timers.run_for(1'000'000);
  EXPECT_TRUE(waiting->responses.empty());
  in_progress.reset();
  harness.timers.run_for(1000);
  EXPECT_TRUE(delivers_large(waiting));
  start_largest_pop();
  EXPECT_NE(in_progress, nullptr) << "a reservation was not released";
}

TEST_F(EphemeralPopBehindAnother, IsRejectedAfterTheHoldTimeAndTakesNothing) {
  const auto waiting = pop(harness, "queue=q&autoAck=true");
  harness.timers.run_for(20'000'000);
  EXPECT_TRUE(is_rejected(waiting));
  in_progress.reset();
  harness.timers.run_ready();
  EXPECT_TRUE(delivers_large(pop(harness, "queue=q")));
}

TEST(EphemeralRoutes, DeclarationsGoThroughTheLogAndThenToTheEngine) {
  ApiHarness harness;
  const auto sent = harness.post("/api/v1/ephemeral/configure",
                                 R"({"queue":"q","options":{"maxLength":2,"policy":"dropOldest"}})");
  const auto& command = std::get<machine::EphemeralConfigureCommand>(harness.broker.commands.at(0).body);
  EXPECT_EQ(command.queue, "q");
  EXPECT_EQ(command.row.max_length, 2);
  {
    const auto store_lock = harness.broker.store.write_lock();
    harness.broker.store.put(store::Keyspace::eph_config, store::kEphConfig.key(kDefaultTenant, "q"),
                             store::encode_row(command.row));
  }
  machine::Outcome outcome;
  outcome.body = machine::EphemeralConfigureOutcome{command.row};
  harness.broker.outcomes.at(0)(std::move(outcome));
  EXPECT_EQ(response_of(sent), R"(201 {"queue":"q","tier":"declared","options":{"maxBytes":0,"maxLength":2,)"
                               R"("policy":"dropOldest","ttlSeconds":0,"leaseSeconds":0,"retryLimit":0,)"
                               R"("windowBuffer":{"ms":0,"count":0}}})");
  push(harness, "1");
  push(harness, "2");
  push(harness, "3");
  EXPECT_EQ(payloads(pop(harness, "queue=q&batch=9")), "2;3;");
}

TEST(EphemeralRoutes, LoadsDeclaredQueuesFromTheStore) {
  ApiHarness harness;
  store::EphemeralRow row;
  row.max_length = 1;
  {
    const auto store_lock = harness.broker.store.write_lock();
    harness.broker.store.put(store::Keyspace::eph_config, store::kEphConfig.key(kDefaultTenant, "q"),
                             store::encode_row(row));
  }
  EXPECT_EQ(response_of(harness.get("/api/v1/ephemeral/queues/q/depth")),
            R"(200 {"queue":"q","group":"__QUEUE_MODE__","tier":"declared","pending":0,)"
            R"("partitionsPending":0,"bytes":0,"partitions":[],"groups":[]})");
  push(harness, "1");
  EXPECT_EQ(push(harness, "2"),
            R"(429 {"error":"the queue is at its maxBytes or maxLength","code":"queue_full"})");
}

TEST(EphemeralRoutes, AnEmptyGroupIsAnAbsentOne) {
  ApiHarness harness;
  push(harness, "1");
  EXPECT_EQ(payloads(pop(harness, "queue=q&group=")), "1;");
  EXPECT_EQ(payloads(pop(harness, "queue=q")), "");
}

}  // namespace
}  // namespace queen::api::ephemeral_test
