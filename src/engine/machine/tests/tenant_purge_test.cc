// Tests that a purge removes every row of one tenant, and no other row, in bounded steps.
#include <gmock/gmock.h>

#include <map>
#include <set>

#include "machine/model/sink_keys.h"
#include "machine/model/tenant_rows.h"
#include "machine/tests/harness.h"
#include "machine/verify/check_state.h"

namespace queen::machine::tenant_purge_test {
namespace {

using namespace testing;
using store::Keyspace;
using ::testing::IsEmpty;

const std::string kPurged = "00000000-0000-0000-0000-0000000000b0";
// They sort on both sides of kPurged.
const std::vector<std::string> kNeighbours = {kTenant, "00000000-0000-0000-0000-0000000000b1"};

// The keyspaces in which no command of a tenant writes a row. For any other, populate() must write one.
const std::set<Keyspace> kNotOfTenants = {Keyspace::meta, Keyspace::flags};

using Rows = std::map<Bytes, Bytes>;
std::map<Keyspace, Rows> rows_by_keyspace(const store::Store& all) {
  std::map<Keyspace, Rows> out;
  for (const Keyspace keyspace : store::kKeyspaces) {
    if (keyspace == Keyspace::meta) continue;
    Rows& rows = out[keyspace];
    all.scan_stored(keyspace, [&](BytesView key, BytesView value) {
      // These counters belong to no tenant.
      if (key != store::kFlags.key("last_producer_id") && key != store::kFlags.key("erased_through"))
        rows.emplace(key, value);
      return true;
    });
  }
  return out;
}

class TenantPurgeTest : public ::testing::Test {
 protected:
  Uuid uuid() { return numbered_uuid(node_.next_uuid++); }

  Pid push(const std::string& tenant, const std::string& queue, std::size_t partitions = 1) {
    PushCommand push;
    for (std::size_t i = 0; i < partitions; ++i)
      push.batches.push_back(batch_of(queue, "p" + std::to_string(i), {"a", "b", "c"}));
    return node_.one<PushOutcome>(std::move(push), tenant).batches.at(0).pid;
  }

  // Leaves a dead letter, a running redrive and a lease on a redriven message.
  void consume(const std::string& tenant, Pid pid) {
    node_.one<PopOutcome>(node_.pop_command(2), tenant);
    AckCommand ack;
    for (const char* id : {"a", "b"})
      ack.items.push_back(node_.ack_item(pid, id, AckStatus::dlq, node_.last_lease));
    node_.one<AckOutcome>(ack, tenant);
    const Uuid redrive = uuid();
    node_.one<RedriveOutcome>(RedriveStartCommand{"q", redrive, {}, 1, 2, 0}, tenant);
    node_.now += kSecond;
    node_.one<RedriveStepOutcome>(RedriveStepCommand{"q", redrive, {ack.items[0].dlq_id}, 1, 0}, tenant);
    node_.one<PopOutcome>(node_.pop_command(1), tenant);
  }

  void put(const std::string& tenant, std::string_view ns, std::string key, std::optional<std::int64_t> ttl) {
    KvOp op;
    op.kind = KvKind::put;
    op.ns = ns;
    op.key = std::move(key);
    op.value = "1";
    op.ttl_seconds = ttl;
    node_.one<KvOutcome>(KvCommand{{op}}, tenant);
  }

  void trace(const std::string& tenant, std::optional<Pid> pid) {
    TraceCommand trace{pid, "a", {}};
    trace.row.id = uuid();
    trace.row.event_type = "event";
    trace.row.data = "{}";
    trace.row.names = {"n", "m"};
    node_.one<TraceOutcome>(std::move(trace), tenant);
  }

  void stream(const std::string& tenant, Pid pid) {
    StreamsCycleCommand cycle;
    cycle.query_id = uuid();
    cycle.pid = pid;
    cycle.state = {{"k", "1"}};
    node_.one<StreamsRegisterOutcome>(StreamsRegisterCommand{"s", "q", {}, "h", false, cycle.query_id, {}},
                                      tenant);
    node_.one<StreamsCycleOutcome>(std::move(cycle), tenant);
  }

