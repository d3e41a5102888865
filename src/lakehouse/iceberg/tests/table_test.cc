#include <fmt/ranges.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/ids.h"
#include "base/varint.h"
#include "iceberg/avro/avro_file.h"
#include "iceberg/tests/table_in_memory.h"
#include "lake/tests/tree_test_support.h"

namespace queen::iceberg::test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

DataFile sample_file(std::uint64_t number) {
  return {.location = fmt::format("s3://lake/queue=a%20b/{}.parquet", number),
          .records = 3,
          .bytes = 900,
          .columns = {{1, 40, 3, 0, Bytes("a\0\xff", 3), ""}, {5, 0, 3, 3, std::nullopt, std::nullopt}}};
}

void append(TableInMemory& memory, std::size_t files = 1, std::int64_t window_us = kHourUs) {
  const std::int64_t ts = kStartUs + static_cast<std::int64_t>(memory.table.snapshot_id()) * window_us;
  SnapshotBuilder builder = memory.begin(ts + 1);
  for (std::size_t i = 0; i < files; ++i) builder.add_file(sample_file(i), ts, ts);
  memory.commit(std::move(builder));
}

// The digest is the example of FIPS 180-2.
TEST(FileNames, HoldACryptographicHash) {
  EXPECT_EQ(make_file("t", 7, FileKind::metadata, "abc").location,
            "t/metadata/0000000007-ba7816bf8f01cfea414140de5dae2223.metadata.json");
}

TEST(IcebergTable, FilesDecodeToWhatWasWritten) {
  TableInMemory memory;
  append(memory);
  SnapshotBuilder builder = memory.begin(kStartUs, Partitioning::day);
  ASSERT_TRUE(builder.add_fields({{"total", "", lake::ColumnType::decimal, 12, 2}}));
  builder.add_file(sample_file(7), kStartUs, kStartUs);
  builder.count_lost_records(4);
  builder.count_omitted_windows(2);
  memory.commit(std::move(builder));

  const TableMetadata& metadata = memory.table.metadata;
  EXPECT_EQ(parse_table_metadata(memory.files.at(memory.metadata_location)).value(), metadata);
  EXPECT_EQ(decode_manifest_list(memory.files.at(metadata.snapshots.back().manifest_list)).value(),
            memory.table.manifests);
  DataFile expected = sample_file(7);
  expected.snapshot_id = 2;
  expected.partition = 500'000 / 24;
  EXPECT_THAT(decode_manifest(memory.files.at(memory.table.manifests.back().location)).value(),
              ElementsAre(expected));
}

TEST(IcebergTable, MetadataIsDecompressedWithinALimit) {
  TableInMemory memory;
  append(memory);
  const Bytes& file = memory.files.at(memory.metadata_location);
  const std::string json = encode(memory.table.metadata);
  EXPECT_EQ(metadata_json(file, json.size()).value(), json);
  EXPECT_EQ(parse_table_metadata(file, json.size() - 1).error().code, Errc::corrupt);
}

// With the sink's defaults, a queue that is never idle has a window every five minutes.
TEST(IcebergTable, TheFirstDayOfAQuietQueueWritesLessThan5MB) {
  TableInMemory memory;
  memory.location = "s3://lake/queen/_queen/tenant=00000000-0000-0000-0000-000000000001/queue=orders/iceberg";
  memory.snapshot_age_us = 24 * kHourUs;
  for (std::int64_t window = 0; window < 288; ++window) append(memory, 1, kHourUs / 12);
  EXPECT_EQ(memory.table.metadata.snapshots.size(), 288U);
  EXPECT_LT(memory.bytes_written, 5'000'000U);
}

// The name holds the hash of the metadata, which holds the hashes of all other files.
TEST(IcebergTable, BytesAreStable) {
  TableInMemory memory;
  memory.metadata_kind = FileKind::metadata;
  append(memory);
  EXPECT_EQ(memory.metadata_location,
            "s3://lake/table/metadata/0000000001-15ef579d16bfded488e99001d45f4fca.metadata.json");
}

TEST(IcebergTable, AvroSchemaKeepsTheAttributesThatReadersNeed) {
  TableInMemory memory;
  append(memory);
  const Bytes& manifest = memory.files.at(memory.table.manifests.at(0).location);
  EXPECT_THAT(manifest, HasSubstr(R"("name":"lower_bounds","field-id":125)"));
  EXPECT_THAT(manifest, HasSubstr(R"("logicalType":"map")"));
}

TEST(IcebergTable, MergeKeepsTheSnapshotOfEachFile) {
  TableInMemory memory;
  for (int i = 0; i < 8; ++i) append(memory);
  ASSERT_EQ(memory.table.manifests.size(), 1U);
  const ManifestFile& merged = memory.table.manifests[0];
  EXPECT_EQ(std::tuple(merged.added_files, merged.existing_files, merged.existing_records),
            std::tuple(1, 7, 21));
  EXPECT_EQ(std::tuple(merged.oldest_snapshot_id, merged.partition_min, merged.partition_max),
            std::tuple(1, 500'000, 500'007));
  const auto files = decode_manifest(memory.files.at(merged.location)).value();
  for (std::size_t i = 0; i < 8; ++i) EXPECT_EQ(files.at(i).snapshot_id, i + 1);
}

