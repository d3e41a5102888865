#include "store/schema/tables.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "store/store.h"

namespace queen::store::tables_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

TEST(Tables, KeepTheirNumbers) {
  std::string names;
  for (const std::string_view name : kKeyspaceNames) names.append(name.empty() ? "-" : name).append(" ");
  EXPECT_THAT(names,
              ::testing::StartsWith(
                  "meta queues groups partitions - - cursors - - txns - dlq dlq_by_pos kv kv_expiry timers "
                  "timers_due - - counters streams_queries streams_state flags quotas eph_config traces "
                  "trace_names trace_expiry garbage - - - redrives redriven topics sequences transactors "
                  "staged producer_expiry erasures bases base_owners "));
  EXPECT_FALSE(keyspace_named(""));
}

TEST(Tables, ChargeARowToTheTenantWhereverItIsNamed) {
  Store store;
  const auto charges = [&](const auto& table, const Bytes& key, const auto& row) {
    table.put(store, Encoded{key}, row);
    EXPECT_EQ(store.memory_of("t"), charged_bytes(key.size() + table.encode(row).size()))
        << name_of(table.keyspace);
    EXPECT_TRUE(table.erase(store, Encoded{key}));
    EXPECT_EQ(store.memory_by_tenant(), (MemoryByTenant{{std::string(kDefaultTenant), 0}}));
  };
  charges(kKv, kKv.key("t", "n", "k"), KvRow{});
  charges(kQuotas, kQuotas.key(QuotaKind::streams, "t"), QuotaRow{});
  charges(kTimersDue, kTimersDue.key(7, "t", "q", "k"), EmptyRow{});
  charges(kProducerExpiry, kProducerExpiry.key(Keyspace::transactors, 7, kTransactors.key("t", "id")),
          EmptyRow{});
  charges(kKvExpiry, kKvExpiry.key(7, 1), kKv.key("t", "n", "k"));
  charges(kTraceExpiry, kTraceExpiry.key(7, Uuid{}), kTraces.key("t", std::nullopt, "id", 0));
}

TEST(Tables, FindTheRowsOfAnOwnerThatIsNotFirstInTheKey) {
  Store store;
  for (const RedriveState state : kRedriveStates)
    for (const char* queue : {"p", "q", "qq"}) kRedrives.put(store, {state, "t", queue, Uuid{}}, {});
  const auto key = [](RedriveState state) { return kRedrives.key(state, "t", "q", Uuid{}); };
  EXPECT_THAT(
      kRedrives.keys_of_queue(store, "t", "q"),
      ElementsAre(key(RedriveState::running), key(RedriveState::completed), key(RedriveState::cancelled)));
  EXPECT_THAT(kRedrives.keys_of_queue(store, "u", "q"), IsEmpty());
}

TEST(Tables, DecodeOnlyWhatTheVisitorTakes) {
  Store store;
  kKv.put(store, {"t", "n", "a"}, KvRow{"value", 1, {}, 0, 0});
  store.put(Keyspace::kv, kKv.key("t", "n", "b"), "not a row");
  std::vector<Bytes> seen;
  EXPECT_TRUE(kKv.try_each(store, kKv.prefix("t"), {}, [&](const KvKey& key) { seen.push_back(key.key); }));
  const Status read =
      kKv.try_each(store, kKv.prefix("t"), {}, [&](const KvRow& row) { seen.push_back(row.value); });
  EXPECT_THAT(seen, ElementsAre("a", "b", "value"));
  ASSERT_FALSE(read);
  EXPECT_THAT(read.error().what, HasSubstr("keyspace kv"));
  EXPECT_EQ(kKv.try_get(store, {"t", "n", "b"}).error().code, Errc::corrupt);
}

TEST(Tables, AListThatLacksATableDoesNotHandleAll) {
  constexpr auto kOfNode = [](const AnyTable& table) { return table.owner == Owner::node; };
  EXPECT_TRUE(handles_all(TableList<kKv, kFlags>(), kOfNode));
  EXPECT_FALSE(handles_all(TableList<kKv>(), kOfNode));
}

}  // namespace
}  // namespace queen::store::tables_test
