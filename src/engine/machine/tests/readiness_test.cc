// Tests that pops skip blocked partitions and never skip a ready one.
#include <gtest/gtest.h>

#include <random>

#include "machine/tests/harness.h"

namespace queen::machine::readiness_test {
namespace {

using namespace testing;

TEST(Readiness, PopSkipsLeasedPartitionsAndFindsReleasedOne) {
  Node node;
  constexpr int kPartitions = 3'000;
  for (int i = 0; i < kPartitions; ++i) node.push("p" + std::to_string(i), {"a"});
  std::vector<Pid> held;
  for (int i = 0; i < kPartitions; i += 60) {
    PopCommand pop = node.pop_command(60);
    pop.partitions_max = 60;
    for (const PopClaim& claim : node.one<PopOutcome>(std::move(pop)).claims) held.push_back(claim.pid);
  }
  ASSERT_EQ(held.size(), static_cast<std::size_t>(kPartitions));
  const auto nothing = node.pop();
  EXPECT_TRUE(nothing.claims.empty());
  const std::int64_t first_end = *node.cursor(held.front())->lease_expires;
  EXPECT_EQ(nothing.recheck_at, first_end);
  EXPECT_EQ(node.pop().recheck_at, first_end);
  for (const std::size_t at : {std::size_t{0}, std::size_t{1'700}, held.size() - 1}) {
    AckCommand retry;
    retry.items.push_back(node.ack_item(held[at], "a", AckStatus::retry, ""));
    ASSERT_TRUE(node.one<AckOutcome>(std::move(retry)).items[0].success);
    const auto found = node.pop();
    ASSERT_EQ(found.claims.size(), 1U) << at;
    EXPECT_EQ(found.claims[0].pid, held[at]);
    EXPECT_TRUE(node.pop().claims.empty());
  }
  node.now = first_end;
  EXPECT_EQ(node.pop().claims.size(), 1U);
}

TEST(Readiness, PlannerResetForgetsPlannedLeases) {
  Node node;
  const Pid pid = node.push("p", {"a"}).pid;
  node.pop();  // leased
  node.now += 61 * kSecond;
  std::vector<Command> pops;
  pops.push_back(node.command(node.pop_command()));
  ASSERT_TRUE(node.plan(pops).entry.has_value());  // planned but never applied
  std::vector<Command> again;
  again.push_back(node.command(node.pop_command()));
  node.plan(again);  // sees the partition as leased
  node.planner.reset();
  EXPECT_EQ(node.pop().claims.at(0).pid, pid);
}

TEST(Readiness, AShorterWindowAppliesToWaitingPartitions) {
  Node node;
  node.configure({{"windowBuffer", 100}});
  node.push("p", {"a"});
  node.pop();
  node.push("p", {"b"});
  EXPECT_TRUE(node.pop().claims.empty());
  node.now += 2 * kSecond;
  node.configure({{"windowBuffer", 1}});
  EXPECT_EQ(node.pop().claims.size(), 1U);
}

// A pinned pop does not use the ready set, so it shows when the planner itself would deliver.
class ReadinessAndPinnedPops : public ::testing::Test {
 protected:
  std::int64_t below(std::int64_t end) { return static_cast<std::int64_t>(random_()) % end; }
  PopCommand pop() {
    PopCommand command = node_.pop_command(1 + static_cast<std::uint32_t>(below(3)));
    command.group = "g";
    return command;
  }

  void change_at_random() {
    const std::int64_t percent = below(100);
    if (percent < 10) {
      node_.configure({{"leaseTime", 3},
                       {"retryDelay", 2'000 * below(2)},
                       {"delayedProcessing", 3 * below(3)},
                       {"windowBuffer", 2 * below(3)},
                       {"windowBufferMaxSeconds", 3 * below(3)}});
    } else if (percent < 15) {
      node_.one<GroupDeleteOutcome>(
          GroupDeleteCommand{.queue = "q", .group = "g", .keep_registration = true});
      node_.one<SubscribeOutcome>(SubscribeCommand{"g", node_.now - below(10) * kSecond, {}});
    } else if (percent < 50) {
      node_.push("p", {std::to_string(pushed_++)});
    } else if (percent < 75) {
      node_.one<PopOutcome>(pop());
    } else if (const auto cursor = node_.cursor(Pid{1}, "g"); cursor && cursor->batch_end) {
      const AckStatus status = below(3) == 0 ? AckStatus::failed : AckStatus::completed;
      node_.one<AckOutcome>(
          AckCommand{"g", {node_.ack_item(Pid{1}, std::to_string(*cursor->batch_end), status, "")}, {}});
    }
  }

  bool pinned_pop_delivers_at(std::int64_t now_us) {
    PopCommand pinned = pop();
    pinned.partition = "p";
    const Command command = node_.command(pinned);
    const PlannedCycle cycle =
        Planner(node_.store).plan(std::array{&command}, EntryIndex{node_.next_index}, now_us);
    return !std::get<PopOutcome>(cycle.outcomes.at(0).body).claims.empty();
  }

  Node node_;
  std::minstd_rand random_{1};
  int pushed_ = 0;
};

TEST_F(ReadinessAndPinnedPops, AgreeToTheMicrosecond) {
  node_.one<PopOutcome>(pop());
  int held = 0;
  for (int step = 0; step < 2'000; ++step) {
    change_at_random();
    node_.now += 100 + below(kSecond);
    const auto ready_us = node_.pending(Pid{1}, "g");
    ASSERT_EQ(pinned_pop_delivers_at(std::max(node_.now, ready_us.value_or(node_.now + 60 * kSecond))),
              ready_us.has_value())
        << step;
    if (ready_us <= node_.now) continue;
    ++held;
    ASSERT_FALSE(pinned_pop_delivers_at(*ready_us - 1)) << step;
  }
  EXPECT_GT(held, 200);
}

}  // namespace
}  // namespace queen::machine::readiness_test