TEST(IcebergTable, RemovalKeepsTheOtherEntriesAndListsDeletedOnesForOneSnapshot) {
  TableInMemory memory;
  append(memory, 2);
  SnapshotBuilder builder = memory.begin(kStartUs);
  std::set<std::string> locations{sample_file(0).location, "absent"};
  ASSERT_TRUE(builder.remove_files(0, memory.files.at(builder.manifests()[0].location), locations));
  EXPECT_THAT(locations, ElementsAre("absent"));
  memory.commit(std::move(builder));
  const Table& table = memory.table;
  EXPECT_EQ(parse_table_metadata(memory.files.at(memory.metadata_location)).value(), table.metadata);
  EXPECT_EQ(table.metadata.snapshots.back().total, (Totals{1, 3, 900}));
  EXPECT_EQ(table.manifests.at(0).deleted_records, 3U);
  EXPECT_EQ(decode_manifest(memory.files.at(table.manifests.at(1).location)).value().at(0).snapshot_id, 1U);
  append(memory);
  for (const ManifestFile& manifest : table.manifests) EXPECT_EQ(manifest.deleted_files, 0U);
}

TEST(IcebergTable, LargeWindowIsSplitIntoManifests) {
  TableInMemory memory;
  SnapshotBuilder builder = memory.begin(kStartUs);
  for (std::size_t i = 0; i <= kManifestFilesMax; ++i) builder.add_file({}, 0, 0);
  memory.commit(std::move(builder));
  ASSERT_EQ(memory.table.manifests.size(), 2U);
  EXPECT_EQ(memory.table.manifests[0].files(), kManifestFilesMax);
}

// Runs only the policy, with windows of random sizes.
TEST(IcebergTable, ManifestsAndRewritesStayFewAtAnyAge) {
  for (const std::uint64_t files_max : {1, 5, 100, 2048}) {
    SeededRandom random(files_max);
    std::vector<ManifestFile> manifests;
    std::uint64_t added = 0, written = 0;
    for (int k = 1; k <= 10'000; ++k) {
      ManifestFile next;
      next.added_files = 1 + random.next() % files_max;
      added += next.added_files;
      for (auto n = manifests_to_merge(manifests, next.partitioning, next.files()); n > 0; --n) {
        next.existing_files += manifests.back().files();
        manifests.pop_back();
      }
      ASSERT_LE(next.files(), kManifestFilesMax);
      written += next.files();
      manifests.push_back(next);
      ASSERT_LE(manifests.size(), 28 + added / (kManifestFilesMax / 4)) << files_max;
    }
    EXPECT_LE(written, 6 * added) << files_max;
  }
}

TEST(IcebergTable, OldSnapshotsAndTheirSchemasAreDropped) {
  TableInMemory memory;
  append(memory);
  for (std::size_t i = 0; i < SnapshotOptions().snapshots_min; ++i) {
    SnapshotBuilder builder = memory.begin(kStartUs);
    ASSERT_TRUE(builder.add_fields({{"n", "", lake::ColumnType::int64}}));
    memory.commit(std::move(builder));
  }
  const std::vector<Snapshot>& snapshots = memory.table.metadata.snapshots;
  ASSERT_EQ(snapshots.size(), SnapshotOptions().snapshots_min);
  EXPECT_EQ(snapshots.front().id, 2U);
  EXPECT_EQ(snapshots.back().total.records, 3U);
  EXPECT_EQ(snapshots.back().timestamp_ms, kStartUs / 1000 + 101) << "rounded up, and strictly increasing";
  EXPECT_THAT(encode(memory.table.metadata), ::testing::Not(HasSubstr(R"("schema-id":0)")));
}

TEST(IcebergTable, FileThatSpansPartitionsGetsACoarserSpec) {
  EXPECT_EQ(fit_partitioning(Partitioning::hour, 0, kHourUs - 1), Partitioning::hour);
  EXPECT_EQ(fit_partitioning(Partitioning::hour, 0, kHourUs), Partitioning::day);
  EXPECT_EQ(fit_partitioning(Partitioning::hour, -1, 0), Partitioning::none);
  EXPECT_EQ(fit_partitioning(Partitioning::day, 0, 0), Partitioning::day);
  EXPECT_EQ(fit_partitioning(Partitioning::none, 0, 0), Partitioning::none);
}

TEST(IcebergTable, FieldIdsNeverChangeTheirMeaning) {
  SnapshotBuilder builder = TableInMemory().begin(kStartUs);
  EXPECT_TRUE(builder.add_fields({{"a", ""}, {"b", ""}}));
  EXPECT_TRUE(builder.add_fields({{"a", ""}}));
  EXPECT_FALSE(builder.add_fields({{"a", ""}, {"b", "", lake::ColumnType::int64}, {"c", ""}}));
  EXPECT_EQ(std::move(builder).finish(FileKind::metadata)->table.metadata.fields.size(), 2U);
}

