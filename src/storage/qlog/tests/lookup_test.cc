// Tests lookups by offset and by time, and reads of transaction id hashes.
#include "qlog/tests/support.h"

namespace queen::qlog::lookup_test {
namespace {

// Entry n writes one message to pid 1 and two to pid 2, with timestamp 1'000'000 + n.
void fill(Node& node, std::uint64_t entries, std::uint64_t segment_bytes) {
  node.options.segment_bytes = segment_bytes;
  node.must_open();
  for (std::uint64_t i = 0; i < entries; ++i) {
    TestEntry entry = push(i + 1, 5, 1, i, {"text " + std::to_string(i)});
    entry.messages.push_back({{5}, {2}, 2 * i, {"a", "b"}});
    node.must_write({entry});
  }
}

std::int64_t timestamp(std::uint64_t offset) {
  return 1'000'001 + static_cast<std::int64_t>(offset);
}

TEST(Locate, ReturnsAppendsAcrossFiles) {
  Node node;
  fill(node, 40, 500);
  ASSERT_GT(node.logs->files().at({5}).size(), 5u);
  for (std::uint64_t from = 0; from <= 80; ++from) {
    const auto located = node.logs->locate({5}, {2}, from, 1000);
    ASSERT_TRUE(located);
    ASSERT_EQ(located->size(), 40 - from / 2) << from;
    for (std::size_t i = 0; i < located->size(); ++i) {
      EXPECT_EQ((*located)[i].base_offset, from / 2 * 2 + 2 * i);
      EXPECT_EQ((*located)[i].end, (*located)[i].base_offset + 2);
      EXPECT_EQ((*located)[i].count, 2u);
      EXPECT_EQ((*located)[i].created_at, timestamp((*located)[i].base_offset / 2));
    }
  }
  EXPECT_EQ(node.logs->locate({5}, {2}, 10, 3)->size(), 3u);
  EXPECT_TRUE(node.logs->locate({5}, {3}, 0, 10)->empty());
  EXPECT_TRUE(node.logs->locate({6}, {1}, 0, 10)->empty());
}

TEST(Locate, ReportsStoredPayloadSize) {
  Node node;
  node.must_open();
  node.must_write({push(1, 5, 1, 0, {"abc"}), push(2, 5, 1, 1, {std::string(4000, 'z')})});
  const auto located = node.logs->locate({5}, {1}, 0, 10);
  ASSERT_EQ(located->size(), 2u);
  MessageFrame frame;
  frame.transaction_id = "t0";
  frame.payload = "abc";
  Bytes raw;
  append_frame(raw, frame);
  EXPECT_EQ((*located)[0].stored_bytes, raw.size());
  EXPECT_LT((*located)[1].stored_bytes, 1000u);  // compressed
}

TEST(OffsetForTimestamp, ReturnsFirstMatchInEveryFile) {
  Node node;
  fill(node, 40, 500);
  for (std::uint64_t at = 0; at < 40; ++at) {
    EXPECT_EQ(*node.logs->offset_for_timestamp({5}, {1}, 0, 40, timestamp(at)), at);
    EXPECT_EQ(*node.logs->offset_for_timestamp({5}, {2}, 0, 80, timestamp(at)), 2 * at);
    for (std::uint64_t from = 0; from < 40; from += 7)
      EXPECT_EQ(*node.logs->offset_for_timestamp({5}, {1}, from, 40, timestamp(at)), std::max(at, from));
  }
}

TEST(OffsetForTimestamp, ReturnsEndOffsetWithoutAMatch) {
  Node node;
  fill(node, 40, 500);
  EXPECT_EQ(*node.logs->offset_for_timestamp({5}, {1}, 0, 40, timestamp(40)), 40u);
  EXPECT_EQ(*node.logs->offset_for_timestamp({5}, {1}, 0, 20, timestamp(30)), 20u);
  EXPECT_EQ(*node.logs->offset_for_timestamp({5}, {9}, 3, 40, timestamp(0)), 40u);
  EXPECT_EQ(*node.logs->offset_for_timestamp({6}, {1}, 3, 40, timestamp(0)), 40u);
  // A search that starts inside a matching append returns the start offset.
  EXPECT_EQ(*node.logs->offset_for_timestamp({5}, {2}, 7, 80, timestamp(0)), 7u);
}

TEST(HashesAt, ReturnsHashesOfContainingAppend) {
  Node node;
  node.must_open();
  const std::string large(4000, 'z');
  node.must_write({push(1, 5, 1, 0, {"a", "b"}), push(2, 5, 1, 2, {large, large})});
  const auto first = node.logs->hashes_at({5}, {1}, 1);
  ASSERT_TRUE(first && *first);
  EXPECT_EQ((*first)->base_offset, 0u);
  EXPECT_EQ((*first)->created_at, timestamp(0));
  EXPECT_EQ((*first)->hashes, Bytes(xxh3_128("t0").view()) + Bytes(xxh3_128("t1").view()));
  const auto second = node.logs->hashes_at({5}, {1}, 3);
  ASSERT_TRUE(second && *second);
  EXPECT_EQ((*second)->base_offset, 2u);
  Bytes raw;
  for (const char* id : {"t2", "t3"}) {
    MessageFrame frame;
    frame.transaction_id = id;
    frame.payload = large;
    append_frame(raw, frame);
  }
  EXPECT_EQ((*second)->raw_bytes, raw.size());
  for (const std::uint64_t nowhere : {4ULL, 100ULL}) {
    const auto none = node.logs->hashes_at({5}, {1}, nowhere);
    ASSERT_TRUE(none);
    EXPECT_FALSE(*none);
  }
}

TEST(RawBytesOf, IsTheUncompressedSizeAndSurvivesDamage) {
  Node node;
  node.options.segment_bytes = 33;
  node.must_open();
  node.must_write({push(1, 5, 1, 0, {std::string(4000, 'z')})});
  node.must_write({push(2, 5, 1, 1, {"a", "b"})});
  const auto appends = node.logs->locate({5}, {1}, 0, 2).value();
  const auto raw_bytes = [&](const AppendInfo& append) {
    return node.logs->raw_bytes_of({5}, {1}, append).value();
  };
  ASSERT_EQ(appends.size(), 2U);
  EXPECT_GT(raw_bytes(appends[0]), 10 * appends[0].stored_bytes);
  for (const AppendInfo& append : appends)
    EXPECT_EQ(raw_bytes(append), node.logs->hashes_at({5}, {1}, append.base_offset).value()->raw_bytes);
  node.flip(node.file(5, 1), kFileHeaderBytes + kRecordFixedBytes + 16);  // the magic of the zstd frame
  EXPECT_EQ(raw_bytes(appends[0]), appends[0].stored_bytes);
}

TEST(RawBytesOf, IgnoresADamagedSizeFarAboveTheStoredOne) {
  Node node;
  node.options.segment_bytes = 33;
  node.must_open();
  node.must_write({push(1, 5, 1, 0, {std::string(4000, 'z')})});
  node.must_write({push(2, 5, 1, 1, {"a", "b"})});
  const AppendInfo append = node.logs->locate({5}, {1}, 0, 1).value().at(0);
  // The magic and the descriptor of the zstd frame precede two bytes of content size. This adds 16 KiB.
  node.flip(node.file(5, 1), kFileHeaderBytes + kRecordFixedBytes + 16 + 6);
  EXPECT_EQ(node.logs->raw_bytes_of({5}, {1}, append).value(), append.stored_bytes);
}

// One checksum covers the whole record, so payload damage also invalidates the hashes.
TEST(HashesAt, IsAnErrorWhenAnyByteOfTheRecordIsDamaged) {
  Node node;
  node.options.segment_bytes = 33;
  node.must_open();
  node.must_write({push(1, 5, 1, 0, {"a"})});
  node.must_write({push(2, 5, 1, 1, {"b"})});
  const std::size_t end =
      kFileHeaderBytes + node.logs->locate({5}, {1}, 0, 1)->front().stored_bytes + kRecordFixedBytes + 16;
  for (std::size_t at = kFileHeaderBytes; at < end; ++at) {
    node.flip(node.file(5, 1), at);
    const auto found = node.logs->hashes_at({5}, {1}, 0);
    ASSERT_FALSE(found) << at;
    EXPECT_EQ(found.error().code, Errc::corrupt);
    node.flip(node.file(5, 1), at);
  }
  EXPECT_TRUE(node.logs->hashes_at({5}, {1}, 0));
}

}  // namespace
}  // namespace queen::qlog::lookup_test
