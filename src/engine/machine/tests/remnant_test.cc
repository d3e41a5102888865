#include <gtest/gtest.h>

#include "machine/model/mirrors.h"
#include "machine/model/sink_keys.h"
#include "machine/model/tenant_rows.h"
#include "machine/tests/harness.h"

namespace queen::machine::remnant_test {
namespace {

using namespace testing;

class Remnants : public ::testing::Test {
 protected:
  Remnants() {
    put(std::string(kMirrorAllPrefix) + "lake", "{}");
    put(hold_key("lake"), "{}");
  }

  void put(const std::string& key, const std::string& value) {
    KvOp op;
    op.kind = KvKind::put;
    op.ns = kSinkNamespace;
    op.key = key;
    op.value = value;
    node.one<KvOutcome>(KvCommand{.ops = {op}});
  }
  void commit_before(std::int64_t end_us) {
    put(sink_document_key("lake", "q", "committed"), fmt::format(R"({{"tEnd":"{}"}})", iso_micros(end_us)));
  }
  void delete_queue() { node.one<QueueDeleteOutcome>(QueueDeleteCommand{"q", 0}); }
  std::uint64_t release(bool force = false) {
    return node.one<RemnantReleaseOutcome>(RemnantReleaseCommand{.queue = "q", .force = force}).given_up;
  }

  // Pushes a message, and has maxWaitTimeSeconds remove it. Returns its timestamp.
  std::int64_t push_and_expire(const std::string& id) {
    RetentionCommand command;
    RetentionMove& move = command.moves.emplace_back();
    move.pid = pid = node.push("p", {id}).pid;
    const store::Partition partition = node.store.partition(pid).value();
    move.log_start_from = partition.log_start;
    move.log_start = partition.last_offset + 1;
    move.log_timestamp = partition.last_write_at;
    move.retained_bytes = static_cast<std::uint64_t>(partition.retained_bytes);
    node.now += 2 * kSecond;
    EXPECT_EQ(node.one<RetentionOutcome>(command).moved, 1U);
    return move.log_timestamp;
  }

  store::RemnantRow remnant() const { return store::kRemnants.get(node.store, {kTenant, "q", pid}).value(); }
  std::int64_t waiting() const {
    return store::kRemnantTotals.get(node.store, {kTenant, "q"}).value_or(store::RemnantTotals()).messages;
  }
  std::size_t tombstones() const {
    const Bytes prefix = store::kKv.prefix(kTenant, kSinkNamespace) + tombstone_prefix("lake");
    return store::kKv.count(node.store, prefix);
  }

  Node node;
  Pid pid;
};

TEST_F(Remnants, PutOffTheTombstoneUntilTheSinkHasCommittedThem) {
  pid = node.push("p", {"a", "b"}).pid;
  const std::int64_t pushed_at = node.store.partition(pid)->last_write_at;
  delete_queue();
  commit_before(pushed_at);
  release();
  EXPECT_EQ(waiting(), 2);
  EXPECT_EQ(tombstones(), 0U);

  commit_before(pushed_at + 1);
  EXPECT_EQ(release(), 0U);
  EXPECT_EQ(waiting(), 0);
  EXPECT_EQ(tombstones(), 1U);
}

TEST_F(Remnants, AreNotMadeOfWhatTheSinkHas) {
  node.push("p", {"a"});
  commit_before(node.now + kSecond);
  delete_queue();
  EXPECT_EQ(waiting(), 0);
  EXPECT_EQ(tombstones(), 1U);
}

TEST_F(Remnants, BeginWhereTheLakeEnds) {
  node.push("p", {"a", "b"});
  node.now += kSecond;
  commit_before(node.now);
  pid = node.push("p", {"c"}).pid;
  delete_queue();
  EXPECT_EQ(remnant().first(), 2);
  EXPECT_EQ(waiting(), 1);
}

TEST_F(Remnants, EndWithAForcedPurge) {
  node.configure({{"maxWaitTimeSeconds", 1}});
  push_and_expire("a");
  node.one<PurgeOutcome>(PurgeCommand{.queue = "q"});
  EXPECT_EQ(waiting(), 1);
  node.one<PurgeOutcome>(PurgeCommand{.queue = "q", .force = true});
  EXPECT_EQ(waiting(), 0);
}

TEST_F(Remnants, AreNotMadeWhileANodeOfTheLastReleaseMayRun) {
  node.store.put(store::Keyspace::meta, store::kMetaClusterVersion, store::encode_meta_u64(kDataVersion - 1));
  node.push("p", {"a"});
  delete_queue();
  EXPECT_EQ(waiting(), 0);
  EXPECT_EQ(tombstones(), 1U);
}

TEST_F(Remnants, WaitFromTheDeletionOn) {
  node.configure({{"retentionSinkHoldMaxSeconds", 60}});
  node.push("p", {"a"});
  node.now += 100 * kSecond;
  delete_queue();
  node.now += 59 * kSecond;
  EXPECT_EQ(release(), 0U);
  node.now += 2 * kSecond;
  EXPECT_EQ(release(), 1U);
  EXPECT_EQ(tombstones(), 1U);
}

TEST_F(Remnants, OfASteadyFlowStayFewAndAreReleasedOldestFirst) {
  node.configure({{"maxWaitTimeSeconds", 1}});
  const std::int64_t first_at = push_and_expire("first");
  for (int i = 0; i < 50; ++i) push_and_expire(std::to_string(i));
  EXPECT_EQ(remnant().ranges.size(), 2U);
  EXPECT_EQ(waiting(), 51);

  commit_before(first_at + 1);
  release();
  EXPECT_EQ(remnant().first(), 1);
  EXPECT_EQ(release(true), 50U);
  EXPECT_EQ(tombstones(), 0U) << "the partition exists";
}

TEST_F(Remnants, OutliveAnEmptyPartitionThatIsDeleted) {
  node.configure({{"maxWaitTimeSeconds", 1}});
  push_and_expire("a");
  node.one<PurgeOutcome>(PurgeCommand{.queue = "q", .partition = "p"});
  EXPECT_TRUE(remnant().deleted());
  EXPECT_EQ(tombstones(), 0U);
}

TEST_F(Remnants, GoWithTheirTenant) {
  node.push("p", {"a"});
  delete_queue();
  ASSERT_EQ(waiting(), 1);
  while (!node.one<TenantPurgeOutcome>(TenantPurgeCommand{}).done) {
  }
  EXPECT_FALSE(tenant_has_rows(node.store, kTenant));
  for (const auto table :
       {store::Keyspace::remnant_pids, store::Keyspace::remnant_names, store::Keyspace::remnant_totals})
    EXPECT_EQ(node.store.rows(table), 0U) << name_of(table);
}

}  // namespace
}  // namespace queen::machine::remnant_test
