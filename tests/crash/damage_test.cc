// Flips one bit in each byte of a data directory in turn. The node must either fail to start or return only
// data that was written.
#include <gtest/gtest.h>

#include "crash/workload.h"
#include "support/manual_clock.h"

namespace queen::crash {
namespace {

void flip(disk::RamDisk& disk, const std::string& path, std::uint64_t at) {
  auto file = disk.open(path, disk::Open::read_write);
  ASSERT_TRUE(file);
  char byte = 0;
  ASSERT_TRUE((*file)->pread(at, {&byte, 1}));
  byte = static_cast<char>(byte ^ (1 << (at % 8)));
  ASSERT_TRUE((*file)->pwrite(at, {&byte, 1}));
  ASSERT_TRUE((*file)->sync());
}

struct Counts {
  std::uint64_t rejected = 0, served = 0;
};

void damage_every_byte(const LogConfig& log_config, bool graceful, Counts& counts) {
  disk::RamDisk disk;
  ASSERT_TRUE(disk.make_dirs("/data"));
  Workload work(disk, log_config.options, 5);
  ASSERT_TRUE(work.start());
  work.run_every_kind();
  work.run(40);
  ASSERT_EQ(work.violation(), "");
  if (graceful) {
    ASSERT_TRUE(work.node().stop());
  }
  work.node().kill();
  for (const auto& [path, bytes] : disk.files()) {
    for (std::uint64_t at = 0; at < bytes.size(); ++at) {
      const auto damaged = disk.copy();
      flip(*damaged, path, at);
      ManualClock clock;
      MiniNode node(*damaged, clock, log_config.options);
      if (const auto opened = node.open(); !opened) {
        ++counts.rejected;
        continue;
      }
      ++counts.served;
      // After a kill, damage above the last checkpoint looks like a torn write and may be truncated.
      if (graceful) {
        ASSERT_EQ(node.applied(), work.acknowledged()) << path << " byte " << at;
      }
      ASSERT_EQ(difference(work.model_at(node.applied()), node, Reads::may_fail), "")
          << path << " byte " << at;
    }
  }
}

TEST(Damage, BitFlipAfterCleanStopIsDetectedOrHarmless) {
  for (const LogConfig& log_config : log_configs()) {
    Counts counts;
    SCOPED_TRACE(log_config.name);
    damage_every_byte(log_config, true, counts);
    std::printf("%s: %llu rejected, %llu served\n", log_config.name.c_str(),
                static_cast<unsigned long long>(counts.rejected),
                static_cast<unsigned long long>(counts.served));
    EXPECT_GT(counts.rejected, 1'000u);
    EXPECT_GT(counts.served, 1'000u);
  }
}

TEST(Damage, BitFlipAfterKillIsDetectedTruncatedOrHarmless) {
  Counts counts;
  damage_every_byte(log_configs()[0], false, counts);
  EXPECT_GT(counts.rejected, 1'000u);
  EXPECT_GT(counts.served, 1'000u);
}

}  // namespace
}  // namespace queen::crash
