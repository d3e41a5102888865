#include "lake/row_group.h"

#include <gtest/gtest.h>

#include "lake/statistics.h"
#include "lake/tests/lake_test_support.h"

namespace queen::lake::row_group_test {
namespace {

constexpr Kind kSnappy{Format::parquet, Codec::snappy};  // has no checksum of its own

std::string text_of(const Record& record) {
  const auto& [message_id, trace_id, producer, incarnation] = record.identity;
  return fmt::format("{}|{}|{}|{}|{}|{}|{}|{}|{}\n", record.partition, record.offset, record.transaction_id,
                     record.ts, record.payload, message_id, trace_id, producer, incarnation);
}

Result<std::string> text_of(const RowGroup& group, const Bytes& object) {
  const Bytes range = object.substr(group.position, group.bytes);
  const auto cursor = open_row_group(group, range);
  if (!cursor) return cursor.error();
  for (std::string text;;) {
    const auto record = (*cursor)->next();
    if (!record) return record.error();
    if (*record == nullptr) return text;
    text += text_of(**record);
  }
}

TEST(RowGroups, AreReadFromTheirOwnRangesWithEveryField) {
  for (const MessageColumns message_columns : {MessageColumns::no, MessageColumns::yes}) {
    std::vector<std::string> payloads;
    for (int i = 0; i < 3000; ++i) payloads.push_back(i % 7 == 0 ? "" : fmt::format(R"({{"n":{:1000}}})", i));
    if (message_columns == MessageColumns::yes) payloads[5] = MessageContent{.key = "k"}.encode();
    std::vector<Record> records = records_of(payloads);
    std::string expected, read;
    for (Record& record : records) {
      if (record.offset % 3 != 0)
        record.identity = {"message", record.offset % 2 == 0 ? "trace" : "", "ann", "first"};
      expected += text_of(record);
    }
    const Bytes object = write_all(
        *make_writer(kSnappy, {}, sample_columns(), message_columns, {IdentityColumns::yes}), records);
    const auto groups =
        read_row_groups(object.substr(object.size() - *footer_bytes(object)), object.size()).value();
    for (const RowGroup& group : groups) {
      EXPECT_LE(group.decoded_bytes, 1U << 20);
      read += text_of(group, object).value();
    }
    EXPECT_TRUE(read == expected);
  }
}

TEST(RowGroups, ChecksumFindsAChangedValue) {
  Bytes object =
      write_all(*make_writer(kSnappy, {}, {}, MessageColumns::no, {IdentityColumns::yes}), sample_records());
  object[object.find("3.10")] = '4';
  const auto read = text_of(read_row_groups(object, object.size())->at(0), object);
  ASSERT_FALSE(read);
  EXPECT_EQ(read.error().code, Errc::corrupt);
}

TEST(RowGroups, RejectAFalseDescription) {
  const Bytes object = object_of(kSnappy, sample_records());
  std::vector<RowGroup> groups(5, read_row_groups(object, object.size())->at(0));
  ++groups[0].rows;
  --groups[1].rows;
  groups[2].chunks.pop_back();
  groups[3].chunks[1].position = UINT64_MAX;
  groups[4].chunks[1].bytes = UINT64_MAX;
  for (const RowGroup& group : groups) EXPECT_FALSE(text_of(group, object));
  EXPECT_FALSE(read_row_groups(object, object.size() + 1));
}

TEST(RowGroups, MemoryLimitIgnoresOtherReaders) {
  const Bytes object = object_of(kSnappy, records_of({'"' + std::string(2 << 20, 'z') + '"'}));
  const RowGroup group = read_row_groups(object, object.size())->at(0);
  std::vector<std::unique_ptr<RowCursor>> cursors;
  for (int i = 0; i < 3; ++i) {
    cursors.push_back(
        open_row_group(group, BytesView(object).substr(group.position, group.bytes), 3 << 20).value());
    EXPECT_TRUE(cursors.back()->next());
    EXPECT_EQ(cursors.back()->memory_bytes() >> 20, 2U);
  }
}

TEST(RowGroups, FooterLimitTellsALargeFileFromAHostileOne) {
  const auto fits = [](const Bytes& tail) {
    return check_footer_memory(tail, 32 * *footer_bytes(tail)).has_value();
  };
  EXPECT_TRUE(fits(
      write_all(*make_writer(kSnappy, {}, sample_columns(), MessageColumns::yes, {IdentityColumns::yes, 1}),
                records_of(typed_payloads()))));
  // One row group of 100 empty chunks, which are declared as structs and then as numbers.
  for (const char* start : {"491c19fc64", "491c19f564"}) {
    Bytes footer = *hex_decode(start);
    for (int i = 0; i < 100; ++i) footer += *hex_decode("260000");
    footer.append(2, '\0');
    append_le(footer, static_cast<std::uint32_t>(footer.size()));
    EXPECT_FALSE(fits(footer + "PAR1"));
  }
}

TEST(RowGroups, GrowBeforeTheyReachTheirLimit) {
  const std::vector<std::string> payloads(kRowGroupsMax + 1, "1");
  const Bytes object = write_all(*make_writer(kSnappy, {}, {}, MessageColumns::no, {.row_group_bytes = 64}),
                                 records_of(payloads));
  const auto groups = read_row_groups(object, object.size()).value();
  EXPECT_EQ(groups.at(kEqualRowGroups - 1).rows, 1U);
  EXPECT_EQ(groups.at(kEqualRowGroups).rows, 2U);
}

}  // namespace
}  // namespace queen::lake::row_group_test
