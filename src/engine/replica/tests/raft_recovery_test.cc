#include <gmock/gmock.h>

#include "machine/model/data_version.h"
#include "replica/raft/log/entries.h"
#include "replica/raft/recovery.h"
#include "store/schema/keys.h"
#include "store/store.h"
#include "support/manual_clock.h"
#include "support/ram_disk.h"

namespace queen::replica::raft_recovery_test {
namespace {

using ::testing::HasSubstr;

// Recovers the only member of a cluster that has no checkpoint, and whose log holds its first membership.
Result<RecoveredRaft> recover_with_data_version(std::uint32_t version) {
  disk::RamDisk disk;
  InlineRunner runner;
  const Logger log(null_log(), "test");
  EXPECT_TRUE(disk.make_dirs("/data/raft"));
  qlog::Options options;
  options.directory = "/data/qlog";
  const qlog::AppendsOf no_appends = [](BytesView) -> Result<std::vector<qlog::AppendKey>> {
    return std::vector<qlog::AppendKey>();
  };
  const auto open = [&] { return qlog::QueueLogs::open(disk, runner, options, {}, no_appends, log).value(); };

  const SavedState state{NodeId{1}, 7, {1, NodeId{1}, EntryIndex{1}}};
  const Member self{state.node, true, "", "", state.directory_id};
  const EntryPtr entry = make_membership_entry({EntryIndex{1}, 1, version, {self}}, 1, 1000);
  const qlog::EntryToWrite record = entry->to_write();
  auto logs = open();
  EXPECT_TRUE(logs->sync(logs->write_group({&record, 1}).value()));
  EXPECT_TRUE(logs->close());
  logs = open();

  const RaftSettings settings;
  store::Store store;
  ManualClock clock;
  return recover_raft({disk, "/data", settings, log}, state, store, *logs, clock);
}

TEST(RaftRecovery, AcceptsAMembershipOfTheFirstReleaseInTheLog) {
  const auto recovered = recover_with_data_version(machine::kDataVersionMin);
  ASSERT_TRUE(recovered) << recovered.error().what;
  EXPECT_EQ(recovered->log.membership.data_version, machine::kDataVersionMin);
}

TEST(RaftRecovery, RefusesAMembershipFromBeforeTheFirstReleaseInTheLog) {
  const auto recovered = recover_with_data_version(11);
  ASSERT_FALSE(recovered);
  EXPECT_EQ(recovered.error().code, Errc::invalid);
  EXPECT_THAT(recovered.error().what, HasSubstr("the cluster has data version 11"));
  EXPECT_THAT(recovered.error().what, HasSubstr(std::string(machine::kOldDataAdvice)));
}

TEST(RaftRecovery, RequiresACopyOfACutOnlyAtADataVersionThatRepairsFromIt) {
  disk::RamDisk disk;
  const RaftSettings settings;
  const RaftDirectory directory{disk, "/data", settings, Logger(null_log(), "test")};
  SavedState state{NodeId{1}, 7, {}};
  for (const std::uint32_t version : {12U, 14U}) {
    store::Store store;
    store.put(store::Keyspace::meta, store::kMetaMembership,
              encode_membership({{1}, 1, version, {{{1}, true, "", "", 7}, {{2}, true, "", "", 8}}, 9}));
    const qlog::Options options = member_log_options(directory, state, store, {});
    EXPECT_TRUE(options.may_cut_synced);
    EXPECT_EQ(options.checkpoint_term.has_value(), version == 14);
    EXPECT_EQ(options.marker, version == 14 ? 9U : 0U);
  }
}

}  // namespace
}  // namespace queen::replica::raft_recovery_test
