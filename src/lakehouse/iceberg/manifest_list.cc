#include "iceberg/manifest_list.h"

#include <fmt/format.h>

#include <utility>

#include "iceberg/avro/avro_file.h"
#include "wire/hex.h"
#include "wire/json.h"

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

struct PartitionSummary {
  static constexpr bool kAllRequired = true, kSnakeCase = true;
  bool contains_null = false, contains_nan = false;
  wire::Hex lower_bound, upper_bound;  // int32, little-endian
};
BOOST_DESCRIBE_STRUCT(PartitionSummary, (), (contains_null, contains_nan, lower_bound, upper_bound))

struct ListRecord {
  static constexpr bool kAllRequired = true, kSnakeCase = true;
  std::string manifest_path;
  std::uint64_t manifest_length = 0, partition_spec_id = 0, content = 0;
  std::uint64_t sequence_number = 0, min_sequence_number = 0, added_snapshot_id = 0;
  std::uint64_t added_files_count = 0, added_rows_count = 0, existing_files_count = 0,
                existing_rows_count = 0;
  std::uint64_t deleted_files_count = 0, deleted_rows_count = 0;
  std::vector<PartitionSummary> partitions{};
};
BOOST_DESCRIBE_STRUCT(ListRecord, (),
                      (manifest_path, manifest_length, partition_spec_id, content, sequence_number,
                       min_sequence_number, added_snapshot_id, added_files_count, added_rows_count,
                       existing_files_count, existing_rows_count, deleted_files_count, deleted_rows_count,
                       partitions))

ListRecord to_record(const ManifestFile& in) {
  const auto spec_id = static_cast<std::uint64_t>(in.partitioning);
  ListRecord out{in.location,
                 in.bytes,
                 spec_id,
                 0,
                 in.snapshot_id,
                 in.oldest_snapshot_id,
                 in.snapshot_id,
                 in.added_files,
                 in.added_records,
                 in.existing_files,
                 in.existing_records,
                 in.deleted_files,
                 in.deleted_records};
  if (in.partitioning == Partitioning::none) return out;
  PartitionSummary& summary = out.partitions.emplace_back();
  append_le(summary.lower_bound, in.partition_min);
  append_le(summary.upper_bound, in.partition_max);
  return out;
}

Status read_list_record(std::string_view record, ManifestFile& out) {
  const auto in = wire::from_json<ListRecord>(record, "an entry of the manifest list");
  if (!in) return in.error();
  const auto partitioning = partitioning_of(in->partition_spec_id);
  if (!partitioning) return Error{Errc::corrupt, "the manifest list has an unknown partition_spec_id"};
  out = {in->manifest_path,     in->manifest_length,      *partitioning,
         in->added_snapshot_id, in->min_sequence_number,  in->added_files_count,
         in->added_rows_count,  in->existing_files_count, in->existing_rows_count};
  out.deleted_files = in->deleted_files_count;
  out.deleted_records = in->deleted_rows_count;
  for (const PartitionSummary& summary : in->partitions) {
    ByteReader lower(summary.lower_bound), upper(summary.upper_bound);
    out.partition_min = lower.le<std::int32_t>();
    out.partition_max = upper.le<std::int32_t>();
    if (!lower.done() || !upper.done())
      return Error{Errc::corrupt, "the manifest list has a bound that is not 4 bytes long"};
  }
  return {};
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
  for (const ManifestFile& manifest : manifests) records += wire::to_json(to_record(manifest));
  return encode_avro(header.str(), records);
}

Result<std::vector<ManifestFile>> decode_manifest_list(BytesView bytes) {
  std::vector<ManifestFile> manifests;
  auto status = decode_avro(
      bytes, [&](std::string_view record) { return read_list_record(record, manifests.emplace_back()); });
  if (!status) return std::move(status).error();
  return manifests;
}

}  // namespace queen::iceberg
