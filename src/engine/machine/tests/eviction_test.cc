// Eviction of append rows inside the deduplication window, and the lookups that replace them.
#include <gmock/gmock.h>

#include "machine/model/retention_policy.h"
#include "machine/tests/harness.h"

namespace queen::machine::eviction_test {
namespace {

using namespace testing;
using store::Keyspace;

class Eviction : public ::testing::Test {
 protected:
  EvictRowsOutcome evict(std::uint32_t rows_max = 100, std::uint64_t from_pid = 0) {
    return node_.one<EvictRowsOutcome>(EvictRowsCommand{safe_time_us(node_.store) + 1, rows_max, from_pid});
  }
  // Pushes "old" to offset 1 and evicts it.
  void push_and_evict() {
    node_.push("p", {"first", "old"});
    created_at_ = safe_time_us(node_.store);
    evict();
  }
  // Answers as a complete index would.
  void answer(Command& command, const Outcome& outcome) {
    for (const IdLookup& lookup : outcome.id_lookups) {
      IdAnswer& found = command.evicted_ids[{lookup.pid, lookup.hash}];
      found = {lookup.since_us, evicted_before_us(node_.store), std::nullopt, created_at_};
      if (lookup.hash == xxh3_128("old") && created_at_ >= lookup.since_us) found.offset = 1;
    }
  }
  // Expects the first attempt to change nothing, and returns the outcome of the second.
  template <class Out>
  Out after_lookup(auto body) {
    Command command = node_.command(std::move(body));
    const PlannedCycle first = node_.plan({command});
    EXPECT_FALSE(first.entry);
    EXPECT_FALSE(first.outcomes.at(0).id_lookups.empty());
    answer(command, first.outcomes.at(0));
    return std::get<Out>(node_.run({command}).at(0).body);
  }
  static PushCommand push_of(const std::vector<std::string>& ids) { return {{batch_of("q", "p", ids)}}; }

  Node node_;
  std::int64_t created_at_ = 0;
};

TEST_F(Eviction, ProceedsInStepsAndKeepsNewerRows) {
  for (const char* id : {"a", "b", "c"})
    for (const char* partition : {"p", "r"}) node_.push(partition, {id});
  EvictRowsCommand step{safe_time_us(node_.store), 2, 0};
  std::vector<std::size_t> rows;
  for (std::optional<std::uint64_t> next = 0; next; rows.push_back(node_.store.rows(Keyspace::txns))) {
    step.from_pid = *next;
    next = node_.one<EvictRowsOutcome>(step).resume_from;
  }
  EXPECT_THAT(rows, ::testing::ElementsAre(4, 2, 1));
  EXPECT_EQ(evicted_before_us(node_.store), step.before_us);
}

TEST_F(Eviction, KeepsRowsThatADelayNeeds) {
  node_.configure({{"delayedProcessing", 10}});
  node_.push("p", {"a"});
  EXPECT_TRUE(evict().held);
  EXPECT_EQ(node_.store.rows(Keyspace::txns), 1U);
  node_.now += 11 * kSecond;
  EXPECT_FALSE(evict().held);
  EXPECT_EQ(node_.store.rows(Keyspace::txns), 0U);
}

TEST_F(Eviction, ALateCommandOfAFormerLeaderDoesNotLowerTheFlag) {
  node_.push("p", {"a"});
  const Pid second = node_.push("r", {"a"}).pid;
  const std::int64_t earlier = safe_time_us(node_.store);
  evict(100, second.value);
  node_.one<EvictRowsOutcome>(EvictRowsCommand{earlier, 100, 0});
  EXPECT_EQ(node_.store.rows(Keyspace::txns), 0U);
  EXPECT_EQ(evicted_before_us(node_.store), earlier + 1);
}

TEST_F(Eviction, APushReportsTheOffsetOfAnEvictedOriginal) {
  push_and_evict();
  const auto items = after_lookup<PushOutcome>(push_of({"new", "old"})).batches.at(0).items;
  EXPECT_EQ(items.at(0).status, PushItemOutcome::Status::queued);
  EXPECT_EQ(items.at(0).offset, 2U);
  EXPECT_EQ(items.at(1).status, PushItemOutcome::Status::duplicate);
  EXPECT_EQ(items.at(1).offset, 1U);
}

TEST_F(Eviction, ATransactionIsRolledBackByAnEvictedOriginal) {
  push_and_evict();
  TransactionCommand transaction;
  transaction.push = push_of({"old"});
  EXPECT_EQ(after_lookup<TransactionOutcome>(transaction).reason, "duplicate");
}

TEST_F(Eviction, ATimerIsNotFiredOverAnEvictedOriginal) {
  push_and_evict();
  TimerOp op;
  op.queue = "q";
  op.key = "k";
  op.partition = "p";
  op.transaction_id = "old";
  node_.one<TimersOutcome>(TimersCommand{{op}});
  TimerFireCommand fire;
  fire.timers.push_back({"q", "k", op.message_id, 0, 0, {}});
  fire.push = push_of({"old"});
  EXPECT_EQ(after_lookup<TimerFireOutcome>(fire).duplicates, 1U);
}

TEST_F(Eviction, AnAnswerIsAskedForAgainIfItMayHaveChanged) {
  const std::vector<std::pair<std::string, std::function<void()>>> changes{
      {"new",
       [this] {
         after_lookup<PushOutcome>(push_of({"new"}));
         evict();
       }},
      {"other", [this] { node_.configure({{"dedupWindowSeconds", 7'200}}); }},
      {"old", [this] { node_.now = created_at_ + 7'200 * kSecond + 1; }}};
  push_and_evict();
  for (const auto& [id, change] : changes) {
    Command command = node_.command(push_of({id}));
    answer(command, node_.plan({command}).outcomes.at(0));
    change();
    EXPECT_EQ(node_.plan({command}).outcomes.at(0).id_lookups.size(), 1U) << id;
  }
}

TEST_F(Eviction, NothingIsLookedUpOnceTheEvictedRowsHaveLeftTheWindow) {
  push_and_evict();
  node_.now += 1'800 * kSecond;
  after_lookup<PushOutcome>(push_of({"new"}));
  node_.now += 1'801 * kSecond;
  EXPECT_EQ(node_.push("p", {"old"}).items.at(0).status, PushItemOutcome::Status::queued);
}

}  // namespace
}  // namespace queen::machine::eviction_test
