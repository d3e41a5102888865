// Tests pauses, the controls for a stuck partition, purges, backoff and the last failure.
#include <gmock/gmock.h>

#include <set>

#include "machine/model/retry_policy.h"
#include "machine/model/sink_keys.h"
#include "machine/tests/harness.h"

namespace queen::machine::controls_test {
namespace {

using namespace testing;
using Action = UnblockCommand::Action;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

class Controls : public ::testing::Test {
 protected:
  void TearDown() override { EXPECT_THAT(node.store.check_indexes(), IsEmpty()); }

  ErrorCode code_of(auto body) { return node.run({node.command(std::move(body))}).at(0).code; }
  UnblockCommand unblock(Action action, std::optional<std::int64_t> offset = {}) const {
    return {"q", "p", group, action, offset};
  }
  bool ack(const std::string& id, AckStatus status = AckStatus::completed, const std::string& error = "") {
    AckCommand command;
    command.items.push_back(node.ack_item(pid, id, status, node.last_lease));
    command.items[0].error = error;
    return node.one<AckOutcome>(std::move(command)).items.at(0).success;
  }
  PopCommand pop_of(const std::string& name, std::optional<std::string> partition = {}) {
    PopCommand pop = node.pop_command();
    pop.group = name;
    pop.partition = std::move(partition);
    pop.subscription.mode = Subscription::Mode::all;
    return pop;
  }
  bool delivers(const PopCommand& pop) { return !node.one<PopOutcome>(pop).claims.empty(); }
  void put_sink_row(const std::string& key, const std::string& value) {
    KvOp put;
    put.kind = KvKind::put;
    put.ns = kSinkNamespace;
    put.key = key;
    put.value = value;
    node.one<KvOutcome>(KvCommand{.ops = {put}});
  }

