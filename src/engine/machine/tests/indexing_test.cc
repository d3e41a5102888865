// Tests queues whose ready sets and backlog counters take several steps to build.
#include <gmock/gmock.h>

#include "machine/tests/harness.h"
#include "store/typed/backlog.h"

namespace queen::machine::indexing_test {
namespace {

using namespace testing;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

// The partitions "0" to "5" have one message each, and a step visits two.
class LargeQueue : public ::testing::Test {
 protected:
  LargeQueue() {
    node.store.set_index_step(2);
    for (int i = 0; i < 6; ++i) node.push(std::to_string(i), {"a"});
  }
  void TearDown() override { finish(); }

  void finish() {
    for (; node.store.indexing(); node.store.continue_indexing())
      EXPECT_THAT(node.store.check_indexes(), IsEmpty());
    EXPECT_THAT(node.store.check_indexes(), IsEmpty());
  }
  PopCommand pop_of(const std::string& group, Subscription::Mode mode = Subscription::Mode::all) {
    PopCommand pop = node.pop_command();
    pop.group = group;
    pop.partitions_max = 64;
    pop.subscription.mode = mode;
    return pop;
  }
  // Returns the names of the claimed partitions, or "wait" if the pop is to be repeated.
  std::vector<std::string> claimed(const PopCommand& pop) {
    const auto out = node.one<PopOutcome>(pop);
    if (out.indexing && out.recheck_at) return {"wait"};
    std::vector<std::string> names;
    for (const PopClaim& claim : out.claims) names.push_back(claim.partition.str());
    return names;
  }
  Command push_to(const std::string& partition) {
    return node.command(PushCommand{{batch_of("q", partition, {"b"})}});
  }
  std::int64_t backlog() { return store::bounded_backlog(node.store, kTenant, "q").value().messages; }

