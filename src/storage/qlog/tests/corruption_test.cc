// Tests damage that stops a boot. The error must name the damage, and the directory must stay unchanged.
#include "qlog/tests/support.h"

namespace queen::qlog::corruption_test {
namespace {

// Two sealed files and an active one in log 3; entries 1..5, one message each.
class LogCorruption : public testing::Test {
 protected:
  void SetUp() override {
    node_.options.segment_bytes = 250;
    node_.options.precreate = false;
    node_.must_open();
    for (std::uint64_t i = 0; i < 5; ++i) node_.must_write({push(i + 1, 3, 1, i, {"t" + std::to_string(i)})});
    ASSERT_EQ(node_.logs->files().at({3}), (std::vector<std::uint32_t>{1, 2, 3}));
  }
  void checkpoint(std::uint64_t at) {
    node_.durable = {.durable_index = at,
                     .qlog_durable_index = at,
                     .tails = {{{3}, at}},
                     .files = {{{3}, node_.logs->files().at({3})}}};
    node_.logs.reset();
  }
  Node node_;
};

TEST_F(LogCorruption, DamagedRecordInSealedFile) {
  node_.logs.reset();
  node_.flip(node_.file(3, 1), 60);
  node_.expect_open_fails({"log q3", node_.file(3, 1), "byte 32", "sealed"});
}

TEST_F(LogCorruption, DamagedCheckpointedFileWithoutIndex) {
  checkpoint(5);
  node_.flip(node_.file(3, 1), 60);
  node_.must_open();
  node_.logs.reset();
  ASSERT_TRUE(node_.disk.remove_file("/data/qlog/q3/r00000001.qidx"));
  node_.expect_open_fails({"log q3", node_.file(3, 1), "byte 32", "sealed"});
}

TEST_F(LogCorruption, ZerosInSealedFile) {
  node_.logs.reset();
  node_.put(node_.file(3, 1), node_.bytes_of(node_.file(3, 1)) + Bytes(100, '\0'));
  node_.expect_open_fails({"log q3", node_.file(3, 1), "sealed"});
}

TEST_F(LogCorruption, DamagedRecordBeforeDurableRecord) {
  Node node;
  node.must_open();
  for (std::uint64_t i = 0; i < 3; ++i) node.must_write({push(i + 1, 3, 1, i, {"t"})});
  node.durable = {.durable_index = 2, .qlog_durable_index = 2, .tails = {{{3}, 2}}, .files = {{{3}, {1}}}};
  node.flip(node.file(3, 1), 70);
  // The first record has 91 bytes and is followed by the entry record of seq 1.
  node.expect_open_fails({"log q3", node.file(3, 1), "byte 32", "unreadable", "byte 123", "seq 1",
                          "refusing to truncate acknowledged data"});
}

TEST_F(LogCorruption, SeqsOutOfOrder) {
  Node node;
  node.must_open();
  node.must_write({push(1, 3, 1, 0, {"t"})});
  const Bytes first = node.bytes_of(node.file(3, 1));
  node.must_write({push(2, 3, 1, 1, {"t"})});
  node.put(node.file(3, 1), node.bytes_of(node.file(3, 1)) + first.substr(kFileHeaderBytes));
  node.expect_open_fails(
      {"log q3", node.file(3, 1), "out of order", "seq 1", "seq 2", "byte", "refusing to truncate"});
}

TEST_F(LogCorruption, DuplicateEntryPartInOneLog) {
  Node node;
  node.must_open();
  node.must_write({{.index = 1, .messages = {}, .touched = {{3}}, .note = "n"}});
  const Bytes bytes = node.bytes_of(node.file(3, 1));
  node.put(node.file(3, 1), bytes + bytes.substr(kFileHeaderBytes));
  node.expect_open_fails({"log q3", "out of order", "seq 1"});
}

TEST_F(LogCorruption, TruncationWouldReachSealedFile) {
  node_.must_write({{.index = 6, .messages = {}, .touched = {{9}}, .note = "n"}});
  for (std::uint64_t i = 6; i < 12; ++i) node_.must_write({push(i + 1, 3, 1, i, {"t"})});
  node_.logs.reset();
  node_.put(node_.file(9, 1), node_.bytes_of(node_.file(9, 1)).substr(0, kFileHeaderBytes));
  node_.expect_open_fails({"log q3", "entry 6", "sealed", "refusing to truncate acknowledged data"});
}

TEST_F(LogCorruption, ActiveFileTruncatedBelowDurableIndex) {
  checkpoint(5);
  node_.put(node_.file(3, 3), node_.bytes_of(node_.file(3, 3)).substr(0, kFileHeaderBytes + 10));
  node_.expect_open_fails({"log q3", "ends at seq 4", "expected 5"});
}

TEST_F(LogCorruption, AllLogsEndBeforeDurableIndex) {
  checkpoint(5);
  node_.durable.tails.clear();
  node_.durable.qlog_durable_index = 9;
  node_.expect_open_fails({"q3", "end at seq 5", "expected 9"});
}

TEST_F(LogCorruption, TailRowWithoutLogDirectory) {
  checkpoint(5);
  node_.durable.tails[{44}] = 2;
  node_.expect_open_fails({"log q44", "ends at seq 0", "expected 2"});
}

TEST_F(LogCorruption, MissingListedFile) {
  for (const std::uint32_t id : {1U, 2U, 3U}) {
    node_.must_open();
    checkpoint(5);
    const Bytes bytes = node_.bytes_of(node_.file(3, id));
    ASSERT_TRUE(node_.disk.remove_file(node_.file(3, id)));
    node_.expect_open_fails({"log q3", "file id " + std::to_string(id), "missing"});
    node_.put(node_.file(3, id), bytes);
  }
}

TEST_F(LogCorruption, MissingLog) {
  checkpoint(5);
  node_.durable.files[{0}] = {1, 2};
  node_.expect_open_fails({"log q0", "/data/qlog/q0", "missing", "file id 1, 2"});
}

TEST_F(LogCorruption, DamagedFileHeader) {
  for (const auto& [at, field] : std::map<std::size_t, std::string>{
           {0, "magic"}, {8, "file id"}, {15, "first seq"}, {16, "first seq"}, {23, "first seq"}}) {
    for (const std::uint32_t id : {1U, 3U}) {
      node_.logs.reset();
      const Bytes good = node_.bytes_of(node_.file(3, id));
      node_.flip(node_.file(3, id), at);
      node_.expect_open_fails({node_.file(3, id), "header", field});
      node_.put(node_.file(3, id), good);
    }
  }
}

TEST_F(LogCorruption, ListedNewestFileWithoutHeader) {
  for (const Bytes& state : {Bytes(), Bytes(32, '\0')}) {
    node_.must_open();
    checkpoint(4);
    const Bytes good = node_.bytes_of(node_.file(3, 3));
    node_.put(node_.file(3, 3), state);
    node_.expect_open_fails({node_.file(3, 3), "header", "magic"});
    node_.put(node_.file(3, 3), good);
  }
}

TEST_F(LogCorruption, ZeroedHeaderFollowedByRecords) {
  node_.logs.reset();
  Bytes bytes = node_.bytes_of(node_.file(3, 3));
  bytes.replace(0, kFileHeaderBytes, kFileHeaderBytes, '\0');
  node_.put(node_.file(3, 3), bytes);
  node_.expect_open_fails({node_.file(3, 3), "header", "magic"});
}

TEST_F(LogCorruption, ReclaimedFilesWithoutCheckpoint) {
  node_.logs.reset();
  for (const char* name : {"r00000001.qlog", "r00000001.qidx", "r00000002.qlog", "r00000002.qidx"})
    ASSERT_TRUE(node_.disk.remove_file(std::string("/data/qlog/q3/") + name));
  for (const char* name : {"q3-r00000001", "q3-r00000002"})
    ASSERT_TRUE(node_.disk.remove_file(std::string("/data/qlog/manifest/") + name));
  node_.expect_open_fails({"log q3", "no checkpoint", "index 1"});
}

// Writes one entry with parts in logs 3, 5 and 9. Each test then replaces or adds parts.
class InconsistentParts : public testing::Test {
 protected:
  void SetUp() override {
    node_.must_open();
    node_.must_write({{.index = 1, .messages = {}, .touched = {{3}, {5}, {9}}, .note = "n"}});
    node_.logs.reset();
  }
  Record part(RecordKind kind, std::uint64_t copies) {
    return {.kind = kind,
            .compressed = false,
            .seq = 1,
            .pid = copies,
            .base_offset = 0,
            .count = 0,
            .created_at = 1'000'001,
            .body = {}};
  }
  void replace(std::uint64_t log, const Record& record, BytesView body) {
    Bytes bytes = encode_file_header({.file_id = 1, .first_seq = 1});
    append_record(bytes, record, body);
    ASSERT_TRUE(node_.disk.make_dirs("/data/qlog/q" + std::to_string(log)));
    node_.put(node_.file(log, 1), bytes);
  }
  const Bytes entry_ = Bytes(4, '\0') + "n";
  const Bytes stub_ = encode_stub_body(entry_);
  Node node_;
};

TEST_F(InconsistentParts, CopyCountDiffers) {
  replace(9, part(RecordKind::entry_stub, 2), stub_);
  node_.expect_open_fails({"entry 1", "q3, q5, q9", "copies", "3 parts found", "3 expected"});
}

TEST_F(InconsistentParts, TermOrTimestampDiffers) {
  auto other = part(RecordKind::entry_stub, 3);
  other.base_offset = 8;
  replace(9, other, stub_);
  node_.expect_open_fails({"entry 1", "q9", "term", "8"});
  other = part(RecordKind::entry_stub, 3);
  other.created_at = 5;
  replace(9, other, stub_);
  node_.expect_open_fails({"entry 1", "q9", "now_us", "5"});
}

TEST_F(InconsistentParts, StubChecksumOrLengthDiffers) {
  replace(9, part(RecordKind::entry_stub, 3), encode_stub_body(entry_ + "x"));
  node_.expect_open_fails({"entry 1", "q9", "length"});
  replace(9, part(RecordKind::entry_stub, 3), encode_stub_body(Bytes(4, '\0') + "m"));
  node_.expect_open_fails({"entry 1", "q9", "xxh3"});
}

TEST_F(InconsistentParts, FullRecordsDiffer) {
  replace(9, part(RecordKind::entry, 3), Bytes(4, '\0') + "m");
  node_.expect_open_fails({"entry 1", "q9", "xxh3"});
}

TEST_F(InconsistentParts, NoFullRecord) {
  replace(3, part(RecordKind::entry_stub, 3), stub_);
  node_.expect_open_fails({"entry 1", "q3, q5, q9", "stubs", "3 expected"});
}

TEST_F(InconsistentParts, TooManyParts) {
  replace(11, part(RecordKind::entry_stub, 3), stub_);
  node_.expect_open_fails({"entry 1", "q3, q5, q9, q11", "4 found", "3 expected"});
}

TEST_F(InconsistentParts, UndecodableEntry) {
  for (const std::uint64_t log : {5, 9}) replace(log, part(RecordKind::entry_stub, 3), encode_stub_body("x"));
  replace(3, part(RecordKind::entry, 3), "x");
  node_.expect_open_fails({"entry 1", "q3", "cannot be read"});
}

}  // namespace
}  // namespace queen::qlog::corruption_test
