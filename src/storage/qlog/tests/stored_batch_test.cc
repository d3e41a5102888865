#include "qlog/format/stored_batch.h"

#include <gtest/gtest.h>

#include "qlog/tests/support.h"
#include "qlog/verify/verify.h"

namespace queen::qlog {
namespace {

using record_batch::Compression;

Bytes batch_record(BytesView section, std::uint32_t count, std::uint32_t count_of_ids) {
  const auto ids = AppendIds::of_batch(*Uuid::parse("0190163d-8694-739b-9ea5-966c26f8ad91"), count_of_ids);
  Bytes bytes;
  append_record(
      bytes,
      {.seq = 5, .pid = 7, .base_offset = 100, .count = count, .created_at = 1, .body = {}, .batch = true},
      {ids.data(), ids.size()}, section);
  return bytes;
}

Status check_section(BytesView section, std::uint32_t count) {
  return check_content(scan_record(batch_record(section, count, count)).record);
}

TEST(StoredBatch, EncodesExactlyAsGoldenAndDecodesToFrames) {
  const Bytes bytes = batch_record(batch_section({"42", "x"}, Compression::none), 2, 2);
  EXPECT_EQ(hex_lower(bytes), hex_lower(golden("qlog/batch.hex")));
  const auto decoded = decode_messages(scan_record(bytes).record).value();
  ASSERT_EQ(decoded.frames.size(), 2U);
  const MessageFrame& second = decoded.frames[1];
  EXPECT_EQ(second.transaction_id, "0190163d-8694-739b-9ea5-966c26f8ad92");
  EXPECT_EQ(second.message_id.str(), second.transaction_id);
  EXPECT_EQ(second.producer_sub, "svc");
  EXPECT_EQ(second.payload, (MessageContent{"x", true, {}, 300}.encode()));
  EXPECT_EQ(decoded.frames[0].payload, (MessageContent{"42", false, {}, 300}.encode()));
}

// The record's checksum is right in all these cases.
TEST(StoredBatch, IsValidatedLikeANewOne) {
  for (const Compression compression :
       {Compression::none, Compression::gzip, Compression::snappy, Compression::lz4, Compression::zstd}) {
    const Bytes section = batch_section({Bytes(200, 'a'), "b"}, compression);
    ASSERT_TRUE(check_section(section, 2));
    EXPECT_FALSE(check_section(section, 1));
    EXPECT_FALSE(check_section(section + 'x', 2));
    EXPECT_EQ(scan_record(batch_record(section, 2, 3)).outcome, Scan::torn);
    for (std::size_t at = 0; at < section.size(); ++at) {
      EXPECT_FALSE(check_section(section.substr(0, at), 2)) << at;
      // The subject, and the offset and epoch that Fetch sets, may be anything.
      if ((at >= 6 && at < 17) || (at >= 21 && at < 25)) continue;
      Bytes changed = section;
      changed[at] ^= 1;
      EXPECT_FALSE(check_section(changed, 2)) << at;
    }
  }
}

class StoredBatchLog : public testing::Test {
 protected:
  void SetUp() override {
    node_.must_open();
    std::vector entries{push(1, 1, 7, 0, {"a", Bytes(5000, 'b'), "c"}), push(2, 1, 7, 3, {"4"}),
                        push(3, 1, 7, 4, {"e", "f"})};
    entries[0].messages[0].batch = entries[2].messages[0].batch = Compression::lz4;
    node_.must_write(entries);
    node_.must_open();
  }
  // Returns the offset of each message, and after a colon the number of records in a stored batch.
  std::string read(std::uint64_t from, const ReadLimits& limits) {
    std::string out;
    const ReadBatch batch = node_.logs->read({1}, {7}, from, limits).value();
    for (const ReadMessage& message : batch.messages)
      out += fmt::format("{}:{} ", message.offset, message.batch_records);
    return out;
  }

  Node node_;
};

TEST_F(StoredBatchLog, DecodesWithinTheLimitsOfARead) {
  EXPECT_EQ(read(1, Node::kAll), "1:0 2:0 3:0 4:0 5:0 ");
  EXPECT_EQ(read(1, {5, 100, 1 << 20}), "1:0 2:0 3:0 4:0 ");
  EXPECT_EQ(read(0, {6, 2, 1 << 20}), "0:0 1:0 ");
  EXPECT_EQ(read(0, {6, 100, 1000}), "0:0 ");
  EXPECT_EQ(read(1, {6, 100, 1000}), "1:0 ");
  EXPECT_EQ(read(0, {6, 100, 1000, true}), "0:0 1:0 2:0 ");
}

TEST_F(StoredBatchLog, ReturnsABatchAsItIsUnlessItsStartIsRemoved) {
  EXPECT_EQ(read(1, {6, 100, 1 << 20, false, 0}), "0:3 3:0 4:2 ");
  EXPECT_EQ(read(1, {6, 100, 1 << 20, false, 1}), "1:0 2:0 3:0 4:2 ");
  EXPECT_EQ(read(0, {6, 100, 1, false, 0}), "0:3 ");
}

TEST_F(StoredBatchLog, GivesItsIdsAndItsSizeAfterDecompression) {
  const AppendHashes hashes = node_.logs->hashes_at({1}, {7}, 2).value().value();
  const ReadBatch batch = node_.logs->read({1}, {7}, 2, Node::kAll).value();
  EXPECT_EQ(AppendIds{hashes.hashes}.hash_at(2), xxh3_128(batch.messages[0].frame.transaction_id));
  EXPECT_EQ(hashes.raw_bytes, 61U + 8 + 5009 + 8);
  const AppendInfo append = node_.logs->locate({1}, {7}, 0, 1).value().at(0);
  EXPECT_EQ(node_.logs->raw_bytes_of({1}, {7}, append).value(), hashes.raw_bytes);
}

}  // namespace
}  // namespace queen::qlog
