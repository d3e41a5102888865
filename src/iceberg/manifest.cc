#include "iceberg/manifest.h"

#include <fmt/format.h>

#include <map>
#include <utility>

#include "base/text.h"
#include "iceberg/avro/avro_file.h"
#include "json/field_reader.h"
#include "json/writer.h"

namespace queen::iceberg {
namespace {

using lake::ColumnStatistics;

constexpr int kStatusExisting = 0, kStatusAdded = 1;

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

constexpr std::pair<const char*, std::int64_t ColumnStatistics::*> kCountMaps[] = {
    {"value_counts", &ColumnStatistics::value_count}, {"null_value_counts", &ColumnStatistics::null_count}};
constexpr std::pair<const char*, std::optional<Bytes> ColumnStatistics::*> kBoundMaps[] = {
    {"lower_bounds", &ColumnStatistics::lower_bound}, {"upper_bounds", &ColumnStatistics::upper_bound}};

void write_statistics(JsonWriter& json, const std::vector<ColumnStatistics>& columns) {
  const auto key = [&](const ColumnStatistics& column) -> JsonWriter& {
    return json.open('{').name("key").number(column.field_id).name("value");
  };
  json.name("column_sizes").open('[');
  for (const ColumnStatistics& column : columns)
    if (column.stored_bytes != 0) key(column).number(column.stored_bytes).close('}');
  json.close(']');
  for (const auto& [name, count] : kCountMaps) {
    json.name(name).open('[');
    for (const ColumnStatistics& column : columns) key(column).number(column.*count).close('}');
    json.close(']');
  }
  for (const auto& [name, bound] : kBoundMaps) {
    json.name(name).open('[');
    for (const ColumnStatistics& column : columns)
      if (column.*bound) key(column).text(hex_lower(*(column.*bound))).close('}');
    json.close(']');
  }
}

void append_entry(std::string& out, const DataFile& file, std::uint64_t snapshot_id, Partitioning spec) {
  JsonWriter json(out);
  json.open('{').name("status").number(file.snapshot_id == snapshot_id ? kStatusAdded : kStatusExisting);
  for (const char* name : {"snapshot_id", "sequence_number", "file_sequence_number"})
    json.name(name).number(file.snapshot_id);
  json.name("data_file").open('{').name("content").number(0).name("file_path").text(file.location);
  json.name("file_format").text("PARQUET").name("partition").open('{');
  if (spec != Partitioning::none) json.name(partition_field_name(spec)).number(file.partition);
  json.close('}').name("record_count").number(file.records).name("file_size_in_bytes").number(file.bytes);
  write_statistics(json, file.columns);
  json.close('}').close('}');
}

std::vector<ColumnStatistics> read_statistics(FieldReader& file) {
  std::map<int, ColumnStatistics> columns;
  const auto column_of = [&](FieldReader& pair) -> ColumnStatistics& {
    const std::uint64_t id = pair.count("key");
    if (id > lake::kPayloadFieldId + lake::kColumnsMax) pair.fail("has an unknown field id");
    return columns[static_cast<int>(id)];
  };
  file.each("column_sizes", [&](FieldReader& pair) { column_of(pair).stored_bytes = pair.integer("value"); });
  for (const auto& map : kCountMaps)
    file.each(map.first, [&](FieldReader& pair) { column_of(pair).*map.second = pair.integer("value"); });
  for (const auto& map : kBoundMaps)
    file.each(map.first, [&](FieldReader& pair) { column_of(pair).*map.second = pair.hex("value"); });
  std::vector<ColumnStatistics> out;
  for (auto& [id, column] : columns) {
    column.field_id = id;
    out.push_back(std::move(column));
  }
  return out;
}

DataFile read_entry(FieldReader& entry) {
  DataFile out;
  if (entry.count("status") > kStatusAdded) entry.fail("deletes a file");
  out.snapshot_id = entry.count("snapshot_id");
  entry.object("data_file", [&](FieldReader& file) {
    out.location = file.text("file_path");
    out.records = file.count("record_count");
    out.bytes = file.count("file_size_in_bytes");
    out.columns = read_statistics(file);
    file.object("partition", [&](FieldReader& partition) {
      for (const Partitioning spec : {Partitioning::day, Partitioning::hour}) {
        const std::string name = partition_field_name(spec);
        if (partition.has(name)) out.partition = static_cast<std::int32_t>(partition.integer(name));
      }
    });
  });
  return out;
}

}  // namespace

Result<Bytes> encode_manifest(const TableMetadata& table, std::uint64_t snapshot_id,
                              Partitioning partitioning, const std::vector<DataFile>& files) {
  JsonObject header;
  header.text("avro.schema", entry_schema(partitioning)).text("format-version", "2").text("content", "data");
  header.text("schema", encode_schema(table.fields)).text("schema-id", std::to_string(table.fields.size()));
  header.text("partition-spec", encode_partition_fields(partitioning));
  header.text("partition-spec-id", std::to_string(static_cast<int>(partitioning)));
  header.text("queen.table-uuid", table.uuid);
  std::string records;
  for (const DataFile& file : files) append_entry(records, file, snapshot_id, partitioning);
  return encode_avro(header.str(), records);
}

Result<std::vector<DataFile>> decode_manifest(BytesView bytes) {
  std::vector<DataFile> files;
  auto status = decode_avro(bytes, "an entry of the manifest", [&](FieldReader& entry) {
    if (files.size() == kManifestFilesMax) entry.fail(fmt::format("exceeds {} files", kManifestFilesMax));
    files.push_back(read_entry(entry));
  });
  if (!status) return std::move(status).error();
  return files;
}

}  // namespace queen::iceberg
