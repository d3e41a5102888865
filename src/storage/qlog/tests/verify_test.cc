// Tests the offline verification of the logs.
#include "qlog/verify/verify.h"

#include "qlog/tests/verify_support.h"
#include "qlog/tests/watched_disk.h"
#include "support/manual_clock.h"

namespace queen::qlog::verify_test {
namespace {

// Writes entries that each touch three logs, with one file per entry in each log.
void fill(Node& node, std::uint64_t entries) {
  node.options.segment_bytes = 33;
  node.options.precreate = false;
  node.must_open();
  for (std::uint64_t i = 1; i <= entries; ++i)
    node.must_write({{.index = i,
                      .messages = {{{3}, {1}, i - 1, {std::string(700, 'x')}}, {{9}, {2}, i - 1, {"small"}}},
                      .touched = {{12}},
                      .note = {}}});
  ASSERT_TRUE(node.logs->close());
  node.logs.reset();
}

TEST(VerifyLogs, AcceptsValidLogs) {
  Node node;
  fill(node, 5);
  const auto all_new = verify(node);
  EXPECT_TRUE(all_new.found.all.empty());
  EXPECT_EQ(all_new.summary.last_index, 5u);
  EXPECT_EQ(all_new.reader.messages, 10u);
  EXPECT_EQ(all_new.reader.entries, 5u);
  node.durable.durable_index = 5;
  EXPECT_TRUE(verify(node).found.all.empty());
}

// The directory may be on a read-only volume. This also covers the second read of the entries to replay.
TEST(VerifyLogs, OpensFilesReadOnly) {
  Node node;
  fill(node, 3);
  WatchedDisk disk(node.disk);
  ManualClock clock;
  const AppendsOf appends = appends_of;
  CountingReader reader;
  FindingList found;
  const auto summary =
      verify_logs({disk, node.options.directory, node.durable, appends, clock, Logger(null_log(), "verify")},
                  reader, found);
  ASSERT_TRUE(summary);
  EXPECT_EQ(summary->entries_to_replay, 3u);
  EXPECT_TRUE(disk.watch.opened_to_write.empty());
}

// Recovery stops at the first damage and skips checkpointed files; verification does neither.
TEST(VerifyLogs, FindsEveryDamagedRecordOfSealedFiles) {
  Node node;
  fill(node, 6);
  node.durable.durable_index = 6;
  for (const std::uint32_t file : {1, 2, 4}) node.flip(node.file(3, file), kFileHeaderBytes + 60);
  const auto result = verify(node);
  EXPECT_EQ(result.kinds(Severity::damage),
            (std::vector<std::string>{"damaged_record", "damaged_record", "damaged_record"}));
  EXPECT_EQ(result.found.all.front().path, node.file(3, 1));
  EXPECT_EQ(result.found.all.front().position, kFileHeaderBytes);
  EXPECT_EQ(result.found.all.front().boot, Boot::starts);
  EXPECT_EQ(result.reader.messages, 9u);  // the scan continued past the damage
}

// Recovery compares parts only above the durable index.
TEST(VerifyLogs, ComparesPartsOfEntriesThatAreCheckpointed) {
  for (const std::size_t parts_max : {1000, 2}) {
    Node node;
    fill(node, 6);
    node.durable.durable_index = 6;
    const std::string path = node.file(12, 2);
    Bytes bytes = node.bytes_of(path);
    const Record stub = scan_record(BytesView(bytes).substr(kFileHeaderBytes)).record;
    Record other = stub;
    other.created_at += 1;
    Bytes changed = bytes.substr(0, kFileHeaderBytes);
    append_record(changed, other, stub.body);
    node.put(path, changed);
    const auto result = verify(node, parts_max);
    EXPECT_EQ(result.kinds(Severity::damage), std::vector<std::string>{"conflicting_parts"}) << parts_max;
  }
}

TEST(VerifyLogs, NamesEveryMissingFileAndEveryShortLog) {
  Node node;
  fill(node, 3);
  node.durable = {.durable_index = 3,
                  .qlog_durable_index = 3,
                  .tails = {{{9}, 7}, {{12}, 8}},
                  .files = {{{3}, {1, 2, 3, 8, 9}}}};
  EXPECT_EQ(verify(node).kinds(Severity::damage),
            (std::vector<std::string>{"missing_file", "missing_file", "short_log", "short_log"}));
}

// None of these problems stops a boot.
TEST(VerifyLogs, LeftoversAreNotes) {
  Node node;
  fill(node, 3);
  node.put(node.options.directory + "/q3/r00000001.compact", "half");
  node.put(node.options.directory + "/q3/stranger", "?");
  node.flip(detail::index_path(node.options.directory, {3}, 1), 20);
  ASSERT_TRUE(node.disk.remove_file(detail::index_path(node.options.directory, {3}, 2)));
  const auto result = verify(node);
  EXPECT_TRUE(result.kinds(Severity::damage).empty());
  EXPECT_EQ(result.kinds(Severity::note),
            (std::vector<std::string>{"unusable_index", "unusable_index", "leftover_file", "unknown_file"}));
}

Record message_of(Bytes& body, std::uint32_t count, bool compressed) {
  Record record;
  record.count = count;
  record.compressed = compressed;
  record.body = body;
  return record;
}
Bytes frame_of(std::string_view transaction, std::string_view payload) {
  MessageFrame frame;
  frame.transaction_id = transaction;
  frame.payload = payload;
  Bytes bytes;
  append_frame(bytes, frame);
  return bytes;
}

TEST(CheckContent, AcceptsValidRecords) {
  Bytes plain = Bytes(xxh3_128("a").view()) + frame_of("a", "1");
  EXPECT_TRUE(check_content(message_of(plain, 1, false)));
  const Bytes frame = frame_of("a", std::string(2000, 'x'));
  Bytes packed = Bytes(xxh3_128("a").view()) + PayloadCompressor().compress(frame, 1).value();
  EXPECT_TRUE(check_content(message_of(packed, 1, true)));
}

TEST(CheckContent, RejectsWrongFrameCount) {
  Bytes body = Bytes(xxh3_128("a").view()) + frame_of("a", "1") + frame_of("b", "1");
  EXPECT_FALSE(check_content(message_of(body, 1, false)));
}

TEST(CheckContent, RejectsWrongHash) {
  Bytes body = Bytes(xxh3_128("b").view()) + frame_of("a", "1");
  EXPECT_FALSE(check_content(message_of(body, 1, false)));
}

TEST(CheckContent, RejectsInvalidZstdFrame) {
  Bytes body = Bytes(xxh3_128("a").view()) + frame_of("a", "1");
  EXPECT_FALSE(check_content(message_of(body, 1, true)));
}

}  // namespace
}  // namespace queen::qlog::verify_test
