// Tests Seek against an in-memory log.
#include "sink/window/seek.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace queen::sink::seek_test {
namespace {

// Computes timestamps from offsets, so that a large log needs no storage.
struct Log {
  std::uint64_t start = 0, end = 0;
  std::int64_t (*timestamp)(std::uint64_t) = [](std::uint64_t offset) {
    return static_cast<std::int64_t>(offset / 3) * 10;  // three records of one push share a timestamp
  };

  FetchedEntry fetch(const FetchRequest& request) const {
    FetchedEntry entry;
    entry.high_watermark = end;
    entry.log_start = start;
    if (request.offset < start || request.offset > end) {
      entry.error = kErrorOutOfRange;
    } else if (request.offset < end) {
      entry.records = {{request.offset, timestamp(request.offset), "", ""}};
    }
    return entry;
  }
  std::uint64_t expected_offset(std::int64_t t) const {
    for (std::uint64_t offset = start; offset < end; ++offset)
      if (timestamp(offset) >= t) return offset;
    return end;
  }
};

std::optional<std::uint64_t> run(Seek& seek, const Log& log) {
  while (!seek.finished()) seek.on_response(log.fetch(seek.request()));
  return seek.result();
}
SeekBounds bounds_of(const Log& log) {
  return {log.start, static_cast<std::int64_t>(log.end) - 1};
}

TEST(Seek, IsExactOverAMillionRecordsInAtMost42Probes) {
  const Log log{0, 1'000'000};
  for (const std::int64_t t :
       {-5L, 0L, 1L, 10L, 1'666'660L, 3'333'320L, 3'333'330L, 3'333'331L, 9'999'999L}) {
    Seek seek("p", bounds_of(log), t);
    for (int probe = 0; probe < 42 && !seek.finished(); ++probe) seek.on_response(log.fetch(seek.request()));
    ASSERT_TRUE(seek.finished()) << t;
    EXPECT_EQ(seek.result(), log.expected_offset(t)) << t;
  }
}

TEST(Seek, IsExactForEveryTargetAndLength) {
  for (std::uint64_t start : {0U, 7U})
    for (std::uint64_t length = 0; length < 40; ++length) {
      const Log log{start, start + length};
      for (std::int64_t t = -1; t < 170; ++t) {
        Seek seek("p", bounds_of(log), t);
        ASSERT_EQ(run(seek, log), log.expected_offset(t)) << start << "+" << length << " t " << t;
      }
    }
}

TEST(Seek, NeedsNoProbeForAnEmptyPartition) {
  Seek empty("p", {5, 4}, 77);
  EXPECT_TRUE(empty.finished());
  EXPECT_EQ(empty.result(), 5U);
}

TEST(Seek, FollowsRetentionThatMovesTheStartMeanwhile) {
  Log log{0, 1000};
  Seek seek("p", bounds_of(log), 5);
  seek.on_response(log.fetch(seek.request()));
  log.start = 600;
  EXPECT_EQ(run(seek, log), 600U);
}

TEST(Seek, HandlesALowerHighWatermark) {
  const Log log{0, 500};
  Seek seek("p", {0, 999}, 900);
  EXPECT_EQ(run(seek, log), log.expected_offset(900));
  Seek beyond("p", {0, 999}, 1'000'000);
  EXPECT_EQ(run(beyond, log), 500U);
}

TEST(Seek, FailsAtOnceForAnUnknownPartitionAndWithinItsBudget) {
  Seek unknown("p", {0, 999}, 900);
  FetchedEntry entry;
  entry.error = kErrorUnknown;
  unknown.on_response(entry);
  EXPECT_TRUE(unknown.finished());
  EXPECT_EQ(unknown.result(), std::nullopt);

  Seek silent("p", {0, 999}, 900);
  int responses = 0;
  for (; !silent.finished(); ++responses) {
    const auto requested = silent.request().offset;
    silent.on_response(FetchedEntry{});
    if (!silent.finished()) {
      EXPECT_EQ(silent.request().offset, requested);  // an empty response repeats the probe
    }
  }
  EXPECT_EQ(responses, 2 * 10 + 8);
  EXPECT_EQ(silent.result(), std::nullopt);
}

TEST(Seek, GivesUpWhenTheCallerDoes) {
  Seek seek("p", {0, 9}, 50);
  seek.give_up();
  EXPECT_TRUE(seek.finished());
  EXPECT_EQ(seek.result(), std::nullopt);
}

}  // namespace
}  // namespace queen::sink::seek_test
