#include <gtest/gtest.h>

#include "ephemeral/message_id.h"
#include "ephemeral/tests/harness.h"

namespace queen::ephemeral::engine_test {
namespace {

constexpr std::int64_t kSecond = 1'000'000;

// Returns the payloads, which need no ack.
std::string take_from(Harness& harness, const std::string& partition, const std::string& group) {
  PopRequest request = Harness::pop_request("q", group, 9);
  request.partition = partition;
  request.commit = true;
  return harness.send(std::move(request))->text();
}

TEST(Ephemeral, DeliversInOrderAndFreesAckedMessages) {
  Harness harness;
  EXPECT_EQ(harness.push("q", {"1", "2", "3"}), "");
  const auto pop = harness.pop("q", "", 2);
  EXPECT_EQ(pop->text(), "1 2");
  EXPECT_EQ(harness.pop("q", "", 9)->text(), "3");
  EXPECT_EQ(harness.depth("q"), 3U);
  EXPECT_EQ(harness.ack("q", pop->messages), "acked acked");
  EXPECT_EQ(harness.depth("q"), 1U);
  EXPECT_EQ(harness.ack("q", pop->messages), "unknown unknown");
}

TEST(Ephemeral, EmptyPushCreatesNoQueue) {
  Harness harness;
  EXPECT_EQ(harness.push("q", {}), "");
  EXPECT_TRUE(harness.engine.queues(kTenant).empty());
}

TEST(Ephemeral, KeepsACursorForEachGroupFromTheOldestMessage) {
  Harness harness;
  harness.push("q", {"1", "2"});
  EXPECT_EQ(harness.pop("q", "a", 9)->text(), "1 2");
  EXPECT_EQ(harness.pop("q", "b", 1)->text(), "1");
  EXPECT_EQ(harness.pop("q", "b", 9)->text(), "2");
  EXPECT_EQ(harness.pop("q", "", 9)->text(), "1 2");
  EXPECT_EQ(harness.pop("q", "a", 9)->text(), "");
}

TEST(Ephemeral, FreesMessageAckedByEveryGroup) {
  Harness harness;
  harness.push("q", {"1", "2"});
  EXPECT_EQ(harness.depth("q"), 2U);  // nothing is freed without a group
  const auto a = harness.pop("q", "a", 9);
  const auto b = harness.pop("q", "b", 9);
  harness.ack("q", a->messages, Status::done, "a");
  EXPECT_EQ(harness.depth("q"), 2U);
  harness.ack("q", {b->messages[1]}, Status::done, "b");
  EXPECT_EQ(harness.depth("q"), 2U);
  harness.ack("q", {b->messages[0]}, Status::done, "b");
  EXPECT_EQ(harness.depth("q"), 0U);
}

TEST(Ephemeral, DeliversFirstMessageToOneWaiterPerGroup) {
  Harness harness;
  const auto a = harness.wait("q", "a");
  const auto b = harness.wait("q", "b");
  const auto c = harness.wait("q", "b", 1, 10 * kSecond);
  EXPECT_EQ(a->text(), "parked");
  harness.push("q", {"1"}, "anywhere");
  EXPECT_EQ(a->text() + b->text() + c->text(), "11parked");
  harness.executor.run_for(10 * kSecond);
  EXPECT_EQ(c->text(), "");
}

TEST(Ephemeral, CreatesCursorsForKnownGroupsInNewPartitions) {
  Harness harness;
  harness.push("q", {"1"}, "a");
  const auto first = harness.pop("q", "g");
  harness.ack("q", first->messages, Status::done, "g");
  harness.push("q", {"2"}, "b");
  const auto other = harness.pop("q", "h", 9);
  harness.ack("q", other->messages, Status::done, "h");
  EXPECT_EQ(harness.pop("q", "g", 9)->text(), "2");  // retained for this group
}

TEST(Ephemeral, AGroupThatNamesItsPartitionHoldsNoOther) {
  Harness harness;
  take_from(harness, "a", "g");
  harness.push("q", {"1"}, "b");
  EXPECT_EQ(take_from(harness, "b", "h"), "1");
  EXPECT_EQ(harness.depth("q"), 0U);
}

TEST(Ephemeral, AGroupThatNamesItsPartitionGetsItsFirstMessageAfterALongAbsence) {
  Harness harness;
  harness.declare("q", {});
  take_from(harness, "a", "g");
  harness.executor.run_for(1000 * kSecond);

  harness.push("q", {"1"}, "a");
  EXPECT_EQ(take_from(harness, "a", "h"), "1");
  EXPECT_EQ(take_from(harness, "a", "g"), "1");
}

TEST(Ephemeral, GroupsThatNameTheirPartitionsDoNotDisplaceOneThatReadsAll) {
  Harness harness;
  for (int i = 0; i < 300; ++i) take_from(harness, std::to_string(i), std::to_string(i));
  harness.pop("q", "all");

  harness.push("q", {"1"}, "new");
  take_from(harness, "new", "g");
  EXPECT_EQ(harness.pop("q", "all")->text(), "1");
}

TEST(Ephemeral, AnAdoptedPartitionBringsTheGroupsThatReadAllPartitions) {
  Harness from, to;
  from.pop("q", "all");
  take_from(from, "a", "only-a");
  const auto every_partition = [](const QueueName&, std::string_view) { return true; };
  to.engine.adopt(from.engine.extract(every_partition, 1).at(0));

  to.push("q", {"1"}, "new");
  take_from(to, "new", "g");
  EXPECT_EQ(take_from(to, "new", "all"), "1");
  EXPECT_EQ(to.depth("q"), 0U) << "only-a does not hold it";
}

TEST(Ephemeral, TheIdlePartitionsOfOthersDoNotCostAGroupItsMessage) {
  Harness harness;
  harness.declare("q", {});
  for (int i = 0; i < 300; ++i) take_from(harness, std::to_string(i), "other");
  harness.executor.run_for(kSecond);
  take_from(harness, "a", "g");
  harness.executor.run_for(301 * kSecond);

  harness.push("q", {"1"}, "a");
  take_from(harness, "a", "h");
  EXPECT_EQ(take_from(harness, "a", "g"), "1");
}

TEST(Ephemeral, AGroupThatIsAwayKeepsItsCursorWhenMemoryIsShort) {
  Harness harness({.node_bytes_max = 100'000});
  harness.declare("q", {});
  harness.push("ballast", {std::string(60'000, '1')});
  take_from(harness, "a", "g");
  harness.executor.run_for(301 * kSecond);
  ASSERT_NE(harness.push("q", {std::string(60'000, '1')}, "b"), "");

  harness.push("q", {"1"}, "a");
  take_from(harness, "a", "h");
  EXPECT_EQ(take_from(harness, "a", "g"), "1");
}

// Pops new partitions by name until that is refused, and returns the error.
std::string name_partitions(Harness& harness, const std::string& queue, const std::string& group,
                            const TenantQuota& max = {}) {
  for (int i = 0; i < 200; ++i) {
    PopRequest request = Harness::pop_request(queue, group, 1);
    request.partition = std::to_string(i);
    if (const auto pop = harness.send(std::move(request), max); !pop->rejection.empty())
      return pop->rejection;
  }
  return "";
}

TEST(Ephemeral, KeptCursorsLeaveHalfOfTheNodeToMessages) {
  Harness harness({.node_bytes_max = 100'000});
  harness.declare("q", {});
  EXPECT_EQ(name_partitions(harness, "q", "g"), "node_full");
  EXPECT_EQ(name_partitions(harness, "other", "g"), "node_full");
  EXPECT_EQ(harness.pop("q", "all")->text(), "node_full");
  harness.executor.run_for(301 * kSecond);

  EXPECT_EQ(harness.push("q", {std::string(40'000, '1')}, "new"), "");
  EXPECT_EQ(take_from(harness, "new", "g"), "node_full");
  EXPECT_EQ(take_from(harness, "new", "").size(), 40'000U);
  EXPECT_EQ(harness.push("q", {"1"}, "7"), "");
  EXPECT_EQ(take_from(harness, "7", "g"), "1");
}

TEST(Ephemeral, KeptCursorsLeaveHalfOfTheTenantsMemoryToMessages) {
  Harness harness;
  const TenantQuota max{.memory_bytes = 100'000};
  harness.pop("q", "all");  // beside which the shared group's cursors are kept too
  EXPECT_EQ(name_partitions(harness, "q", "", max), "tenant_full");
  EXPECT_EQ(name_partitions(harness, "other", "g", max), "tenant_full");
  EXPECT_EQ(harness.push("other", {std::string(40'000, '1')}, "new", max), "");
}

TEST(Ephemeral, AGroupThatTurnsToAllPartitionsFreesThoseThatItHadNamed) {
  Harness harness({.node_bytes_max = 100'000});
  harness.declare("q", {});
  ASSERT_EQ(name_partitions(harness, "q", "g"), "node_full");
  harness.executor.run_for(301 * kSecond);

  EXPECT_EQ(harness.pop("q", "g")->text(), "");
  harness.executor.run_for(301 * kSecond);
  EXPECT_EQ(harness.view("q").partitions, 0U);
  EXPECT_EQ(take_from(harness, "a", "h"), "");
}

TEST(Ephemeral, EveryGroupThatReadsAllPartitionsGetsTheMessagesOfANewOne) {
  Harness harness;
  for (int i = 0; i < 300; ++i) harness.pop("q", std::to_string(i));

  harness.push("q", {"1"}, "new");
  for (int i = 0; i < 300; ++i) ASSERT_EQ(take_from(harness, "new", std::to_string(i)), "1") << i;
}

TEST(Ephemeral, AWaitingPopGetsItsMessageAfterItsIdlePartitionWasFreed) {
  Harness harness;
  PopRequest request = Harness::pop_request("q", "", 9);
  request.partition = "reply";
  request.wait_until_us = harness.executor.clock().mono_us() + 1000 * kSecond;
  PopRequest audit = Harness::pop_request("q", "audit", 9);
  audit.commit = true;
  audit.wait_until_us = request.wait_until_us;
  const auto waiting = harness.send(std::move(request));
  harness.executor.run_for(301 * kSecond);
  ASSERT_EQ(harness.view("q").partitions, 0U);
  const auto audited = harness.send(std::move(audit));

  harness.push("q", {"1"}, "reply");
  harness.executor.run_for(kSecond);
  EXPECT_EQ(audited->text(), "1");
  EXPECT_EQ(waiting->text(), "1");
}

TEST(Ephemeral, FreesTheIdlePartitionOfAReply) {
  Harness harness;
  harness.declare("q", {});
  take_from(harness, "reply", "");
  harness.executor.run_for(301 * kSecond);
  EXPECT_EQ(harness.view("q").partitions, 0U);
}

TEST(Ephemeral, AFullNodeCreatesNoPartitionForAPopAndCanBeDrained) {
  Settings settings;
  settings.node_bytes_max = 10'000;
  Harness harness(settings);
  harness.push("q", {"1"}, "a");
  for (int i = 0; i < 100; ++i) take_from(harness, std::to_string(i), "");
  EXPECT_GE(harness.engine.bytes(), 10'000);
  EXPECT_LT(harness.engine.bytes(), 12'000);
  EXPECT_EQ(take_from(harness, "a", "h"), "1");
}

TEST(Ephemeral, ServesPartitionsInNameOrder) {
  Harness harness;
  harness.push("q", {"b1", "b2"}, "b");
  harness.push("q", {"a1"}, "a");
  EXPECT_EQ(harness.pop("q", "", 2)->text(), "a1 b1");
  PopRequest request = Harness::pop_request("q", "", 9);
  request.partition = "b";
  EXPECT_EQ(harness.send(std::move(request))->text(), "b2");
}

TEST(Ephemeral, RedeliversExpiredMessagesFirstAndInOrder) {
  Harness harness;
  harness.push("q", {"1", "2", "3"});
  const auto first = harness.pop("q", "", 2);
  harness.executor.run_for(30 * kSecond);
  EXPECT_EQ(harness.pop("q", "", 9)->text(), "1#2 2#2 3");
  EXPECT_EQ(first->text(), "1 2");
}

TEST(Ephemeral, WakesParkedPopOnLeaseExpiry) {
  Harness harness;
  harness.push("q", {"1"});
  const auto first = harness.pop("q");
  const auto second = harness.wait("q");
  harness.executor.run_for(30 * kSecond - 1);
  EXPECT_EQ(second->text(), "parked");
  harness.executor.run_for(1);
  EXPECT_EQ(second->text(), "1#2");
}

TEST(Ephemeral, AcceptsLateAckBeforeRedelivery) {
  Harness harness;
  harness.push("q", {"1", "2"});
  const auto pop = harness.pop("q", "", 2);
  harness.executor.run_for(31 * kSecond);
  EXPECT_EQ(harness.ack("q", {pop->messages[0]}), "acked");
  EXPECT_EQ(harness.pop("q", "", 9)->text(), "2#2");
}

TEST(Ephemeral, RedeliversNacksUntilRetryLimit) {
  Harness harness;
  harness.push("q", {"1"});
  auto pop = harness.pop("q");
  for (int i = 2; i <= 5; ++i) {
    const auto parked = harness.wait("q");
    EXPECT_EQ(harness.ack("q", pop->messages, Status::failed), "redelivered");
    EXPECT_EQ(parked->text(), "1#" + std::to_string(i));
    pop = parked;
  }
  EXPECT_EQ(harness.ack("q", pop->messages, Status::failed), "acked");
  EXPECT_EQ(harness.view("q").drops.retry, 1U);
  EXPECT_EQ(harness.depth("q"), 0U);
}

TEST(Ephemeral, CountsLeaseExpiriesPerGroup) {
  Harness harness;
  Declaration twice;
  twice.retry_limit = 2;
  twice.lease_seconds = 1;
  harness.declare("q", twice);
  harness.push("q", {"1"});
  EXPECT_EQ(harness.pop("q", "other")->text(), "1");
  EXPECT_EQ(harness.pop("q", "g")->text(), "1");
  harness.executor.run_for(kSecond);
  EXPECT_EQ(harness.pop("q", "g")->text(), "1#2");
  EXPECT_EQ(harness.pop("q", "other")->text(), "1#2");
  harness.executor.run_for(kSecond);
  EXPECT_EQ(harness.view("q").drops.retry, 2U);
  EXPECT_EQ(harness.pop("q", "g")->text(), "");
  EXPECT_EQ(harness.depth("q"), 0U);
}

TEST(Ephemeral, RetryDoesNotCountTowardsRetryLimit) {
  Harness harness;
  harness.push("q", {"1"});
  for (int i = 1; i <= 20; ++i) {
    const auto pop = harness.pop("q");
    EXPECT_EQ(pop->messages.at(0).attempts, static_cast<std::uint32_t>(i));
    EXPECT_EQ(harness.ack("q", pop->messages, Status::retry), "redelivered");
  }
}

TEST(Ephemeral, CommitAtDeliveryHoldsNoLease) {
  Harness harness;
  harness.push("q", {"1", "2"});
  PopRequest request = Harness::pop_request("q", "", 1);
  request.commit = true;
  const auto pop = harness.send(std::move(request));
  EXPECT_EQ(pop->text(), "1");
  EXPECT_EQ(harness.depth("q"), 1U);
  EXPECT_EQ(harness.ack("q", pop->messages), "unknown");
}

TEST(Ephemeral, AckForRecreatedQueueIsStale) {
  Harness harness;
  harness.push("q", {"1"});
  const auto pop = harness.pop("q");
  EXPECT_TRUE(harness.engine.remove(Harness::named("q")));
  EXPECT_FALSE(harness.engine.remove(Harness::named("q")));
  EXPECT_EQ(harness.ack("q", pop->messages), "stale");
  harness.push("q", {"1"});
  harness.pop("q");
  EXPECT_EQ(harness.ack("q", pop->messages), "stale");
  Message nonsense;
  for (const auto* id : {"", "e:", "e:1", "e:1:2", "e:x:p:1", "e:1:p:x", "1"}) {
    nonsense.id = id;
    EXPECT_EQ(harness.ack("q", {nonsense}), "stale") << id;
  }
}

TEST(MessageIds, KeepPartitionsWithColons) {
  const auto id = parse_message_id("e:1f::a:b::12");
  ASSERT_TRUE(id);
  EXPECT_EQ(id->epoch, 0x1fU);
  EXPECT_EQ(id->partition, ":a:b:");
  EXPECT_EQ(id->seq, 12U);
  EXPECT_EQ(to_text(*id), "e:1f::a:b::12");
}

TEST(Ephemeral, RejectsWholePushThatExceedsCapacity) {
  Harness harness;
  Declaration small;
  small.max_length = 3;
  small.max_bytes = 10;
  harness.declare("q", small);
  EXPECT_EQ(harness.push("q", {"1", "2"}), "");
  EXPECT_EQ(harness.push("q", {"3", "4"}), "queue_full");
  EXPECT_EQ(harness.push("q", {"345678901"}), "queue_full");
  EXPECT_EQ(harness.push("q", {"34567890"}), "");
  EXPECT_EQ(harness.depth("q"), 3U);
}

TEST(Ephemeral, DropsOldestAndCountsSkippedMessages) {
  Harness harness;
  Declaration feed;
  feed.max_length = 3;
  feed.policy = Policy::drop_oldest;
  harness.declare("q", feed);
  harness.push("q", {"1", "2"}, "a");
  const auto read = harness.pop("q", "reader", 1);
  harness.push("q", {"3", "4", "5", "6"}, "b");
  EXPECT_EQ(harness.pop("q", "new", 9)->text(), "4 5 6");
  EXPECT_EQ(harness.ack("q", read->messages, Status::done, "reader"), "unknown");  // evicted
  EXPECT_EQ(harness.view("q").drops.bounds, 3U);
  const auto depth = harness.engine.depth(Harness::named("q"), "reader");
  ASSERT_TRUE(depth);
  EXPECT_EQ(depth->pending, 3U);
  EXPECT_EQ(depth->groups[1].name + std::to_string(depth->groups[1].skipped), "reader2");
  EXPECT_EQ(depth->groups[0].skipped, 0U);
}

TEST(Ephemeral, RejectsMessageLargerThanQueue) {
  Harness harness;
  Declaration feed;
  feed.max_bytes = 4;
  feed.policy = Policy::drop_oldest;
  harness.declare("q", feed);
  harness.push("q", {"123"});
  EXPECT_EQ(harness.push("q", {"1", "12345"}), "queue_full");
  EXPECT_EQ(harness.depth("q"), 1U);
}

TEST(Ephemeral, DropsMessagesAfterTtl) {
  Harness harness;
  Declaration brief;
  brief.ttl_seconds = 2;
  harness.declare("q", brief);
  harness.push("q", {"1"});
  const auto pop = harness.pop("q");
  harness.clock.advance(kSecond);
  harness.push("q", {"2"});
  const std::int64_t before = harness.engine.bytes();
  harness.executor.run_for(kSecond);
  EXPECT_LT(harness.engine.bytes(), before);  // freed by the timer
  EXPECT_EQ(harness.ack("q", pop->messages), "unknown");
  EXPECT_EQ(harness.pop("q")->text(), "2");
  harness.clock.advance(kSecond);
  EXPECT_EQ(harness.pop("q", "late")->text(), "");
  EXPECT_EQ(harness.view("q").drops.ttl, 2U);
}

TEST(Ephemeral, RemovesIdleUndeclaredQueue) {
  Harness harness;
  harness.pop("q");
  harness.declare("d", {});
  harness.push("full", {"1"});
  EXPECT_EQ(harness.engine.queues(kTenant).size(), 3U);
  harness.executor.run_for(299 * kSecond);
  const auto parked = harness.wait("q", "", 1, 10 * kSecond);
  harness.executor.run_for(11 * kSecond);
  EXPECT_EQ(harness.engine.queues(kTenant).size(), 3U);  // it was polled
  harness.executor.run_for(300 * kSecond);
  EXPECT_EQ(harness.engine.queues(kTenant).size(), 2U);
  EXPECT_EQ(harness.view("d").declared, true);
}

TEST(Ephemeral, ZeroIdleTimeDisablesRemoval) {
  Settings settings;
  settings.idle_seconds = 0;
  Harness harness(settings);
  harness.pop("q");
  harness.executor.run_for(86'400 * kSecond);
  EXPECT_EQ(harness.engine.queues(kTenant).size(), 1U);
}

TEST(Ephemeral, FreesIdleEmptyPartitions) {
  Harness harness;
  harness.declare("q", {});
  for (int i = 0; i < 100; ++i) harness.push("q", {"1"}, std::to_string(i));
  const std::int64_t full = harness.engine.bytes();
  harness.ack("q", harness.pop("q", "g", 100)->messages, Status::done, "g");
  harness.executor.run_for(301 * kSecond);
  EXPECT_EQ(harness.view("q").partitions, 0U);
  EXPECT_LT(harness.engine.bytes(), full / 20);
  harness.push("q", {"2"}, "5");
  EXPECT_EQ(harness.pop("q", "g", 9)->text(), "2");
}

TEST(Ephemeral, FreesOnlyEmptyPartitionsWhenTheClockAdvancesDuringACall) {
  Harness harness;
  harness.clock.set_step(1);
  harness.push("q", {"kept"}, "full");
  harness.push("q", {"consumed"}, "emptied");
  PopRequest request = Harness::pop_request("q", "", 1);
  request.partition = "emptied";
  harness.ack("q", harness.send(request)->messages);
  harness.executor.run_for(301 * kSecond);
  EXPECT_EQ(harness.view("q").partitions, 1U);
  EXPECT_EQ(harness.pop("q")->text(), "kept");
}

TEST(Ephemeral, WindowAppliesOnlyToWaitingPops) {
  Harness harness;
  Declaration window;
  window.window_ms = 100;
  window.window_count = 3;
  harness.declare("q", window);
  harness.push("q", {"1"});
  const auto by_time = harness.wait("q", "", 10);
  harness.executor.run_for(50'000);
  harness.push("q", {"2"});
  EXPECT_EQ(by_time->text(), "parked");
  harness.executor.run_for(50'000);
  EXPECT_EQ(by_time->text(), "1 2");
  const auto by_count = harness.wait("q", "", 10);
  harness.push("q", {"3", "4"});
  EXPECT_EQ(by_count->text(), "parked");
  harness.push("q", {"5"});
  EXPECT_EQ(by_count->text(), "3 4 5");
  const auto by_batch = harness.wait("q", "", 1);
  harness.push("q", {"6"});
  EXPECT_EQ(by_batch->text(), "6");
  harness.push("q", {"7"});
  EXPECT_EQ(harness.pop("q", "", 10)->text(), "7");  // does not wait
  const auto by_timeout = harness.wait("q", "", 10, 30'000);
  harness.push("q", {"8"});
  harness.executor.run_for(30'000);
  EXPECT_EQ(by_timeout->text(), "8");
}

TEST(Ephemeral, WindowAppliesToFirstWaiter) {
  Harness harness;
  Declaration window;
  window.window_ms = 100;
  harness.declare("q", window);
  const auto first = harness.wait("q", "", 2);
  const auto second = harness.wait("q", "", 2);
  harness.push("q", {"1"});
  harness.executor.run_for(60'000);
  harness.push("q", {"2", "3"});
  EXPECT_EQ(first->text(), "1 2");
  EXPECT_EQ(second->text(), "parked");
  harness.executor.run_for(100'000);
  EXPECT_EQ(second->text(), "3");
}

TEST(Ephemeral, ACancelledPopLeavesItsMessagesToTheNext) {
  Harness harness;
  Declaration window;
  window.window_ms = 100;
  harness.declare("q", window);
  const auto first = harness.wait("q", "", 2);
  const auto second = harness.wait("q", "", 2);
  harness.push("q", {"1"});
  EXPECT_TRUE(harness.engine.cancel_pop(first->id));
  EXPECT_FALSE(harness.engine.cancel_pop(first->id));
  harness.executor.run_for(100'000);
  EXPECT_EQ(second->text(), "1");
  EXPECT_FALSE(first->completed);
  EXPECT_EQ(harness.engine.parked(), 0U);
}

TEST(Ephemeral, ServesPinnedAndUnpinnedWaitersInArrivalOrder) {
  Harness harness;
  PopRequest request = Harness::pop_request("q", "", 1);
  request.partition = "p";
  request.wait_until_us = 60 * kSecond;
  const auto pinned = harness.send(std::move(request));
  const auto anywhere = harness.wait("q");
  harness.push("q", {"1"}, "other");
  EXPECT_EQ(anywhere->text(), "1");
  EXPECT_EQ(pinned->text(), "parked");
  const auto later = harness.wait("q");
  harness.push("q", {"2", "3"}, "p");
  EXPECT_EQ(pinned->text() + later->text(), "23");
}

TEST(Ephemeral, ResetDropsEverythingAndVoidsLeases) {
  Harness harness;
  harness.push("q", {"1", "2"}, "a");
  harness.push("q", {"3"}, "b");
  const auto pop = harness.pop("q", "g", 2);
  EXPECT_EQ(harness.engine.reset(Harness::named("q")), 3U);
  EXPECT_EQ(harness.engine.reset(Harness::named("other")), 0U);
  EXPECT_EQ(harness.ack("q", pop->messages, Status::done, "g"), "unknown unknown");
  EXPECT_EQ(harness.pop("q", "g", 9)->text() + harness.pop("q", "new", 9)->text(), "");
  harness.push("q", {"4"}, "a");
  EXPECT_EQ(harness.pop("q", "g", 9)->text(), "4");
}

TEST(Ephemeral, RemovingQueueCompletesParkedPops) {
  Harness harness;
  const auto a = harness.wait("q", "a");
  const auto b = harness.wait("q", "b");
  harness.engine.remove(Harness::named("q"));
  EXPECT_EQ(a->text() + b->text(), "");
  EXPECT_EQ(harness.engine.bytes(), 0);
}

TEST(Ephemeral, ReleasesParkedPopsAtShutdown) {
  Harness harness;
  std::vector<std::shared_ptr<Harness::Pop>> pops;
  for (int i = 0; i < 50; ++i)
    pops.push_back(harness.wait("q" + std::to_string(i % 7), std::to_string(i % 3)));
  harness.engine.release_parked();
  for (const auto& pop : pops) EXPECT_EQ(pop->text(), "");
  EXPECT_EQ(harness.wait("q")->text(), "");
}

TEST(Ephemeral, ClampsDeclarationsToNodeLimits) {
  Harness harness;
  Declaration wide;
  wide.max_bytes = 1LL << 40;
  wide.max_length = 1LL << 40;
  wide.lease_seconds = 1LL << 40;
  wide.retry_limit = 1LL << 40;
  wide.window_ms = wide.window_count = 1LL << 40;
  harness.declare("q", wide);
  EXPECT_EQ(harness.view("q").options,
            (Declaration{16LL << 20, 10'000, Policy::reject, 0, 86'400, 1000, 60'000, 10'000}));
  harness.pop("implicit");
  EXPECT_EQ(harness.view("implicit").options,
            (Declaration{16LL << 20, 10'000, Policy::reject, 0, 30, 5, 0, 0}));
  EXPECT_FALSE(harness.view("implicit").declared);
}

TEST(Ephemeral, FindsTheDeclarationOfAQueueThatIsNotInMemory) {
  Harness harness;
  harness.declared["q"].max_length = 1;
  EXPECT_EQ(harness.push("q", {"1", "2"}), "queue_full");
  EXPECT_TRUE(harness.view("q").declared);
}

TEST(Ephemeral, EnforcesTenantLimits) {
  Harness harness;
  const TenantQuota max{5, 1};
  EXPECT_EQ(harness.push("q", {"123"}, "p", max), "");
  EXPECT_EQ(harness.push("q", {"456"}, "p", max), "tenant_full");
  EXPECT_EQ(harness.push("r", {"4"}, "p", max), "tenant_full");
  EXPECT_EQ(harness.send(Harness::pop_request("r", "", 1), max)->text(), "tenant_full");
  EXPECT_FALSE(harness.engine.may_declare(Harness::named("r"), max));
  EXPECT_TRUE(harness.engine.may_declare(Harness::named("q"), max));
  EXPECT_TRUE(harness.engine.push({"another", "q"}, "p", {"123456"}, {}));
}

TEST(Ephemeral, EnforcesNodeMemoryLimit) {
  Settings settings;
  settings.node_bytes_max = 10'000;
  Harness harness(settings);
  EXPECT_EQ(harness.push("q", {std::string(6000, 'x')}), "");
  EXPECT_EQ(harness.push("q", {std::string(6000, 'x')}), "node_full");
  std::string rejection;
  for (int i = 0; i < 100 && rejection.empty(); ++i)
    rejection = harness.pop("many" + std::to_string(i))->rejection;
  EXPECT_EQ(rejection, "node_full");
  for (int i = 0; i < 100; ++i) harness.pop("q", "group" + std::to_string(i));
  EXPECT_LT(harness.engine.bytes(), 12'000);
}

TEST(Ephemeral, MemoryAccountingReturnsToZero) {
  Harness harness;
  for (int i = 0; i < 50; ++i) {
    harness.push("q" + std::to_string(i % 3), {std::string(static_cast<std::size_t>(i) * 10, 'x'), "y"},
                 "p" + std::to_string(i % 5));
    harness.pop("q" + std::to_string(i % 3), "g" + std::to_string(i % 4), 3);
  }
  EXPECT_GT(harness.engine.bytes(), 0);
  for (int i = 0; i < 3; ++i) harness.engine.remove(Harness::named("q" + std::to_string(i)));
  EXPECT_EQ(harness.engine.bytes(), 0);
}

TEST(Ephemeral, KeepsTenantsApart) {
  Harness harness;
  ASSERT_TRUE(harness.engine.push({"00000000-0000-0000-0000-00000000000a", "q"}, "p", {"1"}, {}));
  EXPECT_EQ(harness.pop("q")->text(), "");
  EXPECT_EQ(harness.engine.queues("00000000-0000-0000-0000-00000000000a").size(), 1U);
}

}  // namespace
}  // namespace queen::ephemeral::engine_test
