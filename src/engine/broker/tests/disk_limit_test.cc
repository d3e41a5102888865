// Tests the disk limit and the reserve.
#include "broker/sequencer/disk_limit.h"

#include <gtest/gtest.h>

#include "support/ram_disk.h"

namespace queen::broker::disk_limit_test {
namespace {

constexpr std::uint64_t kMiB = 1ULL << 20;

// A RAM disk that reports the volume usage set by the test.
class SizedDisk final : public disk::Disk {
 public:
  using File = disk::File;
  Result<std::unique_ptr<File>> open(const std::string& path, disk::Open mode) override {
    return ram.open(path, mode);
  }
  Result<bool> exists(const std::string& path) override { return ram.exists(path); }
  Result<std::vector<disk::DirEntry>> list(const std::string& path) override { return ram.list(path); }
  Status make_dirs(const std::string& path) override { return ram.make_dirs(path); }
  Status rename(const std::string& from, const std::string& to) override { return ram.rename(from, to); }
  Status remove_file(const std::string& path) override { return ram.remove_file(path); }
  Status remove_dir(const std::string& path) override { return ram.remove_dir(path); }
  Status sync_dir(const std::string& path) override { return ram.sync_dir(path); }
  Result<disk::VolumeUse> volume(const std::string&) override { return usage; }
  Result<std::unique_ptr<disk::FileLock>> lock(const std::string& path) override { return ram.lock(path); }

  disk::RamDisk ram;
  disk::VolumeUse usage{1000 * kMiB, 900 * kMiB};
};

struct Fixture {
  Fixture() { ignore(disk.make_dirs("data"), "new"); }
  bool reserve_exists() { return *disk.exists("data/reserve.bin"); }
  void use_pct(std::uint64_t used) { disk.usage.free_bytes = (100 - used) * 10 * kMiB; }
  SizedDisk disk;
};

TEST(DiskLimit, ClosesAtTheHighMarkAndOpensBelowTheLowOne) {
  Fixture fixture;
  DiskLimit disk_limit(fixture.disk, "data", {85, 80, 0}, Logger(null_log(), "rsm"));
  for (const auto& [used, closed] : std::vector<std::pair<std::uint64_t, bool>>{
           {84, false}, {85, true}, {81, true}, {80, true}, {79, false}, {84, false}}) {
    fixture.use_pct(used);
    disk_limit.check();
    EXPECT_EQ(disk_limit.reached(), closed) << used;
  }
}

TEST(DiskLimit, CreatesReserveWhenTwiceItsSizeIsFree) {
  Fixture fixture;
  DiskLimit disk_limit(fixture.disk, "data", {85, 80, 4 * kMiB}, Logger(null_log(), "rsm"));
  fixture.disk.usage.free_bytes = 7 * kMiB;
  disk_limit.check();
  EXPECT_FALSE(fixture.reserve_exists());
  fixture.disk.usage.free_bytes = 8 * kMiB;
  disk_limit.check();
  EXPECT_TRUE(fixture.reserve_exists());
  const auto file = fixture.disk.open("data/reserve.bin", disk::Open::read);
  EXPECT_EQ(*(*file)->size(), 4 * kMiB);
}

TEST(DiskLimit, FullVolumeReleasesReserveAndCloses) {
  Fixture fixture;
  DiskLimit disk_limit(fixture.disk, "data", {100, 80, 4 * kMiB}, Logger(null_log(), "rsm"));
  disk_limit.check();
  ASSERT_TRUE(fixture.reserve_exists());
  EXPECT_FALSE(disk_limit.reached());
  EXPECT_TRUE(disk_limit.volume_full());
  EXPECT_TRUE(disk_limit.reached());
  EXPECT_FALSE(fixture.reserve_exists());
  fixture.disk.usage.free_bytes = 0;
  EXPECT_FALSE(disk_limit.volume_full()) << "the reserve was already released";
}

TEST(DiskLimit, TheSpaceOfTheReserveIsNotFreeForGrowth) {
  Fixture fixture;
  DiskLimit disk_limit(fixture.disk, "data", {100, 80, 64 * kMiB}, Logger(null_log(), "rsm"));
  fixture.disk.usage.free_bytes = 60 * kMiB;
  disk_limit.check();
  EXPECT_TRUE(disk_limit.reached());
  fixture.disk.usage.free_bytes = 500 * kMiB;
  disk_limit.check();
  EXPECT_FALSE(disk_limit.reached());
  EXPECT_TRUE(fixture.reserve_exists());
}

TEST(DiskLimit, LendsTheReserveOnlyToACopyThatThenFits) {
  Fixture fixture;
  DiskLimit disk_limit(fixture.disk, "data", {85, 80, 4 * kMiB}, Logger(null_log(), "rsm"));
  disk_limit.check();
  fixture.disk.usage.free_bytes = 10 * kMiB;
  disk_limit.check();

  EXPECT_TRUE(disk_limit.make_room(9 * kMiB));
  EXPECT_FALSE(disk_limit.make_room(14 * kMiB));
  EXPECT_TRUE(fixture.reserve_exists());

  EXPECT_TRUE(disk_limit.make_room(13 * kMiB));
  disk_limit.check();
  EXPECT_FALSE(fixture.reserve_exists()) << "the copy still needs its space";

  fixture.use_pct(50);
  disk_limit.check();
  EXPECT_TRUE(fixture.reserve_exists());
}

TEST(DiskLimit, AVolumeTooSmallForAReserveHasNone) {
  Fixture fixture;
  fixture.disk.usage = {24 * kMiB, 20 * kMiB};
  DiskLimit disk_limit(fixture.disk, "data", {85, 80, 64 * kMiB}, Logger(null_log(), "rsm"));
  disk_limit.check();
  EXPECT_FALSE(fixture.reserve_exists());
  EXPECT_FALSE(disk_limit.reached());
}

TEST(DiskLimit, RecreatesIncompleteReserve) {
  Fixture fixture;
  {
    const auto file = fixture.disk.open("data/reserve.bin", disk::Open::create);
    ASSERT_TRUE((*file)->truncate(kMiB));
  }
  DiskLimit disk_limit(fixture.disk, "data", {85, 80, 4 * kMiB}, Logger(null_log(), "rsm"));
  EXPECT_FALSE(disk_limit.reached());
  disk_limit.check();
  const auto file = fixture.disk.open("data/reserve.bin", disk::Open::read);
  EXPECT_EQ(*(*file)->size(), 4 * kMiB);
}

TEST(DiskLimit, ErrorIncludesUsageHint) {
  Fixture fixture;
  DiskLimit disk_limit(fixture.disk, "data", {.high_pct = 90, .low_pct = 80, .reserve_bytes = kMiB},
                       Logger(null_log(), "rsm"));
  EXPECT_EQ(disk_limit.error_text("the volume is full"), "the volume is full");
  disk_limit.set_usage_hint("the hold keeps it");
  EXPECT_EQ(disk_limit.error_text("the volume is full"), "the volume is full; the hold keeps it");
  disk_limit.set_usage_hint("");
  EXPECT_EQ(disk_limit.error_text("the volume is full"), "the volume is full");
}

}  // namespace
}  // namespace queen::broker::disk_limit_test
