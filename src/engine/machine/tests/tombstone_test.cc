#include <gtest/gtest.h>

#include "machine/model/mirrors.h"
#include "machine/model/sink_keys.h"
#include "machine/tests/harness.h"

namespace queen::machine::tombstone_test {
namespace {

using namespace testing;

class Tombstones : public ::testing::Test {
 protected:
  void mirror(const std::string& queue) {
    KvOp put;
    put.kind = KvKind::put;
    put.ns = kSinkNamespace;
    put.key = mirror_prefix(queue) + "lake";
    put.value = "{}";
    node.one<KvOutcome>(KvCommand{.ops = {put}});
  }
  std::vector<KvFound> tombstones() {
    KvOp list;
    list.kind = KvKind::get_prefix;
    list.ns = kSinkNamespace;
    list.prefix = tombstone_prefix("lake");
    list.limit = 100;
    return node.one<KvOutcome>(KvCommand{.ops = {list}}).ops.at(0).rows;
  }
  store::Partition partition(Pid pid) const { return node.store.partition(pid).value(); }
  Node node;
};

TEST_F(Tombstones, AreWrittenOnlyForMirroredQueuesAndExpire) {
  mirror("q");
  for (const char* queue : {"q", "other"}) {
    node.push("p", {"a", "b"}, queue);
    node.one<QueueDeleteOutcome>(QueueDeleteCommand{queue, 0});
  }
  ASSERT_EQ(tombstones().size(), 1U);
  EXPECT_NE(tombstones()[0].value.find(R"("logStart":0,"lastOffset":1)"), std::string::npos);
  node.now += 31 * 86'400'000'000;
  EXPECT_TRUE(tombstones().empty());
}

class EarlyRemovals : public Tombstones {
 protected:
  void put(const std::string& key, const std::string& value) {
    KvOp op;
    op.kind = KvKind::put;
    op.ns = kSinkNamespace;
    op.key = key;
    op.value = value;
    node.one<KvOutcome>(KvCommand{.ops = {op}});
  }
  void purge() { node.one<PurgeOutcome>(PurgeCommand{.queue = "q", .force = true}); }
  // Empty without a row.
  std::string first_removed(const char* name) const {
    const auto row = sink_row(node.store, kTenant, early_removal_key("lake", "q", name));
    return row ? row->value : "";
  }
};

TEST_F(EarlyRemovals, KeepTheFirstOffsetThatLeftAnOlderPartitionAfterTheRegistration) {
  node.push("old", {"a", "b"});
  purge();
  mirror("q");
  for (const char* id : {"c", "d"}) {
    node.push("old", {id});
    node.push("new", {id});
    purge();
  }
  EXPECT_EQ(first_removed("old"), "2");
  EXPECT_EQ(first_removed("new"), "") << "the sink owes it from offset 0";
}

TEST_F(EarlyRemovals, LeaveOutWhatLatestSkips) {
  node.push("old", {"a"});
  mirror("q");
  purge();
  node.push("old", {"b"});
  node.now += kSecond;
  put(sink_document_key("lake", "q", "start"), R"({"tStart": )" + std::to_string(node.now) + "}");
  node.push("old", {"c"});
  purge();
  EXPECT_EQ(first_removed("old"), "2");
}

TEST_F(EarlyRemovals, EndWithTheBaseline) {
  node.push("old", {"a"});
  mirror("q");
  put(sink_document_key("lake", "q", "baseline"), R"({"old": 0})");
  purge();
  EXPECT_EQ(first_removed("old"), "");
}

TEST_F(Tombstones, AreWrittenWhenRetentionRemovesAPartition) {
  mirror("q");
  node.configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}, {"dedupWindowSeconds", 1}});
  RetentionCommand command;
  command.cleanup_us = 1;
  RetentionMove& move = command.moves.emplace_back();
  move.pid = node.push("p", {"a"}).pid;
  move.log_start = move.txns_start = move.rows_start = 1;
  move.log_timestamp = move.txns_timestamp = move.rows_timestamp = partition(move.pid).last_write_at;
  node.now += 10'000'000;
  ASSERT_EQ(node.one<RetentionOutcome>(command).moved, 1U);
  move.remove = true;
  ASSERT_EQ(node.one<RetentionOutcome>(command).removed, 1U);
  ASSERT_EQ(tombstones().size(), 1U);
  EXPECT_NE(tombstones()[0].value.find(R"("logStart":1,"lastOffset":0)"), std::string::npos);
}

TEST_F(Tombstones, APartitionCreatedAgainInTheSameEntryIsDatedAfterItsPredecessor) {
  mirror("q");
  node.now += 1000;
  PushCommand push;
  push.batches.push_back(batch_of("q", "p", {"a"}));
  const auto outcomes =
      node.run({node.command(push), node.command(QueueDeleteCommand{"q", 0}), node.command(push)});
  const auto again = partition(std::get<PushOutcome>(outcomes.at(2).body).batches.at(0).pid);
  EXPECT_EQ(again.created_at, node.now + 1);
  EXPECT_EQ(again.last_write_at, node.now + 1);
}

TEST_F(Tombstones, APartitionThatAPositionCreatesAgainIsDatedAfterItsPredecessor) {
  mirror("q");
  node.now += 1000;
  PushCommand push;
  push.batches.push_back(batch_of("q", "0", {"a"}));
  TransactionCommand recreate;
  recreate.push.batches.push_back(batch_of("q", "1", {"b"}));  // a position needs its queue
  recreate.positions.push_back(kafka_position("q", 0, "g", 0, ""));
  const auto outcomes =
      node.run({node.command(push), node.command(QueueDeleteCommand{"q", 0}), node.command(recreate)});
  const Pid other = std::get<TransactionOutcome>(outcomes.at(2).body).push.batches.at(0).pid;
  const Pid again = node.store.find_partition(partition(other).queue, "0").value();
  EXPECT_EQ(partition(again).created_at, node.now + 1);
}

}  // namespace
}  // namespace queen::machine::tombstone_test
