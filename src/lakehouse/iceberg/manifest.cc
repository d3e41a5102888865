#include "iceberg/manifest.h"

#include <fmt/format.h>

#include <map>
#include <utility>

#include "base/text.h"
#include "iceberg/avro/avro_file.h"
#include "wire/hex.h"
#include "wire/json.h"

namespace queen::iceberg {
namespace {

using lake::ColumnStatistics;

constexpr int kStatusExisting = 0, kStatusAdded = 1, kStatusDeleted = 2;

// A map from field ids. Avro's own maps have only string keys, so Iceberg uses a list of pairs.
std::string map_field(std::string_view name, int id, int key_id, std::string_view value_type) {
  const std::string pair = avro_record(
      fmt::format("k{}_v{}", key_id, key_id + 1),
      {avro_field("key", key_id, R"("int")"), avro_field("value", key_id + 1, json_string(value_type))});
  return avro_optional(name, id, fmt::format(R"({{"type":"array","logicalType":"map","items":{}}})", pair));
}

std::string partition_type(Partitioning partitioning) {
  if (partitioning == Partitioning::none) return avro_record("r102", {});
  const char* type =
      partitioning == Partitioning::day ? R"({"type":"int","logicalType":"date"})" : R"("int")";
  return avro_record(
      "r102", {avro_optional(partition_field_name(partitioning), partition_field_id(partitioning), type)});
}

std::string entry_schema(Partitioning partitioning) {
  const std::string data_file =
      avro_record("r2", {
                            avro_field("content", 134, R"("int")"),
                            avro_field("file_path", 100, R"("string")"),
                            avro_field("file_format", 101, R"("string")"),
                            avro_field("partition", 102, partition_type(partitioning)),
                            avro_field("record_count", 103, R"("long")"),
                            avro_field("file_size_in_bytes", 104, R"("long")"),
                            map_field("column_sizes", 108, 117, "long"),
                            map_field("value_counts", 109, 119, "long"),
                            map_field("null_value_counts", 110, 121, "long"),
                            map_field("lower_bounds", 125, 126, "bytes"),
                            map_field("upper_bounds", 128, 129, "bytes"),
                        });
  return avro_record("manifest_entry", {
                                           avro_field("status", 0, R"("int")"),
                                           avro_optional("snapshot_id", 1, R"("long")"),
                                           avro_optional("sequence_number", 3, R"("long")"),
                                           avro_optional("file_sequence_number", 4, R"("long")"),
                                           avro_field("data_file", 2, data_file),
                                       });
}

template <class T>
struct ByFieldId {
  static constexpr bool kAllRequired = true;
  static constexpr std::array kFields{wire::field("key").range(0, lake::kTreeFieldIdMax)};
  int key = 0;
  T value{};
  BOOST_DESCRIBE_CLASS(ByFieldId, (), (key, value), (), ())
};

struct FileRecord {
  static constexpr bool kAllRequired = true, kSnakeCase = true;
  int content = 0;
  std::string file_path, file_format;
  std::map<std::string, std::int32_t> partition;  // has at most one field
  std::uint64_t record_count = 0, file_size_in_bytes = 0;
  std::vector<ByFieldId<std::int64_t>> column_sizes{}, value_counts{}, null_value_counts{};
  std::vector<ByFieldId<wire::Hex>> lower_bounds{}, upper_bounds{};
};
BOOST_DESCRIBE_STRUCT(FileRecord, (),
                      (content, file_path, file_format, partition, record_count, file_size_in_bytes,
                       column_sizes, value_counts, null_value_counts, lower_bounds, upper_bounds))

struct EntryRecord {
  static constexpr bool kAllRequired = true, kSnakeCase = true;
  static constexpr std::array kFields{wire::field("status").range(kStatusExisting, kStatusDeleted)};
  int status = 0;
  std::uint64_t snapshot_id = 0, sequence_number = 0, file_sequence_number = 0;
  FileRecord data_file;
};
BOOST_DESCRIBE_STRUCT(EntryRecord, (),
                      (status, snapshot_id, sequence_number, file_sequence_number, data_file))

EntryRecord to_record(const DataFile& file, std::uint64_t snapshot_id, Partitioning spec) {
  FileRecord out{0, file.location, "PARQUET", {}, file.records, file.bytes};
  if (spec != Partitioning::none) out.partition[partition_field_name(spec)] = file.partition;
  // Bounds are values of the records, which may have been erased.
  if (file.deleted) return {kStatusDeleted, snapshot_id, file.snapshot_id, file.snapshot_id, std::move(out)};
  for (const ColumnStatistics& column : file.columns) {
    if (column.stored_bytes != 0) out.column_sizes.push_back({column.field_id, column.stored_bytes});
    out.value_counts.push_back({column.field_id, column.value_count});
    out.null_value_counts.push_back({column.field_id, column.null_count});
    if (column.lower_bound) out.lower_bounds.push_back({column.field_id, *column.lower_bound});
    if (column.upper_bound) out.upper_bounds.push_back({column.field_id, *column.upper_bound});
  }
  const int status = file.snapshot_id == snapshot_id ? kStatusAdded : kStatusExisting;
  return {status, file.snapshot_id, file.snapshot_id, file.snapshot_id, std::move(out)};
}

DataFile from_record(const EntryRecord& entry) {
  const FileRecord& in = entry.data_file;
  DataFile out{in.file_path, entry.snapshot_id, 0, in.record_count, in.file_size_in_bytes, {}};
  for (const Partitioning spec : {Partitioning::day, Partitioning::hour})
    if (const auto found = in.partition.find(partition_field_name(spec)); found != in.partition.end())
      out.partition = found->second;
  std::map<int, ColumnStatistics> columns;
  for (const auto& [id, value] : in.column_sizes) columns[id].stored_bytes = value;
  for (const auto& [id, value] : in.value_counts) columns[id].value_count = value;
  for (const auto& [id, value] : in.null_value_counts) columns[id].null_count = value;
  for (const auto& [id, value] : in.lower_bounds) columns[id].lower_bound = value;
  for (const auto& [id, value] : in.upper_bounds) columns[id].upper_bound = value;
  for (auto& [id, column] : columns) out.columns.emplace_back(std::move(column)).field_id = id;
  return out;
}

}  // namespace

Result<Bytes> encode_manifest(const TableMetadata& table, std::uint64_t snapshot_id,
                              Partitioning partitioning, const std::vector<DataFile>& files) {
  JsonObject header;
  header.text("avro.schema", entry_schema(partitioning)).text("format-version", "2").text("content", "data");
  header.text("schema", table.schema_json(table.schema_id()))
      .text("schema-id", std::to_string(table.schema_id()));
  header.text("partition-spec", encode_partition_fields(partitioning));
  header.text("partition-spec-id", std::to_string(static_cast<int>(partitioning)));
  header.text("queen.table-uuid", table.uuid);
  std::string records;
  for (const DataFile& file : files) records += wire::to_json(to_record(file, snapshot_id, partitioning));
  return encode_avro(header.str(), records);
}

Result<std::vector<DataFile>> decode_manifest(BytesView bytes) {
  std::vector<DataFile> files;
  std::size_t entries = 0;
  auto status = decode_avro(bytes, [&](std::string_view record) -> Status {
    if (entries++ == kManifestFilesMax)
      return Error{Errc::corrupt, fmt::format("the manifest exceeds {} files", kManifestFilesMax)};
    const auto entry = wire::from_json<EntryRecord>(record, "an entry of the manifest");
    if (!entry) return entry.error();
    if (entry->status != kStatusDeleted) files.push_back(from_record(*entry));
    return {};
  });
  if (!status) return std::move(status).error();
  return files;
}

}  // namespace queen::iceberg