TEST(IcebergTable, ATreeHasNestedTypesAndDecodesToWhatWasWritten) {
  const lake::Columns tree = lake::after({}, {R"({"items":[{"sku":"a"}],"prices":{"2031":1.5}})"});
  TableInMemory memory;
  SnapshotBuilder builder = memory.begin(kStartUs);
  ASSERT_TRUE(builder.add_fields(fields_of(tree)));
  memory.commit(std::move(builder));

  const TableMetadata& metadata = memory.table.metadata;
  const std::string json = encode(metadata);
  EXPECT_THAT(json, HasSubstr(R"("name":"items","required":false,"type":{"type":"list","element-id":)"));
  EXPECT_THAT(json, HasSubstr(R"("name":"prices","required":false,"type":{"type":"map","key-id":)"));
  EXPECT_THAT(json, HasSubstr(R"("name":"_misfits")"));
  EXPECT_EQ(parse_table_metadata(memory.files.at(memory.metadata_location)).value(), metadata);
}

TEST(IcebergTable, MergeRejectsAnotherManifest) {
  TableInMemory memory;
  for (int i = 0; i < 7; ++i) append(memory);
  SnapshotBuilder builder = memory.begin(kStartUs);
  builder.add_file(sample_file(0), kStartUs, kStartUs);
  const std::vector<Bytes> inputs(7, memory.files.at(builder.merge_inputs().at(0)));
  EXPECT_EQ(builder.write_manifest(inputs).error().code, Errc::corrupt);
}

TEST(IcebergTable, TruncatedFilesYieldNoEntries) {
  TableInMemory memory;
  append(memory);
  const BytesView manifest = memory.files.at(memory.table.manifests.at(0).location);
  for (std::size_t size = 0; size < manifest.size(); size += 37) {
    const auto files = decode_manifest(manifest.substr(0, size));
    EXPECT_TRUE(!files || files->empty()) << size;
  }
  const BytesView metadata = memory.files.at(memory.metadata_location);
  EXPECT_FALSE(parse_table_metadata(metadata.substr(0, metadata.size() - 1)));
  EXPECT_FALSE(decode_manifest_list(manifest));
}

TEST(IcebergAvro, RecordThatExpandsBeyondTheLimitIsRejected) {
  const auto encode_nulls = [](std::size_t count) {
    const std::string header = R"({"avro.schema": "{\"type\":\"array\",\"items\":\"null\"}"})";
    return encode_avro(header, fmt::format("[{}]", fmt::join(std::vector<int>(count), ","))).value();
  };
  EXPECT_THAT(decode_manifest(encode_nulls(10)).error().what, HasSubstr("must be an object"));
  EXPECT_THAT(decode_manifest(encode_nulls(200'000)).error().what, HasSubstr("cannot decode Avro"));
}

TEST(IcebergAvro, BlocksThatYieldNothingAreRejected) {
  const Bytes header = encode_avro(R"({"avro.schema": "\"int\""})", "").value();
  const auto file_with = [&header](int empty_blocks) {
    Bytes deflated, file = header + '\2';  // one record
    while (empty_blocks-- > 0) deflated.append("\0\0\0\xff\xff", 5);
    deflated.append("\1\1\0\xfe\xff\2", 6);
    append_varint(file, 2 * deflated.size());
    return file + deflated + header.substr(header.size() - 16);
  };
  const auto accept = [](std::string_view) { return Status(); };
  EXPECT_TRUE(decode_avro(file_with(100), accept));
  EXPECT_THAT(decode_avro(file_with(800'000), accept).error().what, HasSubstr("too many frames or blocks"));
}

TEST(IcebergAvro, AFieldThatTakesNoBytesIsRejected) {
  const std::string schema =
      avro_record("r", {avro_field("a", 1, R"("null")"), avro_field("b", 2, R"("int")")});
  const Bytes file = encode_avro(fmt::format(R"({{"avro.schema": {:?}}})", schema), R"({"b": 1})").value();
  EXPECT_THAT(decode_manifest(file).error().what, HasSubstr("has the type null"));
}

TEST(IcebergFileNames, NameSnapshotAndContent) {
  const File file = make_file("s3://lake/t", 57, FileKind::metadata, "{}");
  EXPECT_EQ(snapshot_of(file.location), 57U);
  EXPECT_TRUE(matches_name(file.location, "{}"));
  EXPECT_FALSE(matches_name(file.location, "{ }"));
  const File hint = make_version_hint(file.location);
  EXPECT_EQ(key_of(hint.location, "lake"), "t/metadata/version-hint.text");
  EXPECT_EQ(key_of(hint.location, "lak"), std::nullopt);
  EXPECT_EQ(snapshot_of(hint.location), std::nullopt);
  EXPECT_EQ(hinted_metadata("s3://lake/t", hint.content), file.location);
}

}  // namespace
}  // namespace queen::iceberg::test
