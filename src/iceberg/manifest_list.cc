#include "iceberg/manifest_list.h"

#include <fmt/format.h>

#include <utility>

#include "base/text.h"
#include "iceberg/avro/avro_file.h"
#include "json/field_reader.h"
#include "json/writer.h"

namespace queen::iceberg {
namespace {

std::string list_schema() {
  const std::string summary = avro_record("r508", {
                                                      avro_field("contains_null", 509, R"("boolean")"),
                                                      avro_optional("contains_nan", 518, R"("boolean")"),
                                                      avro_optional("lower_bound", 510, R"("bytes")"),
                                                      avro_optional("upper_bound", 511, R"("bytes")"),
                                                  });
  const std::string summaries = fmt::format(R"({{"type":"array","element-id":508,"items":{}}})", summary);
  return avro_record("manifest_file", {
                                          avro_field("manifest_path", 500, R"("string")"),
                                          avro_field("manifest_length", 501, R"("long")"),
                                          avro_field("partition_spec_id", 502, R"("int")"),
                                          avro_field("content", 517, R"("int")"),
                                          avro_field("sequence_number", 515, R"("long")"),
                                          avro_field("min_sequence_number", 516, R"("long")"),
                                          avro_field("added_snapshot_id", 503, R"("long")"),
                                          avro_field("added_files_count", 504, R"("int")"),
                                          avro_field("existing_files_count", 505, R"("int")"),
                                          avro_field("deleted_files_count", 506, R"("int")"),
                                          avro_field("added_rows_count", 512, R"("long")"),
                                          avro_field("existing_rows_count", 513, R"("long")"),
                                          avro_field("deleted_rows_count", 514, R"("long")"),
                                          avro_optional("partitions", 507, summaries),
                                      });
}

std::string encode_partition_bound(std::int32_t partition) {
  Bytes bytes;
  append_le(bytes, partition);
  return hex_lower(bytes);
}

std::int32_t read_partition_bound(FieldReader& summary, std::string_view field) {
  const Bytes bytes = summary.hex(field);
  ByteReader reader(bytes);
  const auto partition = reader.le<std::int32_t>();
  if (!reader.done()) summary.fail("has a bound that is not 4 bytes long");
  return partition;
}

void append_manifest_file(std::string& out, const ManifestFile& manifest) {
  JsonWriter json(out);
  json.open('{').name("manifest_path").text(manifest.location).name("manifest_length").number(manifest.bytes);
  json.name("partition_spec_id").number(static_cast<int>(manifest.partitioning)).name("content").number(0);
  json.name("sequence_number").number(manifest.snapshot_id);
  json.name("min_sequence_number").number(manifest.oldest_snapshot_id);
  json.name("added_snapshot_id").number(manifest.snapshot_id);
  json.name("added_files_count").number(manifest.added_files);
  json.name("added_rows_count").number(manifest.added_records);
  json.name("existing_files_count").number(manifest.existing_files);
  json.name("existing_rows_count").number(manifest.existing_records);
  json.name("deleted_files_count").number(0).name("deleted_rows_count").number(0);
  json.name("partitions").open('[');
  if (manifest.partitioning != Partitioning::none) {
    json.open('{').name("contains_null").boolean(false).name("contains_nan").boolean(false);
    json.name("lower_bound").text(encode_partition_bound(manifest.partition_min));
    json.name("upper_bound").text(encode_partition_bound(manifest.partition_max)).close('}');
  }
  json.close(']').close('}');
}

ManifestFile read_manifest_file(FieldReader& fields) {
  ManifestFile out;
  out.location = fields.text("manifest_path");
  out.bytes = fields.count("manifest_length");
  const auto partitioning = partitioning_of(fields.count("partition_spec_id"));
  if (!partitioning) fields.fail("has an unknown partition_spec_id");
  out.partitioning = partitioning.value_or(Partitioning::none);
  out.snapshot_id = fields.count("added_snapshot_id");
  out.oldest_snapshot_id = fields.count("min_sequence_number");
  out.added_files = fields.count("added_files_count");
  out.added_records = fields.count("added_rows_count");
  out.existing_files = fields.count("existing_files_count");
  out.existing_records = fields.count("existing_rows_count");
  fields.each("partitions", [&](FieldReader& summary) {
    out.partition_min = read_partition_bound(summary, "lower_bound");
    out.partition_max = read_partition_bound(summary, "upper_bound");
  });
  return out;
}

}  // namespace

Result<Bytes> encode_manifest_list(const TableMetadata& table, const Snapshot& snapshot,
                                   const std::vector<ManifestFile>& manifests) {
  const std::string id = std::to_string(snapshot.id);
  JsonObject header;
  header.text("avro.schema", list_schema()).text("format-version", "2");
  header.text("snapshot-id", id).text("sequence-number", id).text("queen.table-uuid", table.uuid);
  if (snapshot.parent_id != 0) header.text("parent-snapshot-id", std::to_string(snapshot.parent_id));
  std::string records;
  for (const ManifestFile& manifest : manifests) append_manifest_file(records, manifest);
  return encode_avro(header.str(), records);
}

Result<std::vector<ManifestFile>> decode_manifest_list(BytesView bytes) {
  std::vector<ManifestFile> manifests;
  auto status = decode_avro(bytes, "an entry of the manifest list",
                            [&](FieldReader& entry) { manifests.push_back(read_manifest_file(entry)); });
  if (!status) return std::move(status).error();
  return manifests;
}

}  // namespace queen::iceberg
