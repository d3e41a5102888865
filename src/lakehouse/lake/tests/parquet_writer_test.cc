#include <arrow/io/memory.h>
#include <arrow/memory_pool.h>
#include <arrow/util/key_value_metadata.h>
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <parquet/column_page.h>
#include <parquet/column_reader.h>
#include <parquet/file_reader.h>
#include <parquet/parquet_version.h>

#include <filesystem>
#include <map>

#include "lake/record_reader.h"
#include "lake/tests/lake_test_support.h"

namespace queen::lake::parquet_writer_test {
namespace {

using parquet::Encoding;
using testing::ElementsAre;

constexpr Codec kCodecs[] = {Codec::zstd, Codec::snappy};
constexpr int kPartition = 0, kOffset = 1, kTransactionId = 2, kTs = 3, kPayload = 4;

Bytes sample_object(Codec codec) {
  return object_of({Format::parquet, codec}, sample_records());
}

std::vector<Record> many_records(std::size_t count) {
  std::vector<Record> records;
  for (std::size_t i = 0; i < count; ++i) records.push_back({"p", i, "id", kTimestamp, "1"});
  return records;
}

std::unique_ptr<parquet::ParquetFileReader> open_file(const Bytes& object) {
  return parquet::ParquetFileReader::Open(
      std::make_shared<arrow::io::BufferReader>(arrow::Buffer::FromString(object)));
}

std::shared_ptr<parquet::FileMetaData> footer_of(const Bytes& object) {
  return open_file(object)->metadata();
}

std::vector<std::int64_t> rows_of_groups(const std::shared_ptr<parquet::FileMetaData>& footer) {
  std::vector<std::int64_t> rows;
  for (int g = 0; g < footer->num_row_groups(); ++g) rows.push_back(footer->RowGroup(g)->num_rows());
  return rows;
}

struct Pages {
  std::vector<int> rows;  // of each data page
  std::vector<Encoding::type> encodings;
};
Pages pages_of(const Bytes& object, int column, int group = 0) {
  Pages pages;
  const auto file = open_file(object);
  const auto reader = file->RowGroup(group)->GetColumnPageReader(column);
  while (const auto page = reader->NextPage()) {
    if (page->type() != parquet::PageType::DATA_PAGE) continue;
    pages.rows.push_back(static_cast<const parquet::DataPage&>(*page).num_values());
    pages.encodings.push_back(static_cast<const parquet::DataPage&>(*page).encoding());
  }
  return pages;
}

// Changing these bytes requires a new kWriterGeneration and new golden files.
TEST(ParquetWriter, EncodesExactlyAsGolden) {
  ASSERT_EQ(kWriterGeneration, 4);
  EXPECT_EQ(
      hex_lower(sample_object(Codec::zstd)),
      hex_lower(golden(PARQUET_VERSION_MAJOR >= 25 ? "parquet-zstd-v4.hex" : "parquet-zstd-arrow23-v4.hex")));
  EXPECT_EQ(hex_lower(sample_object(Codec::snappy)), hex_lower(golden("parquet-snappy-v4.hex")));
  EXPECT_EQ(hex_lower(parquet_of(Codec::snappy, {}, records_of(typed_payloads()), sample_columns())),
            hex_lower(golden("parquet-typed-v4.hex")));
}

TEST(ParquetFooter, HasExpectedSchema) {
  const auto footer = footer_of(parquet_of(Codec::zstd, {}, sample_records(), sample_columns()));
  const std::string timestamp =
      "(Timestamp(isAdjustedToUTC=true, timeUnit=microseconds, is_from_converted_type=false, "
      "force_set_converted_type=false));\n";
  EXPECT_EQ(footer->schema()->ToString(),
            "required group field_id=-1 queen_record {\n"
            "  required binary field_id=1 partition (String);\n"
            "  required int64 field_id=2 offset;\n"
            "  required binary field_id=3 transaction_id (String);\n"
            "  required int64 field_id=4 ts " +
                timestamp +
                "  optional binary field_id=5 payload (String);\n"
                "  optional boolean field_id=6 paid;\n"
                "  optional int64 field_id=7 n;\n"
                "  optional double field_id=8 km;\n"
                "  optional binary field_id=9 city (String);\n"
                "  optional int64 field_id=10 at " +
                timestamp +
                "  optional int32 field_id=11 small (Decimal(precision=9, scale=2));\n"
                "  optional int64 field_id=12 medium (Decimal(precision=18, scale=2));\n"
                "  optional fixed_len_byte_array(16) field_id=13 large (Decimal(precision=38, scale=2));\n"
                "}\n");
}

TEST(ParquetFooter, RecordsVersionWriterOrderAndOrigin) {
  const auto footer = footer_of(sample_object(Codec::snappy));
  EXPECT_EQ(footer->version(), parquet::ParquetVersion::PARQUET_2_6);
  EXPECT_EQ(footer->num_rows(), 4);
  EXPECT_EQ(footer->created_by(), "queen-s3 version 1.2.3 (build 4)");
  for (int i = 0; i < footer->num_columns(); ++i)
    EXPECT_EQ(footer->schema()->Column(i)->column_order().get_order(),
              parquet::ColumnOrder::TYPE_DEFINED_ORDER);
  EXPECT_THAT(footer->key_value_metadata()->keys(),
              ElementsAre("queen.envelope", "queen.queue", "queen.tenant"));
  EXPECT_THAT(footer->key_value_metadata()->values(),
              ElementsAre("1", "rides", "00000000-0000-0000-0000-000000000001"));
}

TEST(ParquetFooter, MetadataMatchesPages) {
  for (const Codec codec : kCodecs) {
    const Bytes object = parquet_of(codec, {1000, kRowGroupBytesMax}, many_records(2500));
    const auto footer = footer_of(object);
    std::int64_t at = 4;
    for (int g = 0; g < footer->num_row_groups(); ++g) {
      const auto group = footer->RowGroup(g);
      EXPECT_EQ(group->file_offset(), at);
      std::int64_t plain = 0;
      for (int i = 0; i < group->num_columns(); ++i) {
        const auto chunk = group->ColumnChunk(i);
        EXPECT_EQ(chunk->has_dictionary_page(), i == kPartition);
        EXPECT_EQ(i == kPartition ? chunk->dictionary_page_offset() : chunk->data_page_offset(), at);
        EXPECT_EQ(chunk->compression(),
                  codec == Codec::zstd ? parquet::Compression::ZSTD : parquet::Compression::SNAPPY);
        EXPECT_THAT(pages_of(object, i, g).rows, ElementsAre(chunk->num_values()));
        EXPECT_EQ(chunk->encoding_stats().back().count, 1);
        plain += chunk->total_uncompressed_size();
        at += chunk->total_compressed_size();
      }
      EXPECT_EQ(group->total_byte_size(), plain);
      EXPECT_EQ(group->total_compressed_size(), at - group->file_offset());
    }
    EXPECT_EQ(at + footer->size() + 8, std::ssize(object));
  }
}

TEST(ParquetFooter, ListsEncodingsPerColumn) {
  const auto footer = footer_of(sample_object(Codec::zstd));
  const std::map<int, Encoding::type> expected = {{kPartition, Encoding::RLE_DICTIONARY},
                                                  {kOffset, Encoding::DELTA_BINARY_PACKED},
                                                  {kTransactionId, Encoding::PLAIN},
                                                  {kTs, Encoding::DELTA_BINARY_PACKED},
                                                  {kPayload, Encoding::PLAIN}};
  for (const auto& [column, encoding] : expected)
    EXPECT_THAT(footer->RowGroup(0)->ColumnChunk(column)->encodings(), testing::Contains(encoding));
}

TEST(ParquetFooter, StatisticsOfEachRowGroup) {
  const std::string long_payload = '"' + std::string(100'000, 'w') + '"';
  const std::vector<Record> records = {{"a", 1, "x", kTimestamp, ""},
                                       {"a", 2, "y", kTimestamp + 1, long_payload},
                                       {"b", 0, "z", kTimestamp, ""}};
  const auto footer = footer_of(parquet_of(Codec::zstd, {2, kRowGroupBytesMax}, records));
  const auto statistics = [&](int group, int column) {
    return *footer->RowGroup(group)->ColumnChunk(column)->encoded_statistics();
  };
  const auto partition = statistics(0, kPartition);
  EXPECT_EQ(partition.min() + partition.max(), "aa");
  EXPECT_TRUE(partition.is_min_value_exact == true && partition.is_max_value_exact == true);
  EXPECT_EQ(load_le<std::int64_t>(statistics(0, kTs).min().data()), kTimestamp);
  EXPECT_EQ(load_le<std::int64_t>(statistics(0, kTs).max().data()), kTimestamp + 1);
  const auto truncated = statistics(0, kPayload);
  EXPECT_EQ(truncated.null_count, 1);
  EXPECT_EQ(truncated.max(), '"' + std::string(62, 'w') + 'x');
  EXPECT_TRUE(truncated.is_min_value_exact == false && truncated.is_max_value_exact == false);
  EXPECT_LT(footer->size(), 2000U);
  const auto nulls = statistics(1, kPayload);
  EXPECT_EQ(nulls.null_count, 1);
  EXPECT_FALSE(nulls.has_min || nulls.has_max);
}

TEST(ParquetWriter, ClosesRowGroupsByRowsAndLeavesNoEmptyOne) {
  const ParquetLayout limits{1000, kRowGroupBytesMax};
  EXPECT_EQ(rows_of_groups(footer_of(parquet_of(Codec::zstd, limits, many_records(2500)))),
            (std::vector<std::int64_t>{1000, 1000, 500}));
  EXPECT_EQ(rows_of_groups(footer_of(parquet_of(Codec::zstd, limits, many_records(2000)))),
            (std::vector<std::int64_t>{1000, 1000}));
}

TEST(ParquetWriter, DefaultRowGroupHas100000Rows) {
  EXPECT_EQ(rows_of_groups(footer_of(object_of({Format::parquet, Codec::snappy}, many_records(100'001)))),
            (std::vector<std::int64_t>{100'000, 1}));
}

// An oversized record gets a row group of its own.
TEST(ParquetWriter, ClosesRowGroupsByBytes) {
  const std::string small(40, '1');
  const std::string big(200, '1');
  const Bytes object = parquet_of(Codec::zstd, {1000, 170}, records_of({small, big, small, small, small}));
  EXPECT_EQ(rows_of_groups(footer_of(object)), (std::vector<std::int64_t>{1, 1, 2, 1}));
}

TEST(ParquetWriter, WritesAsManyRowGroupsAsTheReaderAccepts) {
  const Bytes most = parquet_of(Codec::snappy, {1, kRowGroupBytesMax}, many_records(kRowGroupsMax));
  EXPECT_TRUE(open_object("w.parquet", most));
  EXPECT_EQ(parquet_of(Codec::snappy, {1, kRowGroupBytesMax}, many_records(kRowGroupsMax + 1)),
            "finish failed");
}

TEST(ParquetWriter, PagesEndAt20000Rows) {
  const Bytes object = object_of({Format::parquet, Codec::zstd}, many_records(45'000));
  for (int column = kPartition; column <= kPayload; ++column)
    EXPECT_THAT(pages_of(object, column).rows, ElementsAre(20'000, 20'000, 5'000));
}

TEST(ParquetWriter, PagesStayWithinTheirLimit) {
  const std::vector<std::string> payloads(2000, std::string(996, '1'));  // 1,000 bytes with the length
  const Pages pages = pages_of(object_of({Format::parquet, Codec::zstd}, records_of(payloads)), kPayload);
  EXPECT_THAT(pages.rows, testing::Each(testing::Le(kPageBytesMax / 1000)));
  EXPECT_GT(pages.rows.front(), kPageBytesMax / 2000);
}

TEST(ParquetWriter, ALargeValueEndsItsPage) {
  const std::string large(3 << 20, '3');
  const Bytes object =
      object_of({Format::parquet, Codec::zstd}, records_of({large, large, "4", large, "5", "6"}));
  EXPECT_THAT(pages_of(object, kPayload).rows, ElementsAre(1, 1, 2, 2));
}

TEST(ParquetWriter, FullDictionaryFallsBackToPlain) {
  std::vector<std::string> names;
  std::vector<Record> records;
  for (const char c : {'a', 'b'}) names.push_back(std::string(300'000, c));
  for (const std::string& name : names) records.push_back({name, 0, "id", kTimestamp, ""});
  EXPECT_THAT(pages_of(object_of({Format::parquet, Codec::zstd}, records), kPartition).encodings,
              ElementsAre(Encoding::RLE_DICTIONARY, Encoding::PLAIN));
}

TEST(ParquetWriter, EmptyObjectIsValidAndNamesNoQueue) {
  for (const Codec codec : kCodecs) {
    const auto footer = footer_of(object_of({Format::parquet, codec}, {}));
    EXPECT_EQ(footer->num_rows(), 0);
    EXPECT_EQ(footer->num_row_groups(), 0);
    EXPECT_THAT(footer->key_value_metadata()->keys(), ElementsAre("queen.envelope"));
  }
}

TEST(ParquetWriter, TwoQueuesDifferByTheFootersStringOnly) {
  Origin other = sample_origin();
  other.queue = "RIDES";
  Bytes a = write_all(*make_writer({Format::parquet, Codec::zstd}, sample_origin()), sample_records());
  const Bytes b = write_all(*make_writer({Format::parquet, Codec::zstd}, other), sample_records());
  ASSERT_NE(a, b);
  const std::size_t at = a.find("rides");
  ASSERT_NE(at, Bytes::npos);
  EXPECT_EQ(a.replace(at, 5, "RIDES"), b);
}

TEST(ParquetWriter, CountsValuesThatDoNotFitPerColumn) {
  const auto writer = make_writer({Format::parquet, Codec::zstd}, sample_origin(), sample_columns());
  EXPECT_TRUE(verify_typed_values(write_all(*writer, records_of(typed_payloads()))));
  EXPECT_THAT(writer->misfits(), ElementsAre(1, 1, 0, 0, 0, 1, 1, 1));
}

TEST(ParquetWriter, DeferredStringsKeepTheirRows) {
  std::vector<std::string> payloads;
  for (int i = 0; i < 2000; ++i)
    payloads.push_back(i % 7 == 0 ? "{}" : fmt::format(R"({{"s":"{:{}}"}})", i, 1 + i % 1000));
  const auto writer = make_writer({Format::parquet, Codec::zstd}, sample_origin(), {{"s", "/s"}});
  EXPECT_TRUE(verify_typed_values(write_all(*writer, records_of(payloads))));
}

TEST(ParquetWriter, UsesOnlyTheSystemAllocatorAndStartsNoThread) {
  const auto threads = [] {
    return std::distance(std::filesystem::directory_iterator("/proc/self/task"), {});
  };
  const auto threads_before = threads();
  arrow::MemoryPool* const default_pool = arrow::default_memory_pool();
  const std::int64_t allocated_before = default_pool->total_bytes_allocated();
  EXPECT_TRUE(
      verify_typed_values(parquet_of(Codec::zstd, {}, records_of(typed_payloads()), sample_columns())));
  EXPECT_EQ(threads(), threads_before);
  if (default_pool != arrow::system_memory_pool()) {
    EXPECT_EQ(default_pool->total_bytes_allocated(), allocated_before);
  }
}

TEST(ParquetWriter, RejectsOffsetAboveInt64Max) {
  const auto writer = make_writer({Format::parquet, Codec::zstd}, sample_origin());
  const Status status = writer->push({"p", 1ULL << 63, "t", kTimestamp, ""});
  ASSERT_FALSE(status);
  EXPECT_EQ(status.error().what.find("partition p offset 9223372036854775808"), 0U);
  EXPECT_TRUE(writer->push({"p", (1ULL << 63) - 1, "t", kTimestamp, ""}));
}

TEST(ParquetWriter, JsonOf200BytesCompressesBelowHalf) {
  std::vector<std::string> payloads;
  for (std::uint64_t i = 0; i < 100'000; ++i)
    payloads.push_back(fmt::format(
        R"({{"trip":"{:032x}","n":{},"km":{}.5,"from":"station-{}","to":"station-{}",)"
        R"("rider":{{"id":{},"plan":"monthly"}},"events":[{},{}],"note":"a ride in the city"}})",
        i * 0x9E37'79B9'7F4A'7C15, i, i % 97, i % 211, i % 389, i * 7919 % 1'000'003, i % 13, i % 17));
  const Bytes object = object_of({Format::parquet, Codec::zstd}, records_of(payloads));
  std::size_t bytes = 0;
  for (const std::string& payload : payloads) bytes += payload.size();
  EXPECT_GT(bytes, 18'000'000U);
  EXPECT_LT(object.size(), bytes / 2);
}

}  // namespace
}  // namespace queen::lake::parquet_writer_test