  const std::string group{kQueueMode};
  Node node;
  const Pid pid = node.push("p", {"a", "b", "c"}).pid;
};

TEST_F(Controls, EachPauseStopsPopsInItsOwnEntryAndLaterButNotAcks) {
  node.pop();
  for (PauseCommand pause : {PauseCommand{"q", {}, {}}, {"q", group, {}}, {"q", {}, "p"}}) {
    ASSERT_TRUE(ack("a", AckStatus::retry));
    const auto both = node.run({node.command(pause), node.command(node.pop_command())});
    EXPECT_THAT(std::get<PopOutcome>(both.at(1).body).claims, IsEmpty());
    node.one<ConfigureOutcome>(ConfigureCommand{"q", true, {}, {}, {}});
    EXPECT_FALSE(node.one<PauseOutcome>(pause).changed);
    EXPECT_FALSE(delivers(pop_of(group)));
    EXPECT_FALSE(delivers(pop_of(group, "p")));
    EXPECT_EQ(delivers(pop_of(std::to_string(node.next_index), "p")), pause.group.has_value());
    pause.paused = false;
    EXPECT_TRUE(node.one<PauseOutcome>(pause).changed);
    EXPECT_TRUE(delivers(pop_of(group)));
  }
  node.one<PauseOutcome>(PauseCommand{"q", {}, {}});
  EXPECT_TRUE(ack("c"));
}

TEST_F(Controls, AGroupThatSubscribesDuringAPauseGetsWhatIsPushedDuringIt) {
  node.one<PauseOutcome>(PauseCommand{"q", {}, {}});
  std::array pops{pop_of("registered"), pop_of("pinned", "p")};
  for (PopCommand& pop : pops) {
    pop.subscription = {};
    EXPECT_FALSE(delivers(pop));
  }
  node.push("p", {"d"});
  node.one<PauseOutcome>(PauseCommand{"q", {}, {}, false});
  for (const PopCommand& pop : pops) EXPECT_EQ(node.one<PopOutcome>(pop).claims.at(0).first, 3U);
}

TEST_F(Controls, PausesAreLimitedAndEndWithTheirGroup) {
  for (std::size_t i = 0; i <= store::Pauses::kGroupsMax; ++i) {
    ASSERT_TRUE(delivers(pop_of(std::to_string(i), "p")));
    EXPECT_EQ(code_of(PauseCommand{"q", std::to_string(i), {}}),
              i < store::Pauses::kGroupsMax ? ErrorCode::none : ErrorCode::conflict);
  }
  node.one<GroupDeleteOutcome>(GroupDeleteCommand{"q", "7"});
  EXPECT_TRUE(delivers(pop_of("7")));
}

TEST_F(Controls, ReleaseRejectsTheFormerLeaseAndCountsTheAttempt) {
  node.pop();
  UnblockCommand stale = unblock(Action::release);
  stale.lease_id = Uuid{};
  EXPECT_EQ(code_of(stale), ErrorCode::conflict);
  EXPECT_TRUE(node.one<UnblockOutcome>(unblock(Action::release)).changed);
  EXPECT_FALSE(node.one<UnblockOutcome>(unblock(Action::release)).changed);
  EXPECT_FALSE(ack("a"));
  EXPECT_EQ(node.pop().claims.at(0).delivery_attempt, 2U);
}

TEST_F(Controls, SkipSettlesOnlyTheExpectedHead) {
  node.pop();
  ASSERT_TRUE(ack("a"));
  EXPECT_EQ(code_of(unblock(Action::skip, 0)), ErrorCode::conflict);
  EXPECT_EQ(code_of(unblock(Action::skip, 2)), ErrorCode::conflict);
  EXPECT_EQ(code_of(unblock(Action::skip, 1)), ErrorCode::none);
  EXPECT_FALSE(ack("c"));
  EXPECT_EQ(node.pop().claims.at(0).first, 2U);
  EXPECT_EQ(node.one<UnblockOutcome>(unblock(Action::skip)).offset, 2);
  EXPECT_EQ(code_of(unblock(Action::skip)), ErrorCode::conflict);
}

TEST_F(Controls, AGroupWithoutACursorHasItsHeadWhereItSubscribed) {
  PopCommand pop = node.pop_command();
  pop.group = "late";
  EXPECT_FALSE(delivers(pop));
  node.push("p", {"d"});
  UnblockCommand command{"q", "p", "late", Action::dead_letter};
  command.message = UnblockCommand::Message{pid, 0, "a"};
  const auto asked = node.one<UnblockOutcome>(command);
  EXPECT_TRUE(asked.needs_message);
  EXPECT_EQ(node.dead_letters(), 0U);
  command.message = UnblockCommand::Message{pid, asked.offset, "d"};
  EXPECT_EQ(node.one<UnblockOutcome>(command).offset, 3);
  EXPECT_EQ(node.dead_letters(), 1U);
}

TEST_F(Controls, PurgeTakesStepsAndSparesLaterPartitions) {
  node.pop();
  for (std::size_t i = 0; i < kDefaultBounds.purge_rows; ++i) node.push(std::to_string(i), {"x"});
  auto step = node.one<PurgeOutcome>(PurgeCommand{"q"});
  ASSERT_FALSE(step.done);
  const Pid later = node.push("later", {"y"}).pid;
  std::uint64_t messages = step.messages;
  for (; !step.done; messages += step.messages)
    step = node.one<PurgeOutcome>(PurgeCommand{"q", {}, false, step.from_pid, step.pid_end});
  EXPECT_EQ(messages, kDefaultBounds.purge_rows + 3);
  EXPECT_FALSE(ack("a"));
  EXPECT_EQ(node.pop().claims.at(0).pid, later);
  EXPECT_EQ(node.entries.back().effects.size(), 1U) << "the pop has no emptied partition to visit";
  EXPECT_EQ(node.push("p", {"a"}).items.at(0).status, PushItemOutcome::Status::duplicate);
}

TEST_F(Controls, ADeletedPartitionLeavesNoDeadLetterPauseOrId) {
  node.pop();
  ASSERT_TRUE(ack("a", AckStatus::dlq));
  node.one<PauseOutcome>(PauseCommand{"q", {}, "p"});
  EXPECT_EQ(node.one<PurgeOutcome>(PurgeCommand{"q", "p"}).dead_letters, 1U);
  EXPECT_EQ(node.dead_letters(), 0U);
  EXPECT_THAT(node.store.find_queue(kTenant, "q")->row->pauses.partitions, IsEmpty());
  node.push("p", {"a"});
  EXPECT_EQ(node.pop().claims.at(0).last, 0U);
}

TEST_F(Controls, MessagesAreRemovedOnlyOnceTheSinkHasCommittedThem) {
  put_sink_row(mirror_prefix("q") + "lake", "{}");
  EXPECT_EQ(code_of(PurgeCommand{"q", "p"}), ErrorCode::not_mirrored_yet);
  const std::int64_t end_us = node.store.partition(node.push("newer", {"x"}).pid)->last_created_at;
  put_sink_row(sink_document_key("lake", "q", "committed"), R"({"tEnd":")" + iso_micros(end_us) + "\"}");
  EXPECT_EQ(code_of(PurgeCommand{"q", "p"}), ErrorCode::none);
  EXPECT_EQ(code_of(PurgeCommand{"q"}), ErrorCode::not_mirrored_yet);
  EXPECT_EQ(code_of(PurgeCommand{"q", {}, true}), ErrorCode::none);
}

TEST_F(Controls, TheLastFailureLastsUntilItsMessageIsSettled) {
  const auto failure = [&] { return last_failure(*node.cursor(pid), node.now); };
  const std::string fits(store::DeliveryFailure::kErrorBytesMax - 1, 'x');
  node.pop();
  ASSERT_TRUE(ack("a", AckStatus::failed, fits + "é"));
  node.now += 2 * kSecond;
  node.pop();
  EXPECT_EQ(failure().value().error, fits);
  node.now += 100 * kSecond;
  const auto expired = failure();
  EXPECT_TRUE(expired.value().lease_expired);
  node.pop();
  EXPECT_EQ(failure(), expired);
  ASSERT_TRUE(ack("a"));
  EXPECT_FALSE(failure());
}

TEST_F(Controls, BackoffGrowsToItsMaximum) {
  node.configure({{"retryLimit", 9}, {"retryMultiplier", 1500}, {"retryDelayMax", 3000}});
  std::vector<std::int64_t> delays_ms;
  for (int i = 0; i < 4; ++i) {
    node.pop();
    node.now += kSecond;
    ASSERT_TRUE(ack("a", AckStatus::failed));
    delays_ms.push_back((node.pending(pid).value() - node.now) / 1000);
    node.now = node.pending(pid).value();
  }
  EXPECT_THAT(delays_ms, ElementsAre(1000, 1500, 2250, 3000));
}

TEST(Backoff, JitterSpreadsPartitionsBelowTheMaximumAndNothingOverflows) {
  store::QueueRow queue;
  queue.retry_multiplier_permille = INT32_MAX;
  EXPECT_EQ(retry_delay_us(queue, UINT32_MAX, Pid{1}, 1), INT32_MAX * 1000LL);
  queue.retry_delay_max = 10'000;
  queue.retry_jitter_permille = 300;
  std::set<std::int64_t> seconds;
  for (std::uint64_t id = 1; id <= 100; ++id) seconds.insert(retry_delay_us(queue, 5, Pid{id}, 1) / kSecond);
  EXPECT_THAT(seconds, ElementsAre(7, 8, 9));
}

}  // namespace
}  // namespace queen::machine::controls_test
