// Tests the KV operations and the result of each lock operation. tests/e2e/recorded has the validation.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"

namespace queen::api::locks_test {
namespace {

using machine::KvFound;
using machine::KvKind;
using machine::KvOp;
using machine::KvOpOutcome;

std::string op(const std::string& fields) {
  return "[{" + fields + "}]";
}
std::string acquire(const std::string& fields) {
  return op(R"("op":"acquire","name":"n","ttlSeconds":5,)" + fields);
}
std::string renew(const std::string& fields) {
  return op(R"("op":"renew","name":"n","ttlSeconds":5,)" + fields);
}
std::string named(const std::string& name) {
  return op(R"("op":"get","name":")" + name + '"');
}

KvFound row(const std::string& key, const std::string& value, std::uint64_t version) {
  return {key, value, version, 1'000'000'000'000'000, 999'000'000'500'000};
}
KvOpOutcome applied(std::optional<KvFound> stored) {
  KvOpOutcome out;
  out.applied = true;
  out.row = std::move(stored);
  return out;
}
KvOpOutcome lost(std::optional<KvFound> existing) {
  KvOpOutcome out;
  out.reason = existing ? "version" : "absent";
  out.row = std::move(existing);
  return out;
}
KvOpOutcome found(std::optional<KvFound> existing) {
  KvOpOutcome out;
  out.row = std::move(existing);
  return out;
}

// Calls the lock route and lets the test complete its KV commands one at a time.
class Locks : public ::testing::Test {
 protected:
  void call(const std::string& body) { sent_ = harness_.post("/api/v1/locks", body); }
  // Returns the operations of the pending KV command as `kind key`.
  std::vector<std::string> pending_ops() {
    constexpr std::array kNames = {"get",         "getMany", "getPrefix", "put",
                                   "putIfAbsent", "delete",  "incr",      "check"};
    std::vector<std::string> out;
    if (harness_.broker.outcomes.empty()) return out;
    for (const KvOp& one : ops())
      out.push_back(std::string(kNames.at(static_cast<std::size_t>(one.kind))) + " " +
                    (one.kind == KvKind::get_many ? std::to_string(one.keys.size()) + " keys" : one.key));
    return out;
  }
  const std::vector<KvOp>& ops() {
    return std::get<machine::KvCommand>(harness_.broker.commands.back().body).ops;
  }
  void complete(std::vector<KvOpOutcome> outcomes) {
    auto done = std::move(harness_.broker.outcomes.front());
    harness_.broker.outcomes.pop_front();
    machine::KvOutcome body;
    body.ops = std::move(outcomes);
    done(machine::Outcome{{}, {}, std::move(body)});
  }
  std::string result() {
    const std::string text = response_of(sent_);
    const std::string head = R"(200 {"results":[{"index":0,)";
    return text.starts_with(head) ? text.substr(head.size(), text.size() - head.size() - 3) : text;
  }

  ApiHarness harness_;
  std::shared_ptr<RecordedReply> sent_;
};
using OpList = std::vector<std::string>;

const std::string kGuard =
    R"("guard":{"op":"check","ns":"queen-locks","key":"n#0","expect":7,"required":true})";

TEST_F(Locks, ALockIsOneWrite) {
  call(acquire(R"("owner":"me")"));
  EXPECT_EQ(pending_ops(), OpList{"putIfAbsent n#0"});
  EXPECT_EQ(ops()[0].ns, "queen-locks");
  EXPECT_EQ(ops()[0].value, R"({"owner":"me"})");
  EXPECT_EQ(ops()[0].ttl_seconds, 5);
  complete({applied(row("n#0", R"({"owner":"me"})", 7))});
  EXPECT_EQ(result(),
            R"("op":"acquire","name":"n","acquired":true,"slot":0,"token":7,"owner":"me",)" + kGuard);
}

TEST_F(Locks, OwnerlessAcquireIsNotReentrant) {
  call(acquire(R"("owner":null)"));
  EXPECT_EQ(ops()[0].value, R"({"owner":null})");
  complete({lost(row("n#0", R"({"owner":null})", 7))});
  EXPECT_EQ(
      result(),
      R"("op":"acquire","name":"n","acquired":false,"reason":"held","holders":[{"slot":0,"owner":null}])");
}

TEST_F(Locks, SameOwnerGetsItsExistingLock) {
  call(acquire(R"("owner":"me")"));
  complete({lost(row("n#0", R"({"owner":"me","since":"x"})", 7))});
  EXPECT_EQ(result(), R"("op":"acquire","name":"n","acquired":true,"slot":0,"token":7,"owner":"me",)" +
                          kGuard + R"(,"already":true)");
}

KvOpOutcome slots(std::vector<KvFound> rows, std::vector<std::string> missing) {
  KvOpOutcome out;
  out.rows = std::move(rows);
  out.missing = std::move(missing);
  return out;
}

TEST_F(Locks, ASemaphoreReadsItsSlotsAndTakesAFreeOne) {
  std::set<std::string> taken;
  for (int i = 0; i < 40; ++i) {
    call(acquire(R"("owner":"me","limit":3)"));
    EXPECT_EQ(pending_ops(), OpList{"getMany 3 keys"});
    complete({slots({row("n#1", R"({"owner":"a"})", 4)}, {"n#0", "n#2"})});
    taken.insert(pending_ops().at(0));
    complete({applied(row("n#2", "{}", 9))});
  }
  EXPECT_EQ(taken, (std::set<std::string>{"putIfAbsent n#0", "putIfAbsent n#2"}));
}

TEST_F(Locks, ASemaphoreWhoseSlotsAreAllLiveIsHeld) {
  call(acquire(R"("limit":3)"));
  // A slot omitted because of the read's byte limit counts as held by an unknown owner.
  complete({slots({row("n#1", R"({"owner":"b"})", 4), row("n#0", "7", 3)}, {})});
  EXPECT_EQ(
      result(),
      R"("op":"acquire","name":"n","acquired":false,"reason":"held","holders":[{"slot":0,"owner":null},)"
      R"({"slot":1,"owner":"b"},{"slot":2,"owner":null}])");
}

TEST_F(Locks, SameOwnerGetsItsExistingPermit) {
  call(acquire(R"("owner":"b","limit":3)"));
  complete({slots({row("n#1", R"({"owner":"b"})", 4), row("n#2", R"({"owner":"b"})", 5)}, {"n#0"})});
  EXPECT_THAT(result(), ::testing::HasSubstr(R"("slot":1,"token":4,"owner":"b")"));
  EXPECT_THAT(result(), ::testing::EndsWith(R"("already":true)"));
}

TEST_F(Locks, ARaceForASlotIsTriedFourTimes) {
  call(acquire(R"("owner":"me","limit":2)"));
  for (int i = 0; i < 4; ++i) {
    EXPECT_EQ(pending_ops(), OpList{"getMany 2 keys"});
    complete({slots({row("n#1", R"({"owner":"b"})", 4)}, {"n#0"})});
    EXPECT_EQ(pending_ops(), OpList{"putIfAbsent n#0"});
    complete({lost(row("n#0", R"({"owner":"c"})", 5))});
  }
  EXPECT_EQ(
      result(),
      R"("op":"acquire","name":"n","acquired":false,"reason":"contended","holders":[{"slot":1,"owner":"b"}])");
}

TEST_F(Locks, ARenewKeepsTheValueAndNotesTheAcquire) {
  call(renew(R"("token":7)"));
  EXPECT_EQ(pending_ops(), OpList{"get n#0"});
  complete({found(row("n#0", R"({"owner":"me","x":1})", 7))});
  EXPECT_EQ(pending_ops(), OpList{"put n#0"});
  EXPECT_EQ(ops()[0].expect, 7U);
  EXPECT_EQ(ops()[0].ttl_seconds, 5);
  EXPECT_EQ(ops()[0].value, R"({"owner":"me","x":1,"since":"2001-08-28T12:00:00.5+00:00"})");
  complete({applied(row("n#0", "{}", 9))});
  EXPECT_EQ(result(), R"("op":"renew","name":"n","renewed":true,"slot":0,"token":9,)"
                      R"("guard":{"op":"check","ns":"queen-locks","key":"n#0","expect":9,"required":true})");
}

TEST_F(Locks, ALaterRenewCarriesTheTimeOfTheAcquire) {
  const std::string value = R"({"owner":"me","since":"2001-01-01T00:00:00+00:00"})";
  for (const std::string& kept : {value, std::string("7"), std::string(R"("text")"), std::string("[]")}) {
    call(renew(R"("token":7,"slot":3)"));
    complete({found(row("n#3", kept, 7))});
    EXPECT_EQ(ops()[0].value, kept);
    complete({applied(row("n#3", kept, 9))});
  }
  call(renew(R"("token":7)"));
  complete({found(row("n#0", "{ }", 7))});
  EXPECT_EQ(ops()[0].value, R"({ "since":"2001-08-28T12:00:00.5+00:00"})");
  complete({applied(row("n#0", "{}", 9))});
}

TEST_F(Locks, AStaleTokenRenewsForItsOwnerOnly) {
  call(renew(R"("token":5,"owner":"me")"));
  complete({found(row("n#0", R"({"owner":"me"})", 7))});
  EXPECT_EQ(ops()[0].expect, 7U);
  complete({applied(row("n#0", "{}", 9))});
  call(renew(R"("token":5,"owner":"you")"));
  complete({found(row("n#0", R"({"owner":"me"})", 7))});
  EXPECT_EQ(
      result(),
      R"("op":"renew","name":"n","renewed":false,"reason":"lost","slot":0,"holders":[{"slot":0,"owner":"me"}])");
  call(renew(R"("token":5)"));
  complete({found(row("n#0", R"({"owner":null})", 7))});
  EXPECT_THAT(result(), ::testing::HasSubstr("lost"));
  call(renew(R"("token":5)"));
  complete({found(std::nullopt)});
  EXPECT_EQ(result(), R"("op":"renew","name":"n","renewed":false,"reason":"lost","slot":0,"holders":[])");
}

TEST_F(Locks, ARenewThatLosesARaceIsTriedOnceMore) {
  call(renew(R"("token":7,"owner":"me")"));
  complete({found(row("n#0", R"({"owner":"me"})", 7))});
  complete({lost(row("n#0", R"({"owner":"me"})", 8))});
  EXPECT_EQ(pending_ops(), OpList{"get n#0"});
  complete({found(row("n#0", R"({"owner":"me"})", 8))});
  complete({lost(row("n#0", R"({"owner":"you"})", 9))});
  EXPECT_EQ(
      result(),
      R"("op":"renew","name":"n","renewed":false,"reason":"lost","slot":0,"holders":[{"slot":0,"owner":"you"}])");
}

TEST_F(Locks, AReleaseIsADeleteOfItsToken) {
  call(op(R"("op":"release","name":"n","token":7,"slot":2)"));
  EXPECT_EQ(pending_ops(), OpList{"delete n#2"});
  EXPECT_EQ(ops()[0].expect, 7U);
  complete({applied(row("n#2", "{}", 7))});
  EXPECT_EQ(result(), R"("op":"release","name":"n","released":true,"slot":2)");
  call(op(R"("op":"release","name":"n","token":7)"));
  complete({lost(std::nullopt)});
  EXPECT_EQ(result(), R"("op":"release","name":"n","released":false,"reason":"lost","slot":0,"holders":[])");
}

TEST_F(Locks, GetPaginatesAndSkipsUnrelatedRows) {
  call(named("n"));
  EXPECT_EQ(ops()[0].prefix, "n#");
  EXPECT_EQ(ops()[0].limit, 1000U);
  KvOpOutcome first = slots({row("n#01", "{}", 1), row("n#10", R"({"owner":"a"})", 2)}, {});
  first.truncated = true;
  first.next_after = "n#10";
  complete({first});
  EXPECT_EQ(ops()[0].after, "n#10");
  complete(
      {slots({row("n#1024", "{}", 3), row("n#2", R"({"owner":"b","since":"2001-01-01T00:00:00+00:00"})", 4),
              row("n#x", "{}", 5), row("n#", "{}", 6)},
             {})});
  EXPECT_EQ(result(),
            R"("op":"get","name":"n","held":true,"holders":[)"
            R"({"slot":2,"owner":"b","token":4,"since":"2001-01-01T00:00:00+00:00",)"
            R"("expiresAt":"2001-09-09T01:46:40+00:00","renewedAt":"2001-08-28T12:00:00.5+00:00"},)"
            R"({"slot":10,"owner":"a","token":2,"since":"2001-08-28T12:00:00.5+00:00",)"
            R"("expiresAt":"2001-09-09T01:46:40+00:00","renewedAt":"2001-08-28T12:00:00.5+00:00"}])");
  call(named("n"));
  complete({slots({}, {})});
  EXPECT_EQ(result(), R"("op":"get","name":"n","held":false,"holders":[])");
}

TEST_F(Locks, ACallIsOneReadAndOneWrite) {
  call(R"([{"op":"acquire","name":"a","ttlSeconds":1},{"op":"acquire","name":"b","ttlSeconds":1,"limit":2},
           {"op":"renew","name":"c","ttlSeconds":1,"token":5},{"op":"release","name":"d","token":6},{"op":"get","name":"e"}])");
  EXPECT_EQ(pending_ops(), (OpList{"getMany 2 keys", "get c#0", "getPrefix e#0"}));
  complete({slots({row("b#1", "{}", 1)}, {"b#0"}), found(row("c#0", "{}", 5)), slots({}, {})});
  EXPECT_EQ(pending_ops(), (OpList{"putIfAbsent a#0", "putIfAbsent b#0", "put c#0", "delete d#0"}));
  complete({applied(row("a#0", "{}", 10)), applied(row("b#0", "{}", 11)), applied(row("c#0", "{}", 12)),
            applied(row("d#0", "{}", 6))});
  EXPECT_EQ(harness_.broker.commands.size(), 2U);
  EXPECT_THAT(response_of(sent_), ::testing::HasSubstr(R"({"index":4,"op":"get","name":"e","held":false)"));
}

TEST_F(Locks, EmptyBatchSubmitsNothing) {
  call("[]");
  EXPECT_EQ(response_of(sent_), R"(200 {"results":[]})");
  EXPECT_TRUE(harness_.broker.commands.empty());
}

TEST_F(Locks, BrokerErrorsUseTheKvFormat) {
  call(named("n"));
  harness_.broker.outcomes.front()(RequestError{ErrorCode::retry, "x"});
  EXPECT_EQ(response_of(sent_), R"(503 {"error":"kv_unavailable","reason":"kv_retry","detail":"x"})");
  EXPECT_EQ(header_of(sent_->responses[0], "Retry-After"), "1");
}

TEST_F(Locks, ADeadlineThatPassesIsATimeout) {
  call(named("n"));
  harness_.timers.run_for(31'000'000);
  EXPECT_THAT(response_of(sent_),
              ::testing::StartsWith(R"(503 {"error":"kv_unavailable","reason":"kv_timeout")"));
}

}  // namespace
}  // namespace queen::api::locks_test
