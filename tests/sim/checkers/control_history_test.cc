// Each test shows a history that breaks one rule, and most show the call that would make it correct.
#include "sim/checkers/control_history.h"

#include <gtest/gtest.h>

namespace queen::sim::control_history_test {
namespace {

using enum QueueAction;

QueueCall on(QueueAction action, std::int64_t first = 0, std::int64_t last = 1) {
  QueueCall call{action, "g", "p", first, last};
  if (action == deliver)
    for (std::int64_t offset = first; offset <= last; ++offset)
      call.messages.push_back(std::to_string(offset));
  return call;
}

// The calls follow a push of offsets 0 and 1, and each other at intervals of 10 µs. A `complete` or `fail`
// carries the lease of the last delivery.
std::string broken_rule(std::vector<QueueCall> calls, std::optional<std::size_t> unknown = {}) {
  calls.insert(calls.begin(), QueueCall{.partition = "p", .last = 1, .messages = {"0", "1"}});
  std::string lease;
  std::int64_t now = 0;
  for (QueueCall& call : calls) {
    call.called = call.returned = call.before_us = call.after_us = now += 10;
    call.effect = QueueCall::Effect::applied;
    if (call.action == deliver) lease = std::to_string(now);
    if (call.action == deliver || call.action == complete || call.action == fail) call.id = lease;
  }
  if (unknown) {
    calls[1 + *unknown].effect = QueueCall::Effect::unknown;
    calls[1 + *unknown].returned = INT64_MAX;
  }
  return check_controls(calls, {{"g"}, 1000, 10, 40}).rule;
}

const QueueCall kGet = on(deliver), kAck = on(complete), kDead = on(dead_letter), kRedrive{redrive};

TEST(ControlHistory, FindsLostMessages) {
  EXPECT_EQ(broken_rule({kGet, kAck}), "");
  EXPECT_EQ(broken_rule({kGet, on(skip, 0, 0)}), "no message is lost");
  EXPECT_EQ(broken_rule({kDead, kRedrive}), "no message is lost");
  EXPECT_EQ(broken_rule({kDead, {purge}, kRedrive}), "no message is lost");
  EXPECT_EQ(broken_rule({kDead, kRedrive, {purge}}), "");
  EXPECT_EQ(broken_rule({kGet, kAck, on(seek, 1)}), "no message is lost");
  EXPECT_EQ(broken_rule({on(deliver, 1)}), "delivered in order");
}

TEST(ControlHistory, FindsWrongRedrives) {
  const std::string unasked = "only a later, matching redrive returns a dead letter";
  EXPECT_EQ(broken_rule({kDead, kRedrive, kGet, kAck}), "");
  EXPECT_EQ(broken_rule({kGet, kAck, kRedrive, kGet, kAck}),
            "completed and skipped messages are not delivered again");
  EXPECT_EQ(broken_rule({kDead, on(seek), kGet, kAck, kRedrive, kGet, kAck}),
            "completed and skipped messages are not delivered again");
  EXPECT_EQ(broken_rule({kRedrive, kDead, kGet, kAck}), unasked);
  EXPECT_EQ(broken_rule({kDead, {redrive, "other"}, kGet, kAck}), unasked);
  EXPECT_EQ(broken_rule({kDead, kRedrive, on(deliver, 1)}), "redriven oldest first");
}

TEST(ControlHistory, FindsIgnoredControls) {
  EXPECT_EQ(broken_rule({kGet, on(release), kGet, kAck}), "");
  EXPECT_EQ(broken_rule({kGet, kGet, kAck}), "leases are exclusive");
  EXPECT_EQ(broken_rule({kGet, on(release), kAck}), "a control ends the lease");
  EXPECT_EQ(broken_rule({{QueueAction::pause}, {resume}, kGet, kAck}), "");
  EXPECT_EQ(broken_rule({{QueueAction::pause}, {resume, "g"}, kGet, kAck}), "a pause stops deliveries");
  EXPECT_EQ(broken_rule({on(seek, 1), kGet, kAck}), "a seek moves the cursor");
  EXPECT_EQ(broken_rule({{purge}, kGet, kAck}), "deleted data stays deleted");
}

TEST(ControlHistory, FindsADelayThatDoesNotGrow) {
  EXPECT_EQ(broken_rule({kGet, on(fail), kGet, kAck}), "");
  EXPECT_EQ(broken_rule({kGet, on(fail), kGet, on(fail), kGet, kAck}), "retries wait for their backoff");
}

TEST(ControlHistory, ACallWithoutAResponseMayTakeEffectLateOrNever) {
  EXPECT_EQ(broken_rule({{QueueAction::pause}, kGet, kAck}, 0), "");
  EXPECT_EQ(broken_rule({{resume}, {QueueAction::pause}, kGet, kAck}, 0), "");
}

}  // namespace
}  // namespace queen::sim::control_history_test
