// Tests that replaying the logs from any checkpoint reproduces the store.
#include <gtest/gtest.h>

#include "crash/workload.h"
#include "support/manual_clock.h"
#include "support/store_digest.h"

namespace queen::crash {
namespace {

constexpr const char* kCheckpoint = "/data/store/checkpoint";

// Disables reclaim and sealing by age, so that no log file is removed.
NodeOptions without_reclaim(NodeOptions options) {
  options.reclamation.reclaim = false;
  options.reclamation.seal_age_us = 0;
  return options;
}

TEST(Replay, ReproducesStoreFromAnyOlderCheckpoint) {
  for (const LogConfig& log_config : log_configs()) {
    SCOPED_TRACE(log_config.name);
    const NodeOptions options = without_reclaim(log_config.options);
    disk::RamDisk disk;
    ASSERT_TRUE(disk.make_dirs("/data"));
    Workload work(disk, options, 7);
    std::vector<Bytes> checkpoints;
    work.on_checkpoint = [&] { checkpoints.push_back(disk.files().at(kCheckpoint)); };
    ASSERT_TRUE(work.start());
    work.run_every_kind();
    work.run(60);
    ASSERT_EQ(work.violation(), "");
    ASSERT_GT(checkpoints.size(), 5u);
    work.node().kill();
    for (const Bytes& old : checkpoints) {
      const auto rolled_back = disk.copy();
      ASSERT_TRUE(disk::replace_file(*rolled_back, kCheckpoint, old));
      ManualClock clock;
      MiniNode node(*rolled_back, clock, options);
      const auto opened = node.open();
      ASSERT_TRUE(opened) << opened.error().what;
      ASSERT_EQ(node.applied(), work.acknowledged());
      ASSERT_EQ(digest_of(node.store()), work.digest_at(node.applied()));
      ASSERT_EQ(difference(work.model_at(node.applied()), node), "");
    }
  }
}

TEST(Replay, MatchesLiveDigestAtEveryCheckpoint) {
  for (const LogConfig& log_config : log_configs()) {
    SCOPED_TRACE(log_config.name);
    disk::RamDisk disk;
    ASSERT_TRUE(disk.make_dirs("/data"));
    ASSERT_TRUE(disk.sync_dir("/"));
    Workload work(disk, log_config.options, 11);
    int checkpoints = 0;
    work.on_checkpoint = [&] {
      ++checkpoints;
      const auto other = disk.copy();
      other->crash();
      ManualClock clock;
      MiniNode node(*other, clock, log_config.options);
      const auto opened = node.open();
      ASSERT_TRUE(opened) << opened.error().what;
      EXPECT_EQ(digest_of(node.store()), digest_of(work.node().store()));
    };
    ASSERT_TRUE(work.start());
    work.run_every_kind();
    work.run(100);
    EXPECT_EQ(work.violation(), "");
    EXPECT_GT(checkpoints, 10);
  }
}

}  // namespace
}  // namespace queen::crash
