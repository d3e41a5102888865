#include "lake/statistics.h"

#include <fmt/format.h>
#include <gmock/gmock.h>

#include "lake/tests/lake_test_support.h"

namespace queen::lake::statistics_test {
namespace {

using testing::ElementsAre;

// `<field id> <values> <nulls> <lower> <upper>`, with bounds in hex.
std::vector<std::string> describe(const ObjectStatistics& statistics, int first_field_id = 1) {
  const auto hex = [](const std::optional<Bytes>& bound) { return bound ? hex_lower(*bound) : "-"; };
  std::vector<std::string> lines;
  for (const ColumnStatistics& column : statistics.columns)
    if (column.field_id >= first_field_id)
      lines.push_back(fmt::format("{} {} {} {} {}", column.field_id, column.value_count, column.null_count,
                                  hex(column.lower_bound), hex(column.upper_bound)));
  return lines;
}

TEST(Statistics, BoundsAreInIcebergsSerializationAcrossRowGroups) {
  for (const std::uint64_t rows : {1, 3, 100}) {
    const auto statistics = read_statistics(
        parquet_of(Codec::zstd, {rows, kRowGroupBytesMax}, records_of(typed_payloads()), sample_columns()));
    ASSERT_TRUE(statistics) << statistics.error().what;
    EXPECT_EQ(statistics->typed_columns, sample_columns());
    EXPECT_THAT(describe(*statistics, typed_field_id(0)),
                ElementsAre("6 4 2 00 01", "7 4 1 feffffffffffffff 0001000000000000",
                            "8 4 1 000000000000e0bf 0000000000000c40", "9 4 1 42617269 526f6d65",
                            "10 4 2 c0bdf0ffffffffff 40420f0000000000", "11 4 1 ff7f 0080",
                            "12 4 1 ff7f 0080", "13 4 1 ff7f 0080"));
  }
}

TEST(Statistics, AreTheSameForEveryCodec) {
  const auto current = read_statistics(object_of({Format::parquet, Codec::zstd}, sample_records()));
  EXPECT_EQ(describe(*current)[kOffsetFieldId - 1], "2 4 0 0000000000000000 9003000000000000");
  EXPECT_EQ(describe(read_statistics(golden("parquet-snappy-v4.hex")).value()), describe(*current));
}

TEST(Statistics, NeedOnlyTheFooter) {
  const Bytes object = parquet_of(Codec::snappy, {3, kRowGroupBytesMax}, sample_records());
  const std::size_t start = object.size() - *footer_bytes(object.substr(object.size() - 8));
  const auto statistics = read_statistics(object.substr(start));
  EXPECT_EQ(*statistics, *read_statistics(object));
  EXPECT_EQ(read_statistics(object.substr(start + 1)).error().code, Errc::corrupt);
  std::int64_t stored = 4;
  for (const ColumnStatistics& column : statistics->columns) stored += column.stored_bytes;
  EXPECT_EQ(stored, static_cast<std::int64_t>(start));
}

TEST(Statistics, OneRowGroupWithoutAnUpperBoundLeavesTheObjectWithout) {
  const std::vector<std::string> payloads = {R"("a")", '"' + std::string(65, '\x7F') + '"'};
  const auto statistics = read_statistics(parquet_of(Codec::zstd, {1, kRowGroupBytesMax},
                                                     records_of(payloads), {{"text", ""}, {"absent", "/a"}}));
  EXPECT_THAT(describe(*statistics, typed_field_id(0)), ElementsAre("6 2 0 61 -", "7 2 2 - -"));
}

TEST(Statistics, NanIsNeverABound) {
  Bytes object = parquet_of(Codec::zstd, {}, records_of({"1.5", "2.5"}), {{"x", "", ColumnType::float64}});
  const Bytes maximum = *hex_decode("0000000000000440");
  for (auto at = object.find(maximum); at != Bytes::npos; at = object.find(maximum))
    object.replace(at, maximum.size(), *hex_decode("000000000000f87f"));
  EXPECT_THAT(describe(*read_statistics(object), typed_field_id(0)), ElementsAre("6 2 0 000000000000f83f -"));
}

}  // namespace
}  // namespace queen::lake::statistics_test
