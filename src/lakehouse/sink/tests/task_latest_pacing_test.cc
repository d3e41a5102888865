// Rule 7 of docs/internals/latest.md, with a large and a small table whose rows change all over.
#include <gtest/gtest.h>

#include "latest_format/documents.h"
#include "sink/tests/support/manager_fixture.h"
#include "sink/tests/support/table_fixture.h"

namespace queen::sink::test::latest_pacing_test {
namespace {

constexpr std::int64_t kWindowUs = 60 * kSecond, kGraceUs = 20 * kWindowUs;
constexpr int kWindows = 70;
constexpr std::uint64_t kMiB = 1 << 20;

struct WatchedTable {
  std::string queue;
  std::uint64_t keys = 0;

  std::int64_t through = 0;  // of its last snapshot
  int refreshes = 0;
  std::int64_t lag_us_max = 0;
  std::uint64_t bytes_max = 0, replaced_bytes_max = 0;
};

class LatestPacing : public ::testing::Test, public TestEnv {
 protected:
  void run(std::uint64_t replaced_bytes_allowed, std::optional<std::uint64_t> volume_bytes) {
    UnitSettings unit = table_unit();
    unit.queues = {large.queue, small.queue};
    unit.maintenance = true;
    unit.max_window_us = kWindowUs / 2;
    NodeSettings settings = quick_node();
    settings.discovery_interval_us = 5 * kSecond;
    settings.lease_ttl_us = 60 * kSecond;
    settings.delete_grace_us = kGraceUs;
    settings.replaced_bytes_allowed = replaced_bytes_allowed;
    settings.bounds.latest_file_rows.shrink_to(200);

    for (const WatchedTable* table : {&large, &small}) create(*table);
    const ManagerNode node(*this, unit, "node-1@a", settings, {.volume_bytes = volume_bytes});
    run_for(kWindowUs);

    for (int window = 0; window < kWindows; ++window) {
      for (const WatchedTable* table : {&large, &small})
        for (int change = 0; change < 20; ++change) push(*table, random_.next() % table->keys);
      run_for(kWindowUs);

      const std::map<std::string, Bytes> objects = store.objects();
      replaced_bytes_max = std::max(replaced_bytes_max, watch(large, objects) + watch(small, objects));
    }
  }

  void expect_no_table_waits_too_long() const {
    EXPECT_EQ(small.refreshes, kWindows);
    EXPECT_LE(small.lag_us_max, kWindowUs);
    EXPECT_LE(large.lag_us_max, kGraceUs + 2 * kWindowUs);
  }

  WatchedTable large{.queue = "large", .keys = 1'000}, small{.queue = "small", .keys = 2};
  std::uint64_t replaced_bytes_max = 0;  // of both

 private:
  void create(const WatchedTable& table) {
    const latest::Request request{.queue = table.queue,
                                  .key = latest::KeyKind::pointers,
                                  .pointers = {"/id"},
                                  .requested_at = clock.wall_us()};
    broker.force_put(latest::request_key(table.queue), encode(request));
    for (std::uint64_t key = 0; key < table.keys; ++key) push(table, key);
  }

  // A row takes about 1 KB, however it is compressed.
  void push(const WatchedTable& table, std::uint64_t key) {
    std::string text;
    for (int part = 0; part < 128; ++part) text += fmt::format("{:016x}", random_.next());
    broker.push(table.queue, "p0", fmt::format(R"({{"id":{},"text":"{}"}})", key, text));
  }

  // Returns the size of the objects in the table's folder that it does not consist of.
  std::uint64_t watch(WatchedTable& table, const std::map<std::string, Bytes>& objects) {
    const KvRow row = broker.live(latest::pointer_key("default", table.queue)).value();
    const latest::Pointer pointer = latest::parse_pointer(row.value).value();
    EXPECT_EQ(pointer.rows, table.keys);
    if (std::exchange(table.through, pointer.through) != pointer.through) ++table.refreshes;
    table.lag_us_max = std::max(table.lag_us_max, clock.wall_us() - pointer.through);

    std::uint64_t bytes = 0;
    for (const auto& [key, body] : objects) {
      const std::string folder = fmt::format("/queue={}/latest/", table.queue);
      const std::size_t at = key.find(folder);
      if (at != std::string::npos && latest::stamp_of(key.substr(at + folder.size()))) bytes += body.size();
    }
    table.bytes_max = std::max(table.bytes_max, pointer.stored_bytes);
    table.replaced_bytes_max = std::max(table.replaced_bytes_max, bytes - pointer.stored_bytes);
    return bytes - pointer.stored_bytes;
  }

  SeededRandom random_{1};
};

TEST_F(LatestPacing, ReplacedFilesTakeAtMostFourTimesTheTable) {
  run(kMiB, std::nullopt);
  EXPECT_LE(large.replaced_bytes_max, 4 * large.bytes_max);
  EXPECT_GE(large.replaced_bytes_max, 2 * large.bytes_max) << "it is refreshed less often than it may be";
  EXPECT_LE(small.replaced_bytes_max, kMiB);
  expect_no_table_waits_too_long();
}

TEST_F(LatestPacing, ReplacedFilesTakeAtMostATenthOfTheVolume) {
  run(1024 * kMiB, 100 * kMiB);
  EXPECT_LE(replaced_bytes_max, 10 * kMiB);
  EXPECT_GE(large.refreshes, kWindows * kWindowUs * 2 / kGraceUs);
  expect_no_table_waits_too_long();
}

// The files of one refresh are deleted shortly after the next.
TEST_F(LatestPacing, ATableTooLargeForTheVolumeIsRefreshedOnceInAGracePeriod) {
  run(1024 * kMiB, 12 * kMiB);
  EXPECT_LE(large.refreshes, 1 + kWindows * kWindowUs / kGraceUs);
  EXPECT_LE(large.replaced_bytes_max, 2 * large.bytes_max + kMiB / 100);
  expect_no_table_waits_too_long();
}

}  // namespace
}  // namespace queen::sink::test::latest_pacing_test
