// Tests streams query registration, cycles and state cleanup.
#include <gtest/gtest.h>

#include "machine/model/retention_policy.h"
#include "machine/model/row_lookup.h"
#include "machine/tests/harness.h"
#include "machine/verify/check_state.h"

namespace queen::machine::streams_test {
namespace {

using namespace testing;
using store::Keyspace;

constexpr const char* kGroup = "streams.q";

StreamsRegisterCommand registration(Node& node, const std::string& name, const std::string& hash = "h1") {
  StreamsRegisterCommand out;
  out.name = name;
  out.source = "q";
  out.config_hash = hash;
  out.query_id = numbered_uuid(node.next_uuid++);
  return out;
}
Uuid registered(Node& node, const std::string& name = "sales") {
  return node.one<StreamsRegisterOutcome>(registration(node, name)).query_id;
}

struct Leased {
  Pid pid;
  std::string lease;
};
// Pushes `count` messages and leases them for the group.
Leased leased(Node& node, std::size_t count = 4) {
  std::vector<std::string> ids;
  for (std::size_t i = 0; i < count; ++i) ids.push_back("m" + std::to_string(i));
  const Pid pid = node.push("p", ids).pid;
  PopCommand pop = node.pop_command();
  pop.group = kGroup;
  pop.subscription.mode = Subscription::Mode::all;
  EXPECT_EQ(node.one<PopOutcome>(pop).claims.size(), 1U);
  return {pid, node.last_lease};
}

StreamsCycleCommand cycle_of(const Uuid& query, Pid pid) {
  StreamsCycleCommand out;
  out.query_id = query;
  out.pid = pid;
  out.group = kGroup;
  out.state = {{"k", "{\"n\":1}"}};
  out.push.batches.push_back(batch_of("sink", "p", {"out-1"}));
  return out;
}
StreamsCycleCommand acking(const Uuid& query, const Leased& at) {
  StreamsCycleCommand out = cycle_of(query, at.pid);
  out.ack = StreamsCycleCommand::Ack{at.lease, true, 0};
  return out;
}

// Formats a query's state in one partition as `key=value;` pairs.
std::string state_of(const Node& node, const Uuid& query, Pid pid) {
  std::string out;
  node.store.scan(Keyspace::streams_state, store::kStreamsState.prefix(query, pid), {},
                  [&](BytesView key, BytesView value) {
                    out += store::kStreamsState.parse(key)->key + "=" +
                           store::decode_row<store::StreamsStateRow>(value)->value + ";";
                    return true;
                  });
  return out;
}
std::string findings_of(const Node& node) {
  FindingList findings;
  check_state(node.store, "store", findings);
  std::string out;
  for (const Finding& finding : findings.all) out += finding.what + "\n";
  return out;
}

TEST(StreamsRegister, FindsAQueryByItsName) {
  Node node;
  const auto first = node.one<StreamsRegisterOutcome>(registration(node, "sales"));
  EXPECT_TRUE(first.fresh && !first.reset && !first.mismatch && !first.denied);
  StreamsRegisterCommand again = registration(node, "sales");
  again.reset = true;
  again.source = "q2";
  again.sink = "out";
  node.now += kSecond;
  const auto second = node.one<StreamsRegisterOutcome>(again);
  EXPECT_EQ(second.query_id, first.query_id);
  EXPECT_TRUE(!second.fresh && !second.reset && !second.mismatch);
  const auto row = store::decode_row<store::StreamsQueryRow>(
      *node.store.get(Keyspace::streams_queries, store::kStreamsQueries.key(kTenant, first.query_id)));
  EXPECT_EQ(row->source, "q2");
  EXPECT_EQ(row->sink, "out");
  EXPECT_EQ(row->updated, row->created + kSecond);
  // An unchanged registration is not logged.
  const std::size_t entries = node.entries.size();
  node.now += kSecond;
  node.one<StreamsRegisterOutcome>(again);
  EXPECT_EQ(node.entries.size(), entries);
  EXPECT_EQ(node.store.rows(Keyspace::queues), 0U);
  EXPECT_EQ(node.store.rows(Keyspace::groups), 0U);
  // Query names are scoped to the tenant.
  EXPECT_TRUE(node.one<StreamsRegisterOutcome>(registration(node, "sales"), numbered_uuid(77).str()).fresh);
}

TEST(StreamsRegister, ChangedHashRequiresResetAndDropsState) {
  Node node;
  const Uuid query = registered(node);
  const Uuid other = registered(node, "other");
  const Leased at = leased(node);
  node.one<StreamsCycleOutcome>(acking(query, at));
  StreamsCycleCommand flush = cycle_of(other, at.pid);
  flush.push = {};
  node.one<StreamsCycleOutcome>(flush);
  const auto rejected = node.one<StreamsRegisterOutcome>(registration(node, "sales", "h2"));
  EXPECT_TRUE(rejected.mismatch && !rejected.reset);
  EXPECT_EQ(rejected.query_id, query);
  EXPECT_EQ(state_of(node, query, at.pid), "k={\"n\":1};");
  StreamsRegisterCommand reset = registration(node, "sales", "h2");
  reset.reset = true;
  const auto done = node.one<StreamsRegisterOutcome>(reset);
  EXPECT_TRUE(done.reset && !done.fresh && !done.mismatch);
  EXPECT_EQ(done.query_id, query);
  EXPECT_EQ(state_of(node, query, at.pid), "");
  EXPECT_EQ(state_of(node, other, at.pid), "k={\"n\":1};");
  EXPECT_EQ(node.cursor(at.pid, kGroup)->committed, 3);  // the cursor is kept
}

TEST(StreamsRegister, EnforcesQueryLimit) {
  Node node;
  registered(node, "a");
  StreamsRegisterCommand second = registration(node, "b");
  second.queries_max = 1;
  EXPECT_TRUE(node.one<StreamsRegisterOutcome>(second).denied);
  EXPECT_EQ(node.store.rows(Keyspace::streams_queries), 1U);
  StreamsRegisterCommand known = registration(node, "a");
  known.queries_max = 0;
  EXPECT_FALSE(node.one<StreamsRegisterOutcome>(known).denied);
}

TEST(StreamsCycle, CommitsStatePushesAndTheAckInOneEntry) {
  Node node;
  const Uuid query = registered(node);
  const Leased at = leased(node);
  StreamsCycleCommand cycle = acking(query, at);
  cycle.state = {{"a", "1"}, {"b", "2"}, {"a", std::nullopt}, {"c", "3"}, {"c", "4"}};
  const std::size_t entries = node.entries.size();
  const auto out = node.one<StreamsCycleOutcome>(cycle);
  EXPECT_EQ(node.entries.size(), entries + 1);
  EXPECT_TRUE(out.found);
  EXPECT_EQ(out.reason, "");
  EXPECT_EQ(out.queue, "q");
  EXPECT_EQ(out.state_ops, 5U);
  EXPECT_EQ(out.push.batches.at(0).items.at(0).status, PushItemOutcome::Status::queued);
  ASSERT_TRUE(out.ack.has_value());
  EXPECT_EQ(out.ack->count, 4);
  EXPECT_TRUE(out.ack->lease_released);
  EXPECT_EQ(state_of(node, query, at.pid), "b=2;c=4;");
  const auto cursor = node.cursor(at.pid, kGroup);
  EXPECT_EQ(cursor->committed, 3);
  EXPECT_FALSE(cursor->worker);
  EXPECT_EQ(cursor->total_consumed, 4U);
  EXPECT_EQ(findings_of(node), "");
}

TEST(StreamsCycle, RejectsWrongOrExpiredLease) {
  Node node;
  const Uuid query = registered(node);
  const Leased at = leased(node);
  StreamsCycleCommand foreign = acking(query, at);
  foreign.ack->lease_id = numbered_uuid(4711).str();
  const std::size_t entries = node.entries.size();
  EXPECT_EQ(node.one<StreamsCycleOutcome>(foreign).reason, "bad_lease");
  EXPECT_EQ(node.entries.size(), entries);
  EXPECT_EQ(node.one<StreamsCycleOutcome>(acking(query, at)).reason, "");
  // A retry of a committed cycle fails because its lease was released.
  StreamsCycleCommand retry = acking(query, at);
  retry.push = {};
  EXPECT_EQ(node.one<StreamsCycleOutcome>(retry).reason, "bad_lease");
  // An expired lease is rejected.
  const Leased late = leased(node, 8);
  node.now += 3'600 * kSecond;
  EXPECT_EQ(node.one<StreamsCycleOutcome>(acking(query, late)).reason, "bad_lease");
}

TEST(StreamsCycle, NackReleasesLeaseAndCommitsState) {
  Node node;
  const Uuid query = registered(node);
  const Leased at = leased(node);
  StreamsCycleCommand cycle = acking(query, at);
  cycle.ack->completed = false;
  const auto out = node.one<StreamsCycleOutcome>(cycle);
  EXPECT_EQ(out.reason, "");
  EXPECT_EQ(out.ack->count, 0);
  EXPECT_TRUE(out.ack->lease_released);
  EXPECT_EQ(node.cursor(at.pid, kGroup)->committed, -1);
  EXPECT_FALSE(node.cursor(at.pid, kGroup)->worker);
  EXPECT_EQ(state_of(node, query, at.pid), "k={\"n\":1};");
  EXPECT_EQ(findings_of(node), "");
  // The whole batch is redelivered.
  PopCommand pop = node.pop_command();
  pop.group = kGroup;
  EXPECT_EQ(node.one<PopOutcome>(pop).claims.at(0).first, 0U);
}

TEST(StreamsCycle, MovesByCountAndKeepsTheLease) {
  Node node;
  const Uuid query = registered(node);
  const Leased at = leased(node);
  StreamsCycleCommand cycle = acking(query, at);
  cycle.release_lease = false;
  for (const std::int64_t nothing : {0, -5}) {
    cycle.push = {};
    cycle.ack->count = nothing;
    EXPECT_EQ(node.one<StreamsCycleOutcome>(cycle).ack->count, 0);
    EXPECT_EQ(node.cursor(at.pid, kGroup)->committed, -1);
  }
  cycle.ack->count = 3;
  const auto out = node.one<StreamsCycleOutcome>(cycle);
  EXPECT_EQ(out.ack->count, 3);
  EXPECT_FALSE(out.ack->lease_released);
  EXPECT_EQ(node.cursor(at.pid, kGroup)->committed, 2);
  EXPECT_EQ(node.lease_of(at.pid, kGroup), at.lease);
  EXPECT_EQ(findings_of(node), "");
  // The remainder is redelivered only after the lease expires.
  PopCommand pop = node.pop_command();
  pop.group = kGroup;
  EXPECT_TRUE(node.one<PopOutcome>(pop).claims.empty());
  node.now += 3'600 * kSecond;
  pop.lease_id = numbered_uuid(node.next_uuid++);
  EXPECT_EQ(node.one<PopOutcome>(pop).claims.at(0).first, 3U);
}

// Reaching the end of the batch releases the lease.
TEST(StreamsCycle, ClampsAckCountToBatch) {
  Node node;
  const Uuid query = registered(node);
  const Leased at = leased(node);
  node.push("p", {"later"});
  StreamsCycleCommand cycle = acking(query, at);
  cycle.release_lease = false;
  cycle.ack->count = INT64_MAX;
  const auto out = node.one<StreamsCycleOutcome>(cycle);
  EXPECT_EQ(out.ack->count, 4);
  EXPECT_TRUE(out.ack->lease_released);
  EXPECT_EQ(node.cursor(at.pid, kGroup)->committed, 3);
  EXPECT_EQ(findings_of(node), "");
}

TEST(StreamsCycle, AckRequiresLeasedBatch) {
  Node node;
  const Uuid query = registered(node);
  const Pid pid = node.push("p", {"a"}).pid;
  StreamsCycleCommand cycle = cycle_of(query, pid);
  cycle.ack = StreamsCycleCommand::Ack{};
  EXPECT_EQ(node.one<StreamsCycleOutcome>(cycle).reason, "no_batch");  // no cursor
  EXPECT_EQ(state_of(node, query, pid), "");
  cycle.ack->completed = false;
  const auto skipped = node.one<StreamsCycleOutcome>(cycle);  // there is nothing to release
  EXPECT_EQ(skipped.reason, "");
  cycle.ack->completed = true;
  EXPECT_FALSE(skipped.ack.has_value());
  EXPECT_EQ(state_of(node, query, pid), "k={\"n\":1};");
  const Leased at = leased(node);
  cycle.push = {};
  EXPECT_EQ(node.one<StreamsCycleOutcome>(acking(query, at)).reason, "duplicate");
  StreamsCycleCommand done = acking(query, at);
  done.push = {};
  EXPECT_EQ(node.one<StreamsCycleOutcome>(done).reason, "");
  EXPECT_EQ(node.one<StreamsCycleOutcome>(cycle).reason, "no_batch");
  // A cycle without an ack needs no lease.
  StreamsCycleCommand flush = cycle_of(query, pid);
  flush.push = {};
  EXPECT_EQ(node.one<StreamsCycleOutcome>(flush).reason, "");
}

TEST(StreamsCycle, ADuplicateRollsEverythingBack) {
  Node node;
  const Uuid query = registered(node);
  const Leased at = leased(node);
  node.push("p", {"out-1"}, "sink");
  const std::size_t entries = node.entries.size();
  const auto out = node.one<StreamsCycleOutcome>(acking(query, at));
  EXPECT_EQ(out.reason, "duplicate");
  EXPECT_FALSE(out.ack.has_value());
  EXPECT_EQ(node.entries.size(), entries);
  EXPECT_EQ(state_of(node, query, at.pid), "");
  EXPECT_EQ(node.lease_of(at.pid, kGroup), at.lease);
}

TEST(StreamsCycle, EncryptedSinkRejectsPlaintext) {
  Node node;
  const Uuid query = registered(node);
  const Leased at = leased(node);
  node.configure({{"encryptionEnabled", 1}}, "sink");
  EXPECT_EQ(node.one<StreamsCycleOutcome>(acking(query, at)).reason, "encryption_required");
  StreamsCycleCommand encrypted = acking(query, at);
  encrypted.push.batches[0].encrypted = true;
  EXPECT_EQ(node.one<StreamsCycleOutcome>(encrypted).reason, "");
}

TEST(StreamsCycle, RejectsUnknownOrForeignIds) {
  Node node;
  const Uuid query = registered(node);
  const Leased at = leased(node);
  const std::string other = numbered_uuid(77).str();
  EXPECT_FALSE(node.one<StreamsCycleOutcome>(acking(query, at), other).found);
  EXPECT_FALSE(node.one<StreamsCycleOutcome>(acking(numbered_uuid(5000), at)).found);
  EXPECT_FALSE(node.one<StreamsCycleOutcome>(acking(query, {Pid{999}, at.lease})).found);
  EXPECT_TRUE(node.one<StreamsCycleOutcome>(acking(query, at)).found);
}

TEST(StreamsState, IsDeletedWithQueueInSteps) {
  Node node;
  const Uuid first = registered(node, "a"), second = registered(node, "b");
  const Pid pid = node.push("p", {"x"}).pid, kept = node.push("p", {"x"}, "other").pid;
  for (const Uuid& query : {first, second}) {
    StreamsCycleCommand cycle = cycle_of(query, pid);
    cycle.push = {};
    cycle.state.clear();
    for (int i = 0; i < 700; ++i) cycle.state.push_back({"k" + std::to_string(i), "1"});
    node.one<StreamsCycleOutcome>(cycle);
    cycle.pid = kept;
    cycle.state.resize(1);
    node.one<StreamsCycleOutcome>(cycle);
  }
  node.one<QueueDeleteOutcome>(QueueDeleteCommand{"q", 0});
  EXPECT_EQ(node.store.rows(Keyspace::streams_state), 1402U);
  EXPECT_EQ(findings_of(node), "");
  int steps = 0;
  while (node.store.rows(Keyspace::garbage) > 0 && steps++ < 10) node.one<GarbageOutcome>(GarbageCommand{});
  EXPECT_GT(steps, 1);  // a thousand rows at a time
  EXPECT_EQ(node.store.rows(Keyspace::streams_state), 2U);
  EXPECT_EQ(state_of(node, first, kept), "k0=1;");
  EXPECT_EQ(node.store.rows(Keyspace::streams_queries), 2U);
  EXPECT_EQ(findings_of(node), "");
}

// Open windows wait for the partition's next message.
TEST(StreamsState, PreventsIdlePartitionCleanup) {
  Node node;
  const Uuid query = registered(node);
  const Pid pid = node.push("p", {"x"}).pid;
  node.store.drop_appends(pid, 1);
  auto row = node.store.partition(pid).value();
  row.log_start = row.txns_start = row.rows_start = row.last_offset + 1;
  const auto dead = [&] { return partition_dead(node.store, pid, row, node.now + 100 * kSecond, kSecond); };
  EXPECT_TRUE(dead());
  StreamsCycleCommand cycle = cycle_of(query, pid);
  cycle.push = {};
  node.one<StreamsCycleOutcome>(cycle);
  EXPECT_FALSE(dead());
  cycle.state = {{"k", std::nullopt}};
  node.one<StreamsCycleOutcome>(cycle);
  EXPECT_TRUE(dead());
}

TEST(StreamsState, IsFoundAmongAllQueries) {
  store::Store rows;
  const auto put = [&](std::uint64_t query, std::uint64_t pid, const char* key) {
    rows.put(Keyspace::streams_state, store::kStreamsState.key(numbered_uuid(query), Pid{pid}, key),
             store::encode_row(store::StreamsStateRow{"1", 1}));
  };
  for (const std::uint64_t query : {1, 2, 255, 256, 0xFFFF})
    for (const std::uint64_t pid : {3, 7, 9}) put(query, pid, "a");
  put(2, 7, "b");
  put(300, 9, "only behind");
  put(301, 3, "only before");
  EXPECT_EQ(store::kStreamsState.keys_of_partition(rows, Pid{7}, 100).size(), 6U);
  EXPECT_EQ(store::kStreamsState.keys_of_partition(rows, Pid{7}, 2).size(), 2U);
  EXPECT_EQ(store::kStreamsState.keys_of_partition(rows, Pid{7}, 0).size(), 0U);
  EXPECT_EQ(store::kStreamsState.keys_of_partition(rows, Pid{8}, 100).size(), 0U);
  EXPECT_EQ(store::kStreamsState.keys_of_partition(rows, Pid{3}, 100).size(), 6U);
  EXPECT_EQ(store::kStreamsState.keys_of_partition(rows, Pid{9}, 100).size(), 6U);
}

TEST(StreamsState, IsCheckedAgainstQueriesAndPartitions) {
  Node node;
  const Uuid query = registered(node);
  const Pid pid = node.push("p", {"x"}).pid;
  const auto put = [&](const Uuid& of, Pid at) {
    node.store.put(Keyspace::streams_state, store::kStreamsState.key(of, at, "k"),
                   store::encode_row(store::StreamsStateRow{"1", 1}));
  };
  put(query, pid);
  EXPECT_EQ(findings_of(node), "");
  put(numbered_uuid(5000), pid);
  EXPECT_NE(findings_of(node).find("its query does not exist"), std::string::npos);
  node.store.erase(Keyspace::streams_state, store::kStreamsState.key(numbered_uuid(5000), pid, "k"));
  put(query, Pid{999});
  EXPECT_NE(findings_of(node).find("its partition does not exist"), std::string::npos);
}

}  // namespace
}  // namespace queen::machine::streams_test
