// Tests QueueLogs::read_entries, and that reclamation keeps the entries above the recovery floor.
#include "qlog/tests/entries_support.h"
#include "qlog/tests/watched_disk.h"

namespace queen::qlog::entry_read_test {
namespace {

TEST(ReadEntries, ReturnsEntriesAsWrittenFromEveryIndex) {
  for (const bool copies : {false, true}) {
    EntriesNode node;
    node.options.segment_bytes = 700;
    node.options.entry_copies = copies;
    node.must_start();
    node.add_mixed(20);
    TestEntry compressed = node.next({71});
    node.model.back().messages[0].texts[0] = compressed.messages[0].texts[0] = std::string(5000, 'z');
    ASSERT_TRUE(node.put({compressed, node.next({}), node.next({31})}));
    for (std::uint64_t first = 1; first <= 23; ++first)
      EXPECT_EQ(node.stored(first, 23, 500), node.expected(first, 23));
    EXPECT_TRUE(node.logs->read_entries({21}, {21}, 1)->front().messages.front().compressed);
  }
}

TEST(ReadEntries, StopsAtTheSizeLimitButReturnsAtLeastOneEntry) {
  EntriesNode node;
  node.must_start();
  for (int i = 0; i < 5; ++i) node.add({31}, 300);
  EXPECT_EQ(node.logs->read_entries({1}, {5}, 0)->size(), 1u);
  EXPECT_EQ(node.logs->read_entries({1}, {5}, 600)->size(), 2u);
  EXPECT_EQ(node.logs->read_entries({2}, {4}, EntriesNode::kAnySize)->size(), 3u);
  EXPECT_EQ(node.logs->read_entries({4}, {9}, EntriesNode::kAnySize)->size(), 2u);
  EXPECT_EQ(node.logs->read_entries({6}, {9}, EntriesNode::kAnySize).error().code, Errc::not_found);
}

TEST(ReadEntries, FollowsTheTailAcrossRollsAndNewLogs) {
  EntriesNode node;
  node.options.segment_bytes = 500;
  node.must_start();
  for (std::uint64_t index = 1; index <= 40; ++index) {
    node.add({index % 3 == 0 ? 10 * index : 31});
    EXPECT_EQ(node.stored(index, index), node.expected(index, index));
  }
}

TEST(ReadEntries, SeeksInLargeFilesBelowTheCheckpointAfterARestart) {
  EntriesNode node;
  node.options.segment_bytes = 300'000;
  node.must_start();
  for (int i = 0; i < 300; ++i) node.add({31, 51}, 3000);
  node.checkpoint_at(300, 0);
  for (int round = 0; round < 2; ++round) {
    for (std::uint64_t first = 300; first > 0; --first)
      ASSERT_EQ(node.stored(first, first), node.expected(first, first));
    node.restart();
  }
}

TEST(ReadEntries, FailsOnEveryDamagedByteOfARecord) {
  EntriesNode node;
  node.must_start();
  node.add({31, 51});
  node.add({51, 31});
  for (const std::string& path : {node.file(3, 1), node.file(5, 1)}) {
    for (std::size_t at = kFileHeaderBytes; at < node.bytes_of(path).size(); ++at) {
      node.flip(path, at);
      const auto read = node.logs->read_entries({1}, {2}, EntriesNode::kAnySize);
      ASSERT_FALSE(read) << path << " byte " << at;
      EXPECT_EQ(read.error().code, Errc::corrupt);
      node.flip(path, at);
    }
  }
  EXPECT_EQ(node.stored(1, 2), node.expected(1, 2));
}

TEST(ReadEntries, FailsOnAnEntryThatWasReclaimed) {
  EntriesNode node;
  node.must_start();
  node.add({31});
  node.seal_all();
  node.add({31});
  for (int i = 0; i < 3; ++i) {
    node.checkpoint_at(2, 1);
    node.pass();
  }
  EXPECT_EQ(node.logs->read_entries({1}, {2}, EntriesNode::kAnySize).error().code, Errc::corrupt);
  EXPECT_EQ(node.stored(2, 2), node.expected(2, 2));
}

// Four readers take turns after a restart. Half of the logs are quiet, with a sealed file and an empty one.
TEST(ReadEntries, SequentialReadersReadLittleMoreThanTheyReturn) {
  EntriesNode node;
  WatchedDisk watched(node.disk);
  node.effective_disk = &watched;
  node.must_start();
  for (std::uint64_t i = 0; i < 3000; ++i) node.add({10 * (1 + i % (i < 1000 ? 60 : 30))}, 200);
  node.seal_all();
  node.checkpoint_at(3000, 0);
  node.restart();
  watched.watch.bytes_read = 0;
  for (std::uint64_t step = 0; step < 50; ++step) {
    for (const std::uint64_t start : {1u, 701u, 1401u, 2001u}) {
      const std::uint64_t first = start + 20 * step;
      ASSERT_EQ(node.stored(first, first + 19), node.expected(first, first + 19));
    }
  }
  // Each reader reads a third of the entries, and seeks once in every log.
  EXPECT_LT(watched.watch.bytes_read, 10 * node.logs->bytes_on_disk());
  node.reclamation.reset();
  node.logs.reset();
}

// The host knows none of the partitions, so every record counts as dead.
TEST(RecoveryFloor, ReclamationKeepsEveryEntryAboveItAcrossRestarts) {
  EntriesNode node;
  node.options.segment_bytes = 600;
  node.must_start();
  node.add({91});
  node.add_mixed(39);
  node.seal_all();
  for (std::uint64_t floor = 0; floor <= 30; ++floor) {
    for (int i = 0; i < 3; ++i) {
      node.checkpoint_at(30, floor);
      node.pass();
      node.seal_all();
    }
    if (floor % 2 == 1) node.restart();
    ASSERT_EQ(node.stored(floor + 1, 40), node.expected(floor + 1, 40)) << floor;
  }
  EXPECT_FALSE(node.has(node.file(3, 1)));
}

TEST(RecoveryFloor, AReaderContinuesInALogThatWasRemovedAndRecreated) {
  EntriesNode node;
  node.must_start();
  node.add({31});
  node.seal_all();
  node.add({});
  ASSERT_EQ(node.stored(1, 2), node.expected(1, 2));
  for (int i = 0; i < 5; ++i) {
    node.checkpoint_at(2, 2);
    node.pass();
    node.seal_all();
  }
  ASSERT_FALSE(node.logs->exists({3}));
  node.add({32});
  EXPECT_EQ(node.stored(3, 3), node.expected(3, 3));
}

}  // namespace
}  // namespace queen::qlog::entry_read_test