  Node node;
};

TEST_F(LargeQueue, ANewGroupGetsEachPartitionOnceAndIsNotToldThatTheQueueIsEmpty) {
  EXPECT_THAT(claimed(pop_of("g")), ElementsAre("wait"));
  EXPECT_THAT(claimed(pop_of("g")), ElementsAre("0", "1"));
  EXPECT_THAT(claimed(pop_of("g")), ElementsAre("wait"));
  node.push("4", {"b"});
  EXPECT_THAT(claimed(pop_of("g")), ElementsAre("4"));
  node.store.continue_indexing();
  EXPECT_THAT(claimed(pop_of("g")), ElementsAre("2", "3"));
  finish();
  EXPECT_THAT(claimed(pop_of("g")), ElementsAre("5"));
  EXPECT_THAT(claimed(pop_of("g")), IsEmpty());
}

TEST_F(LargeQueue, AGroupForNewMessagesTakesNoSteps) {
  EXPECT_THAT(claimed(pop_of("g", Subscription::Mode::fresh)), IsEmpty());
  EXPECT_FALSE(node.store.indexing());
}

TEST_F(LargeQueue, ADelayAppliesAtOnceAndItsRemovalInSteps) {
  claimed(pop_of("g"));
  finish();
  node.configure({{"delayedProcessing", 60}});
  EXPECT_THAT(claimed(pop_of("g")), ElementsAre("wait"));
  finish();
  EXPECT_THAT(claimed(pop_of("g")), IsEmpty());
  node.configure({{"delayedProcessing", 0}});
  EXPECT_THAT(claimed(pop_of("g")), ElementsAre("0", "1"));
}

TEST_F(LargeQueue, APopByLabelDoesNotTurnToALowerPriority) {
  node.push("low", {"a"}, "q.low");
  node.configure({{"priority", 1}});
  PopCommand pop = pop_of("g");
  pop.queue.clear();
  pop.labels = PopLabels{"q", std::nullopt};
  EXPECT_THAT(claimed(pop), ElementsAre("wait"));
  finish();
  EXPECT_THAT(claimed(pop), ElementsAre("0", "1", "2", "3", "4", "5", "low"));
}

TEST_F(LargeQueue, APopByLabelRegistersAsManyQueuesAsOneStepIndexes) {
  for (const char* queue : {"n.a", "n.b", "n.c", "n.d", "n.e"}) node.push("p", {"a"}, queue);
  PopCommand pop = pop_of("g");
  pop.queue.clear();
  pop.labels = PopLabels{"n", std::nullopt};
  for (const std::size_t registered : {2U, 4U}) {
    EXPECT_THAT(claimed(pop), ElementsAre("wait"));
    EXPECT_EQ(node.store.rows(store::Keyspace::groups), registered);
  }
  EXPECT_EQ(claimed(pop).size(), 5U);

  pop.group = "for new messages";
  pop.subscription.mode = Subscription::Mode::fresh;
  EXPECT_THAT(claimed(pop), IsEmpty());
  EXPECT_EQ(node.store.rows(store::Keyspace::groups), 10U);
}

TEST_F(LargeQueue, AConflatingPopOfOnePartitionWritesNoOtherCursor) {
  PopCommand pop = pop_of("g");
  pop.partition = "5";
  pop.conflation = true;
  EXPECT_THAT(claimed(pop), ElementsAre("5"));
  EXPECT_EQ(node.store.rows(store::Keyspace::cursors), 1U);
  finish();
  EXPECT_THAT(claimed(pop_of("g")), ElementsAre("0", "1", "2", "3", "4"));
}

TEST_F(LargeQueue, CanBeDeletedBetweenSteps) {
  claimed(pop_of("g"));
  node.one<QueueDeleteOutcome>(QueueDeleteCommand{"q", 0});
  EXPECT_FALSE(node.store.indexing());
}

TEST_F(LargeQueue, CountsWritesOnBothSidesOfTheStep) {
  node.configure({{"maxSize", 8}});
  for (const char* partition : {"0", "5"}) node.one<PurgeOutcome>(PurgeCommand{"q", partition, false});
  EXPECT_EQ(backlog(), 1);
  EXPECT_FALSE(node.store.continue_indexing());
  EXPECT_TRUE(node.store.continue_indexing());
  EXPECT_EQ(backlog(), 4);
}

TEST_F(LargeQueue, TakesOnlyDuplicatesWhileItIsCounted) {
  node.configure({{"maxSize", 7}});
  const Outcome refused = node.run({push_to("5")}).at(0);
  EXPECT_EQ(refused.code, ErrorCode::queue_full);
  EXPECT_THAT(refused.error, ::testing::HasSubstr("being counted"));
  EXPECT_TRUE(store::bounded_backlog(node.store, kTenant, "q")->full()) << "for timers and Kafka";
  EXPECT_EQ(node.push("5", {"a"}).items.at(0).status, PushItemOutcome::Status::duplicate);
  finish();
  EXPECT_EQ(node.run({push_to("5")}).at(0).code, ErrorCode::none);
  EXPECT_EQ(node.run({push_to("4")}).at(0).code, ErrorCode::queue_full);
}

TEST_F(LargeQueue, AnotherGroupForNewMessagesNeedsNoCount) {
  claimed(pop_of("first"));
  node.configure({{"maxSize", 7}});
  finish();
  claimed(pop_of("g", Subscription::Mode::fresh));
  EXPECT_EQ(node.run({push_to("5")}).at(0).code, ErrorCode::none);
}

TEST_F(LargeQueue, ATransactionThatBeginsACountIsJudgedByTheBacklogBeforeIt) {
  node.configure({{"maxSize", 7}});
  finish();
  TransactionCommand transaction;
  transaction.positions.push_back({"q", "0", "g", 0, {}, {}});
  transaction.push = PushCommand{{batch_of("q", "5", {"b", "c"})}};
  EXPECT_EQ(node.run({node.command(transaction)}).at(0).code, ErrorCode::queue_full);
  transaction.push = PushCommand{{batch_of("q", "5", {"b"})}};
  EXPECT_EQ(node.one<TransactionOutcome>(transaction).error, "");
}

TEST_F(LargeQueue, StaysFullWhileAnotherGroupIsCounted) {
  node.configure({{"maxSize", 6}});
  claimed(pop_of("slow"));
  finish();
  claimed(pop_of("g"));
  EXPECT_EQ(node.run({push_to("5")}).at(0).code, ErrorCode::queue_full);
}

// The store's count of 6 includes a partition whose deletion is in flight.
TEST_F(LargeQueue, ThePlannerDoesNotTakeACountThatLacksItsChanges) {
  node.configure({{"maxSize", 6}});
  ASSERT_TRUE(node.plan({node.command(PurgeCommand{"q", "5", true})}).entry);
  finish();
  ++node.next_index;
  EXPECT_THAT(node.plan({push_to("0")}).outcomes.at(0).error, ::testing::HasSubstr("being counted"));
}

}  // namespace
}  // namespace queen::machine::indexing_test
