// Tests that check_state() accepts a valid store and detects missing rows.
#include "machine/verify/check_state.h"

#include "machine/tests/harness.h"
#include "store/tests/typed_snapshot.h"

namespace queen::machine::check_state_test {
namespace {

using store::Keyspace;
using testing::Node;

std::vector<Finding> check(const store::Store& rows) {
  FindingList found;
  check_state(rows, "data.mdb", found);
  return found.all;
}

void use(Node& node) {
  node.push("p1", {"a", "b", "c"});
  node.push("p2", {"d"});
  const auto popped = node.pop(2);
  ASSERT_FALSE(popped.claims.empty());
  AckCommand ack;
  ack.items.push_back(node.ack_item(popped.claims[0].pid, "a", AckStatus::dlq, node.last_lease));
  node.one<AckOutcome>(std::move(ack));
  node.now += testing::kSecond;
  node.push("p1", {"e"});
  node.pop(1);
}

TEST(CheckState, AcceptsValidState) {
  Node node;
  use(node);
  const auto found = check(node.store);
  EXPECT_TRUE(found.empty()) << found.front().what;
  EXPECT_TRUE(node.has_claims(node.last_lease));
  EXPECT_TRUE(node.pending(Pid{1}));
  EXPECT_GT(node.store.rows(Keyspace::dlq), 0u);
}

// Covers the keyspaces that others refer to.
TEST(CheckState, DetectsMissingRows) {
  Node node;
  use(node);
  for (const Keyspace lost : {Keyspace::queues, Keyspace::partitions, Keyspace::txns, Keyspace::counters,
                              Keyspace::dlq, Keyspace::dlq_by_pos}) {
    store::Store damaged;
    int seen = 0;
    ASSERT_TRUE(store::reload(node.store, damaged,
                              [&](Keyspace keyspace) { return keyspace != lost || ++seen > 1; }));
    EXPECT_FALSE(check(damaged).empty()) << name_of(lost);
  }
}

TEST(CheckState, DetectsARedrivenMessageOrItsCursorAlone) {
  Node node;
  use(node);
  const Uuid job = testing::numbered_uuid(1000);
  const Bytes dead_letter(node.store.last_at_or_below(Keyspace::dlq, {}, "\xFF").value().key);
  node.one<RedriveOutcome>(RedriveStartCommand{"q", job, {}, 1, 1});
  node.now += testing::kSecond;
  node.one<RedriveStepOutcome>(RedriveStepCommand{"q", job, {store::kDlq.parse(dead_letter)->dlq_id}});
  EXPECT_TRUE(check(node.store).empty());
  for (const Keyspace lost : {Keyspace::redriven, Keyspace::cursors}) {
    store::Store damaged;
    ASSERT_TRUE(store::reload(node.store, damaged, [&](Keyspace keyspace) { return keyspace != lost; }));
    const auto found = check(damaged);
    ASSERT_EQ(found.size(), 1u) << name_of(lost);
    EXPECT_EQ(found[0].keyspace, lost == Keyspace::cursors ? "redriven" : "cursors");
  }
}

TEST(CheckState, DetectsARowWhoseOwnerDoesNotExist) {
  Node node;
  use(node);
  store::kRedriven.put(node.store, {Pid{99}, "g", 0}, {"id"});
  store::kRedrives.put(node.store, {store::RedriveState::completed, testing::kTenant, "gone", Uuid{}}, {});
  const auto found = check(node.store);
  ASSERT_EQ(found.size(), 2u);
  EXPECT_TRUE(found[0].what.ends_with("its queue does not exist")) << found[0].what;
  EXPECT_TRUE(found[1].what.ends_with("its partition does not exist")) << found[1].what;
}

TEST(CheckState, DetectsACachedQueueOrGroupWithoutItsRow) {
  for (const Keyspace lost : {Keyspace::queues, Keyspace::groups}) {
    Node node;
    use(node);
    node.store.erase(lost, node.store.last_at_or_below(lost, {}, "\xFF").value().key);
    EXPECT_FALSE(check(node.store).empty()) << name_of(lost);
  }
}

// Only put_partition() updates the ready sets after a change of the appends.
TEST(CheckState, DetectsAStaleReadySet) {
  Node node;
  node.configure({{"delayedProcessing", 5}});
  node.pop();
  const Pid pid = node.push("p", {"a"}).pid;
  node.store.drop_appends(pid, 1);
  node.store.add_append(pid, {0, 0, node.now - testing::kSecond, 3, xxh3_128("a").view()});
  const auto found = check(node.store);
  ASSERT_FALSE(found.empty());
  EXPECT_TRUE(found[0].what.starts_with("store index: ")) << found[0].what;
}

// The admin API reports these counters without scanning rows.
TEST(CheckState, DetectsWrongQueueCounters) {
  const Bytes queue = store::counter_id(testing::kTenant, "q");
  for (const auto& [counter, field] :
       {std::pair(store::Counter::dlq_count, &store::QueueCounters::dead_letters),
        std::pair(store::Counter::retained_bytes, &store::QueueCounters::retained_bytes),
        std::pair(store::Counter::last_push_us, &store::QueueCounters::last_push_us)}) {
    Node node;
    use(node);
    const Bytes key = store::kCounters.key(store::CounterScope::queue, queue, counter);
    store::QueueCounters counters = node.counters();
    --(counters.*field);
    node.store.put_counters(node.store.find_queue(testing::kTenant, "q")->id, counters);
    const auto found = check(node.store);
    ASSERT_EQ(found.size(), 1u);
    EXPECT_EQ(found[0].keyspace, "counters");
    EXPECT_EQ(found[0].key, key);
  }
}

TEST(CheckState, ReportsKeyspaceAndKey) {
  Node node;
  use(node);
  node.store.put(Keyspace::meta, store::kMetaNextPid, store::encode_meta_u64(2));
  const auto found = check(node.store);
  ASSERT_EQ(found.size(), 1u);
  EXPECT_EQ(found[0].keyspace, "partitions");
  EXPECT_EQ(found[0].key, store::kPartitions.key(Pid{2}));
}

}  // namespace
}  // namespace queen::machine::check_state_test