  // Leaves an open Kafka transaction.
  void stage(const std::string& tenant) {
    using Step = ProducerCommand::Step;
    const auto producer =
        node_.one<ProducerOutcome>(ProducerCommand{Step::init, "t", {}, 60'000}, tenant).producer;
    node_.one<ProducerOutcome>(ProducerCommand{Step::begin, "t", producer}, tenant);
    node_.one<KafkaOutcome>(TopicCommand{"q", TopicCommand::Mode::create, 1, {{"queen.partitioning", "key"}}},
                            tenant);
    ProduceBatch batch{"q", node_.store.find_queue(tenant, "q")->row->uuid, true, 0, producer, 0, true};
    batch.push.batches.push_back(batch_of("q", "key", {"a"}));
    node_.one<ProduceOutcome>(ProduceCommand{"t", {batch}}, tenant);
  }

  void populate(const std::string& tenant) {
    const Pid pid = push(tenant, "q");
    ConfigureCommand paced;
    paced.queue = "q";
    paced.integers = {{"rateLimit.messages", 10}, {"rateLimit.seconds", 1000}, {"rateLimit.burst", 10}};
    node_.one<ConfigureOutcome>(paced, tenant);
    consume(tenant, pid);
    put(tenant, "n", "expires", 3600);
    put(tenant, kSinkNamespace, std::string(kMirrorAllPrefix) + "default", std::nullopt);
    TimerOp timer;
    timer.queue = "later";
    timer.key = timer.transaction_id = timer.partition = "t";
    timer.delay_us = 3600 * kSecond;
    node_.one<TimersOutcome>(TimersCommand{{timer}}, tenant);
    trace(tenant, pid);
    trace(tenant, std::nullopt);
    const PushCommand numbered{{batch_of("numbered", "0", {"a"})}};
    const Pid cleaned = node_.one<PushOutcome>(numbered, tenant).batches.at(0).pid;
    node_.one<CleanOutcome>(CleanCommand{cleaned, CleanCommand::Step::begin, 0, std::nullopt});
    stage(tenant);
    stream(tenant, pid);
    node_.one<EraseOutcome>(EraseCommand{"q", "erased"}, tenant);
    node_.one<EphemeralConfigureOutcome>(EphemeralConfigureCommand{"inbox", {}}, tenant);
    for (const store::QuotaKind kind :
         {store::QuotaKind::kv, store::QuotaKind::ephemeral, store::QuotaKind::streams})
      node_.one<Nothing>(QuotaCommand{kind, tenant, store::QuotaRow{}});
  }

  // Checks the store after every step, since a node may stop at any of them.
  TenantPurgeOutcome purge(const TenantPurgeCommand& command = {}) {
    TenantPurgeOutcome total;
    for (int steps = 0; !total.done && steps < 100; ++steps) {
      const auto step = node_.one<TenantPurgeOutcome>(command, kPurged);
      total = {total.found || step.found, step.done, total.partitions + step.partitions};
      EXPECT_LE(node_.entries.back().effects.size(), kDeleteChunkRowsMax);
      FindingList findings;
      check_state(node_.store, "store", findings);
      for (const auto& finding : findings.all) ADD_FAILURE() << finding.what;
    }
    EXPECT_TRUE(total.done);
    return total;
  }

  Node node_;
};

TEST_F(TenantPurgeTest, RestoresEveryKeyspaceToItsStateBeforeTheTenantExisted) {
  for (const std::string& neighbour : kNeighbours) populate(neighbour);
  const auto before = rows_by_keyspace(node_.store);
  populate(kPurged);
  put(kPurged, kSinkNamespace, hold_key("default"), std::nullopt);
  push(kPurged, "deleted");
  node_.one<QueueDeleteOutcome>(QueueDeleteCommand{"deleted", 0}, kPurged);
  for (const auto& [keyspace, rows] : rows_by_keyspace(node_.store))
    EXPECT_EQ(rows == before.at(keyspace), kNotOfTenants.contains(keyspace)) << store::name_of(keyspace);

  const TenantPurgeOutcome outcome = purge();

  EXPECT_TRUE(outcome.found);
  EXPECT_EQ(outcome.partitions, 2U);
  for (const auto& [keyspace, rows] : rows_by_keyspace(node_.store))
    EXPECT_EQ(rows, before.at(keyspace)) << store::name_of(keyspace);
  EXPECT_FALSE(purge().found);
}

TEST_F(TenantPurgeTest, TakesSeveralStepsForMoreRowsThanFitInOne) {
  constexpr std::size_t kRows = kDeleteChunkRowsMax + 1;
  push(kPurged, "q", kRows);
  for (std::size_t i = 0; i < kRows; ++i) {
    put(kPurged, "n", std::to_string(i), std::nullopt);
    trace(kPurged, std::nullopt);
  }
  EXPECT_EQ(purge().partitions, kRows);
  for (const auto& [keyspace, rows] : rows_by_keyspace(node_.store))
    EXPECT_THAT(rows, IsEmpty()) << store::name_of(keyspace);
}

TEST_F(TenantPurgeTest, KeepsOnlyTheRulesIfAskedTo) {
  const TenantPurgeCommand keeping{.keeps_rules = true};
  put(kPurged, "_access", "eve", std::nullopt);
  const auto only_rules = rows_by_keyspace(node_.store);
  for (std::size_t i = 0; i <= kDeleteChunkRowsMax; ++i)
    for (const char* ns : {"_acces", "_access_"}) put(kPurged, ns, std::to_string(i), std::nullopt);

  EXPECT_TRUE(purge(keeping).found);
  EXPECT_EQ(rows_by_keyspace(node_.store), only_rules);
  EXPECT_FALSE(purge(keeping).found);
  EXPECT_TRUE(purge().found);
}

TEST_F(TenantPurgeTest, DryRunReportsAndWritesNothing) {
  const auto dry_run = [this] { return node_.one<TenantPurgeOutcome>(TenantPurgeCommand{true}, kPurged); };
  populate(kTenant);
  EXPECT_FALSE(dry_run().found);
  trace(kPurged, std::nullopt);
  const std::size_t entries = node_.entries.size();
  EXPECT_TRUE(dry_run().found);
  EXPECT_FALSE(dry_run().done);
  EXPECT_EQ(node_.entries.size(), entries);
}

}  // namespace
}  // namespace queen::machine::tenant_purge_test
