#include "replica/raft/state_files.h"
#include "replica/tests/snapshot_fixture.h"

namespace queen::replica::snapshot_testing {
namespace {

constexpr EntryIndex kOldPurged{3};

Files old_data() {
  return {{"store/data.mdb", "old rows"},
          {"qlog/LANES", "1\n"},
          {"qlog/q1/r00000001.qlog", "old records"},
          {"qlog/q9/r00000001.qlog", "a log that the snapshot does not have"}};
}

Files new_data() {
  return {{"store/data.mdb", random_bytes(3000, 1)},
          {"qlog/LANES", "2\n"},
          {"qlog/q1/r00000001.qlog", random_bytes(2000, 2)},
          {"qlog/q2/r00000004.qlog", random_bytes(700, 3)}};
}

enum class NodeData : std::uint8_t { old, replaced, mixed };

// Runs the installation of a boot, loses power, and classifies what remains.
NodeData data_after_boot(disk::RamDisk& disk) {
  const Status installed = install_snapshot(disk, "/data", Logger(null_log(), "test"));
  EXPECT_TRUE(installed) << installed.error().what;
  EXPECT_TRUE(files_in(disk, {"snapshots/"}).empty());
  disk.crash();
  EXPECT_FALSE(disk.exists(pending_snapshot_path("/data")).value()) << "it would be installed twice";
  const Files files = files_in(disk, {"store/", "qlog/"});
  const EntryIndex purged = load_purged(disk, "/data").value();
  if (files == old_data() && purged == kOldPurged) return NodeData::old;
  return files == new_data() && purged == kSnapshotIndex ? NodeData::replaced : NodeData::mixed;
}

// Boots copies of `disk` after a kill, a power loss that loses everything unsynced, and some that lose a
// random part.
std::set<NodeData> data_after_crashes(const disk::RamDisk& disk, Random& random) {
  std::set<NodeData> found;
  for (int kind = 0; kind < 6; ++kind) {
    const auto copy = disk.copy();
    if (kind == 1) copy->crash();
    if (kind > 1) copy->crash_any(random);
    found.insert(data_after_boot(*copy));
  }
  return found;
}

class SnapshotInstall : public ::testing::Test, protected SnapshotPair {
 protected:
  SnapshotInstall() : SnapshotPair(new_data()) {
    EXPECT_TRUE(receiver.disk.make_dirs("/data/raft"));
    EXPECT_TRUE(save_purged(receiver.disk, "/data", kOldPurged));
    EXPECT_TRUE(write_files(receiver.disk, "/data", old_data()));
  }

  // Returns what crashes lead to before each change that `step` makes to `disk`.
  std::set<NodeData> crash_during(disk::RamDisk& disk, const std::function<void()>& step) {
    std::set<NodeData> found;
    disk.before_change([&] { found.merge(data_after_crashes(disk, random)); });
    step();
    disk.before_change(nullptr);
    return found;
  }
  void fetch_and_activate() {
    ASSERT_TRUE(fetch(prepare().value()));
    ASSERT_TRUE(receiver.snapshots->activate());
  }
  void expect_install_refused() {
    const Status status = install();
    ASSERT_FALSE(status);
    EXPECT_EQ(status.error().code, Errc::corrupt);
    EXPECT_EQ(files_in(receiver.disk, {"store/", "qlog/"}), old_data());
  }
};

TEST_F(SnapshotInstall, CrashBeforeActivationKeepsTheOldData) {
  EXPECT_EQ(crash_during(receiver.disk, [&] { EXPECT_TRUE(fetch(prepare().value())); }),
            std::set{NodeData::old});
  EXPECT_EQ(data_after_crashes(receiver.disk, random), std::set{NodeData::old});
}

TEST_F(SnapshotInstall, CrashDuringActivationLeadsToTheOldOrTheNewData) {
  ASSERT_TRUE(fetch(prepare().value()));
  EXPECT_EQ(crash_during(receiver.disk, [&] { EXPECT_TRUE(receiver.snapshots->activate()); }),
            (std::set{NodeData::old, NodeData::replaced}));
}

TEST_F(SnapshotInstall, CrashAfterActivationLeadsToTheNewData) {
  fetch_and_activate();
  EXPECT_EQ(crash_during(receiver.disk, [&] { EXPECT_TRUE(install()); }), std::set{NodeData::replaced});
  EXPECT_EQ(data_after_crashes(receiver.disk, random), std::set{NodeData::replaced});
}

// The first process dies with snapshot.pending visible but not durable.
TEST_F(SnapshotInstall, PowerLossAfterAnUnsyncedActivationLeadsToNoMixture) {
  ASSERT_TRUE(fetch(prepare().value()));
  receiver.disk.fail(disk::RamOp::sync_dir, 1, Errc::unavailable);
  ASSERT_FALSE(receiver.snapshots->activate());
  EXPECT_FALSE(crash_during(receiver.disk, [&] { EXPECT_TRUE(install()); }).contains(NodeData::mixed));
}

TEST_F(SnapshotInstall, PowerLossAfterAnInterruptedInstallationLeadsToTheNewData) {
  fetch_and_activate();
  for (std::uint64_t changes = 0;; ++changes) {
    const auto disk = receiver.disk.copy();
    const auto boot = [&] { return install_snapshot(*disk, "/data", Logger(null_log(), "test")); };
    disk->power_off_after(changes);
    ignore(boot(), "it fails unless the installation needs fewer changes");
    if (!disk->power_is_off()) break;
    disk->end_process();
    ASSERT_EQ(crash_during(*disk, [&] { EXPECT_TRUE(boot()); }), std::set{NodeData::replaced}) << changes;
  }
}

TEST_F(SnapshotInstall, RefusesADamagedPendingFile) {
  fetch_and_activate();
  const auto file = receiver.disk.open(pending_snapshot_path("/data"), disk::Open::read_write);
  ASSERT_TRUE(file.value()->pwrite(17, "x"));
  expect_install_refused();
}

TEST_F(SnapshotInstall, RefusesASnapshotThatLostAFile) {
  fetch_and_activate();
  ASSERT_TRUE(receiver.disk.remove_file("/data/" + files_in(receiver.disk, {"snapshots/"}).begin()->first));
  expect_install_refused();
}

}  // namespace
}  // namespace queen::replica::snapshot_testing
