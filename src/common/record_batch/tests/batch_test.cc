#include "record_batch/batch.h"

#include <gtest/gtest.h>
#include <lz4frame.h>

namespace queen::record_batch {
namespace {

Bytes batch_of(const std::vector<MessageContent>& contents, BatchProducer producer = {}) {
  Bytes bytes;
  BatchWriter writer(bytes, -1, producer);
  for (std::int64_t offset = 0; const MessageContent& content : contents) writer.add(offset++, -1, content);
  writer.finish();
  return bytes;
}

// Returns the payloads.
Checked<std::vector<Bytes>> read_whole_batch(BytesView bytes) {
  const auto batch = read_batch(bytes);
  if (!batch) return batch.error();
  std::vector<Bytes> payloads;
  const auto read = read_records(
      *batch, batch->records, [&](const MessageContent& content) { payloads.push_back(content.encode()); });
  if (!read) return read.error();
  return payloads;
}

TEST(RecordBatch, KeepsEveryKindOfContent) {
  Bytes headers;
  append_header(headers, {"a", std::nullopt});
  append_header(headers, {"a", ""});
  const std::vector<MessageContent> contents{{},
                                             {"", true},
                                             {"null", true},
                                             {" null", true},
                                             {"{\"a\": 1}\n"},
                                             {"\"\xff\"", true},
                                             {"1 2", true, "", 0},
                                             {"1", false, "key", kMessageTimestampMsMax, {headers}}};
  const auto payloads = read_whole_batch(batch_of(contents)).value();
  ASSERT_EQ(payloads.size(), contents.size());
  for (std::size_t i = 0; i < contents.size(); ++i)
    EXPECT_TRUE(MessageContent::of(payloads[i]) == contents[i]) << i;
}

TEST(RecordBatch, RejectsEveryTruncationAndEveryChangeThatTheCrcCovers) {
  const Bytes bytes = batch_of({{"1"}, {"2"}});
  for (std::size_t at = 0; at < bytes.size(); ++at) EXPECT_FALSE(read_batch(bytes.substr(0, at))) << at;
  for (std::size_t at = 17; at < bytes.size(); ++at) {
    Bytes changed = bytes;
    changed[at] ^= 1;
    EXPECT_EQ(read_batch(changed).error().code, Fault::corrupt_message) << at;
  }
}

TEST(RecordBatch, RejectsWhatAMessageCannotHold) {
  const Bytes large(kMessageKeyBytesMax + 1, 'k');
  Bytes many, not_text, heavy;
  for (std::size_t i = 0; i <= kMessageHeadersMax; ++i) append_header(many, {"a", ""});
  append_header(not_text, {"\xff", ""});
  append_header(heavy, {"", large});
  for (const MessageContent& content :
       {MessageContent{.key = large}, {.headers = {many}}, {.headers = {not_text}}, {.headers = {heavy}}})
    EXPECT_EQ(read_whole_batch(batch_of({content})).error().code, Fault::invalid_record);
  for (const std::int64_t ms : {std::int64_t{-2}, kMessageTimestampMsMax + 1})
    EXPECT_EQ(read_whole_batch(batch_of({{.timestamp_ms = ms}})).error().code, Fault::invalid_timestamp);
}

TEST(RecordBatch, IsSummarizedWithoutItsContent) {
  const auto summary_of = [](const Bytes& bytes) {
    const RecordBatch batch = read_batch(bytes).value();
    return summarize(batch, batch.records).value();
  };
  const BatchSummary regular = summary_of(batch_of({{"1", false, "k", 7}, {"1234", false, "k", 5}}));
  EXPECT_EQ(std::tuple(regular.time_ms_min, regular.time_ms_max, regular.record_bytes_max),
            std::tuple(5, 7, 11U));
  EXPECT_TRUE(regular.consecutive && !regular.keyless && !regular.untimed);

  Bytes swapped;
  BatchWriter writer(swapped);
  for (const std::int64_t offset : {0, 2, 2}) writer.add(offset, -1, {"1"});
  writer.finish();
  const BatchSummary irregular = summary_of(swapped);
  EXPECT_TRUE(!irregular.consecutive && irregular.keyless && irregular.untimed);
}

TEST(RecordBatch, IsStoredWithoutItsProducerAndSentWithItsOffset) {
  const Bytes sent = batch_of({{"1", false, "k", 7}, {"2", false, "k", 5}}, {9, 1, 40, true});
  RecordBatch batch = read_batch(sent).value();
  for (const std::optional<std::int64_t> append_time : {std::optional<std::int64_t>(), std::optional(99L)}) {
    batch.append_time_ms = append_time;
    Bytes stored(sent.size(), '\0'), fetched;
    write_stored(stored, batch, append_time.value_or(7));
    append_stored(fetched, stored, 1000, 3);
    const RecordBatch read = read_batch(fetched).value();
    EXPECT_EQ(std::tuple(read.base_offset, read.producer.id, read.producer.transactional, read.records),
              std::tuple(1000, -1, false, batch.records));
    EXPECT_EQ(load_be<std::uint32_t>(&fetched[12]), 3U);
    EXPECT_EQ(summarize(read, read.records)->time_ms_min, append_time.value_or(5));
  }
}

TEST(BatchCompression, OnlyWhatEveryClientReadsIsPortable) {
  const Bytes text(200'000, 'x');
  for (const auto codec : {Compression::gzip, Compression::snappy, Compression::lz4, Compression::zstd})
    EXPECT_TRUE(is_portable(codec, compress(codec, text).value()));

  Bytes linked(2 * text.size(), '\0');
  linked.resize(LZ4F_compressFrame(linked.data(), linked.size(), text.data(), text.size(), nullptr));
  EXPECT_FALSE(is_portable(Compression::lz4, linked));
  Bytes empty_block = compress(Compression::lz4, text).value();
  empty_block.insert(7, "\0\0\0\x80", 4);
  EXPECT_FALSE(is_portable(Compression::lz4, empty_block));
  EXPECT_TRUE(is_portable(Compression::zstd, {"\x28\xb5\x2f\xfd\x00\x88", 6}));
  EXPECT_FALSE(is_portable(Compression::zstd, {"\x28\xb5\x2f\xfd\x00\x90", 6}));
  EXPECT_FALSE(is_portable(Compression::snappy, Bytes("\x82SNAPPY") + Bytes(9, '\0')));
}

TEST(BatchCompression, SeveralFramesAreNotPlain) {
  const Bytes frame = compress(Compression::gzip, Bytes(1000, 'x')).value();
  compression::Decompressor decompressor;
  ASSERT_TRUE(decompressor.decompress(format_of(Compression::gzip), frame + frame, {}));
  EXPECT_FALSE(decompressor.was_plain());
  ASSERT_TRUE(decompressor.decompress(format_of(Compression::gzip), frame, {}));
  EXPECT_TRUE(decompressor.was_plain());
}

}  // namespace
}  // namespace queen::record_batch
