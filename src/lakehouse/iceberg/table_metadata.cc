#include "iceberg/table_metadata.h"

#include <algorithm>
#include <map>
#include <ranges>
#include <utility>

#include "base/strings.h"
#include "compression/gzip.h"
#include "iceberg/file_names.h"
#include "wire/json.h"

namespace queen::iceberg {
namespace {

constexpr std::int64_t kTimestampMsMax = INT64_MAX / 1000;
// The `last-partition-id` of a table that never had a partition field.
constexpr int kNoPartitionFieldId = 999;

// `inventory` is that of the snapshot before it in the file.
void write_summary(JsonWriter& json, const Snapshot& snapshot, std::string_view inventory) {
  json.open('{').name("operation").text(snapshot.operation);
  if (snapshot.removed.files > 0) {
    json.name("deleted-data-files").digits(snapshot.removed.files);
    json.name("deleted-records").digits(snapshot.removed.records);
    json.name("removed-files-size").digits(snapshot.removed.bytes);
  }
  if (snapshot.inventory != inventory) json.name("queen.inventory").text(snapshot.inventory);
  json.name("added-data-files").digits(snapshot.added.files);
  json.name("added-records").digits(snapshot.added.records);
  json.name("added-files-size").digits(snapshot.added.bytes);
  json.name("total-data-files").digits(snapshot.total.files);
  json.name("total-records").digits(snapshot.total.records);
  json.name("total-files-size").digits(snapshot.total.bytes);
  json.name("queen.window").digits(snapshot.id);
  json.name("queen.lost-records").digits(snapshot.lost_records).close('}');
}

// The two arrays with an element for each snapshot, and what follows each.
enum class SnapshotList : bool { snapshots, log };
constexpr std::string_view kAfterSnapshots = R"(],"snapshot-log":[)", kAfterLog = R"(],"metadata-log":[]})";

// Returns the elements from `first` on and before `end`, with their leading commas.
std::string list_text(SnapshotList list, const std::vector<Snapshot>& snapshots, std::size_t first,
                      std::size_t end) {
  std::string out = first > 0 && first < end ? "," : "";
  JsonWriter json(out);
  for (std::size_t i = first; i < end; ++i) {
    const Snapshot& snapshot = snapshots[i];
    json.open('{').name("snapshot-id").number(snapshot.id);
    if (list == SnapshotList::log) {
      json.name("timestamp-ms").number(snapshot.timestamp_ms).close('}');
      continue;
    }

    json.name("sequence-number").number(snapshot.id);
    if (snapshot.parent_id != 0) json.name("parent-snapshot-id").number(snapshot.parent_id);
    json.name("timestamp-ms").number(snapshot.timestamp_ms).name("schema-id").number(snapshot.schema_id);
    write_summary(json.name("manifest-list").text(snapshot.manifest_list).name("summary"), snapshot,
                  i > 0 ? std::string_view(snapshots[i - 1].inventory) : "");
    json.close('}');
  }
  return out;
}

// Returns the schemas that a snapshot still refers to, and the current one last.
std::set<std::size_t> kept_schema_ids(const TableMetadata& metadata) {
  std::set<std::size_t> ids{metadata.schema_id()};
  for (const Snapshot& snapshot : metadata.snapshots) ids.insert(snapshot.schema_id);
  return ids;
}

void write_schemas(JsonWriter& json, const TableMetadata& metadata) {
  int last_id =
      std::max(metadata.fields.last_field_id(), metadata.message_columns ? lake::kHeaderValueFieldId : 0);
  if (metadata.plain_schema)
    lake::each_column(metadata.plain_schema->columns,
                      [&last_id](const lake::Column& column) { last_id = std::max(last_id, column.id); });

  json.name("last-column-id").number(last_id);
  json.name("current-schema-id").number(metadata.schema_id()).name("schemas").open('[');
  for (const std::size_t id : kept_schema_ids(metadata)) json.raw(metadata.schema_json(id));
  json.close(']');
}

void write_specs(JsonWriter& json, const TableMetadata& metadata) {
  int last_field_id = kNoPartitionFieldId;
  json.name("default-spec-id").number(static_cast<int>(metadata.partitioning));
  json.name("partition-specs").open('[');
  for (const Partitioning spec : metadata.specs) {
    json.open('{').name("spec-id").number(static_cast<int>(spec));
    json.name("fields").raw(encode_partition_fields(spec)).close('}');
    if (spec != Partitioning::none) last_field_id = std::max(last_field_id, partition_field_id(spec));
  }
  json.close(']').name("last-partition-id").number(last_field_id);
}

// The parts of the metadata that are read back. The rest follows from them.
using Properties = std::map<std::string, std::string>;

struct StoredField {
  static constexpr bool kAllRequired = true;
  int id = 0;
  std::string name;
  JsonValue type;
};
BOOST_DESCRIBE_STRUCT(StoredField, (), (id, name, type))

struct StoredSchema {
  static constexpr bool kAllRequired = true;
  static constexpr std::array kFields{wire::field("schema_id").named("schema-id")};
  std::uint64_t schema_id = 0;
  std::vector<StoredField> fields;
};
BOOST_DESCRIBE_STRUCT(StoredSchema, (), (schema_id, fields))

struct StoredSpec {
  static constexpr bool kAllRequired = true;
  static constexpr std::array kFields{wire::field("spec_id").named("spec-id")};
  std::uint64_t spec_id = 0;
};
BOOST_DESCRIBE_STRUCT(StoredSpec, (), (spec_id))

struct StoredSnapshot {
  static constexpr bool kAllRequired = true;
  static constexpr std::array kFields{
      wire::field("snapshot_id").named("snapshot-id"), wire::field("schema_id").named("schema-id"),
      wire::field("parent_snapshot_id").named("parent-snapshot-id"),
      wire::field("timestamp_ms").named("timestamp-ms"), wire::field("manifest_list").named("manifest-list")};
  std::uint64_t snapshot_id = 0, schema_id = 0;
  std::optional<std::uint64_t> parent_snapshot_id;
  std::int64_t timestamp_ms = 0;
  std::string manifest_list;
  Properties summary;
};
BOOST_DESCRIBE_STRUCT(StoredSnapshot, (),
                      (snapshot_id, schema_id, parent_snapshot_id, timestamp_ms, manifest_list, summary))

struct StoredMetadata {
  static constexpr bool kAllRequired = true;
  static constexpr std::array kFields{wire::field("format_version").named("format-version"),
                                      wire::field("current_schema_id").named("current-schema-id"),
                                      wire::field("default_spec_id").named("default-spec-id"),
                                      wire::field("current_snapshot_id").named("current-snapshot-id"),
                                      wire::field("table_uuid").named("table-uuid"),
                                      wire::field("last_column_id").named("last-column-id"),
                                      wire::field("partition_specs").named("partition-specs")};
  std::uint64_t format_version = 0, current_schema_id = 0, default_spec_id = 0, current_snapshot_id = 0;
  std::optional<int> last_column_id;
  std::string table_uuid, location;
  std::vector<StoredSchema> schemas;
  std::vector<StoredSpec> partition_specs;
  Properties properties;
  std::vector<StoredSnapshot> snapshots;
};
BOOST_DESCRIBE_STRUCT(StoredMetadata, (),
                      (format_version, current_schema_id, default_spec_id, current_snapshot_id,
                       last_column_id, table_uuid, location, schemas, partition_specs, properties, snapshots))

Error corrupt_metadata(const std::string& why) {
  return {Errc::corrupt, "the table metadata " + why};
}

// Summaries and properties hold numbers as text.
Status read_digits(Properties& properties, const std::string& name, std::uint64_t& value) {
  const auto number = to_number<std::uint64_t>(properties[name]);
  if (!number) return corrupt_metadata("has a field " + name + " that is not a number");
  value = *number;
  return {};
}

// Schemas are in ascending order, so the last of each revision has all its fields.
Status read_schemas(const StoredMetadata& in, TableMetadata& out) {
  for (const StoredSchema& schema : in.schemas) {
    const std::size_t revision = schema.schema_id / kRevisionSchemaId;
    if (revision > std::size_t{lake::kTreeRevisionMax}) return corrupt_metadata("has an unknown schema-id");
    Fields& fields =
        revision == in.current_schema_id / kRevisionSchemaId ? out.fields : out.earlier_fields[revision];
    fields.clear();
    fields.revision = static_cast<int>(revision);
    if (fields.is_tree()) fields.last_id = in.last_column_id.value_or(0);
    for (const auto& [id, name, type] : schema.fields) {
      if (!lake::is_typed_field_id(id)) continue;
      fields.push_back({.name = name, .pointer = "", .id = revision == 0 ? 0 : id});
      if (!parse_field_type(type, fields.back())) return corrupt_metadata("has a field of an unknown type");
    }
  }
  return {};
}

Status read_snapshot(StoredSnapshot& in, Snapshot& out) {
  out = {in.snapshot_id,
         in.parent_snapshot_id.value_or(0),
         in.timestamp_ms,
         in.manifest_list,
         in.schema_id,
         {},
         {}};
  if (out.id <= out.parent_id) return corrupt_metadata("has a snapshot that is not newer than its parent");
  if (out.timestamp_ms > kTimestampMsMax) return corrupt_metadata("has a timestamp-ms that is out of range");
  out.operation = in.summary["operation"];
  out.inventory = in.summary["queen.inventory"];
  for (const char* name : {"deleted-data-files", "deleted-records", "removed-files-size"})
    in.summary.try_emplace(name, "0");
  for (const auto& [name, value] : {std::pair{"added-data-files", &out.added.files},
                                    {"deleted-data-files", &out.removed.files},
                                    {"deleted-records", &out.removed.records},
                                    {"removed-files-size", &out.removed.bytes},
                                    {"added-records", &out.added.records},
                                    {"added-files-size", &out.added.bytes},
                                    {"total-data-files", &out.total.files},
                                    {"total-records", &out.total.records},
                                    {"total-files-size", &out.total.bytes},
                                    {"queen.lost-records", &out.lost_records}})
    if (Status status = read_digits(in.summary, name, *value); !status) return status;
  return {};
}

}  // namespace

const Fields* TableMetadata::fields_for(std::size_t schema) const {
  if (schema / kRevisionSchemaId == static_cast<std::size_t>(fields.revision)) return &fields;
  const auto found = earlier_fields.find(schema / kRevisionSchemaId);
  return found != earlier_fields.end() ? &found->second : nullptr;
}

std::size_t TableMetadata::schema_bytes() const {
  std::size_t bytes = 0;
  for (const std::size_t id : kept_schema_ids(*this)) bytes += schema_json(id).size();
  return bytes;
}

namespace {

std::string text_before_snapshots(const TableMetadata& metadata) {
  std::string out;
  JsonWriter json(out);
  const Snapshot& current = metadata.snapshots.back();
  json.open('{').name("format-version").number(2).name("table-uuid").text(metadata.uuid);
  json.name("location").text(metadata.location).name("last-sequence-number").number(current.id);
  json.name("last-updated-ms").number(current.timestamp_ms);
  write_schemas(json, metadata);
  write_specs(json, metadata);
  json.name("default-sort-order-id").number(0).name("sort-orders").raw(R"([{"order-id":0,"fields":[]}])");
  json.name("properties").open('{');
  json.name("schema.name-mapping.default")
      .text(metadata.plain_schema ? encode_name_mapping(*metadata.plain_schema)
                                  : encode_name_mapping(metadata.fields, metadata.schema_id()));
  json.name("queen.windows-omitted").digits(metadata.windows_omitted).close('}');
  json.name("current-snapshot-id").number(current.id);
  json.name("refs").open('{').name("main").open('{').name("snapshot-id").number(current.id);
  json.name("type").text("branch").close('}').close('}');
  json.name("snapshots").open('[');
  return out;
}

}  // namespace

std::string encode(const TableMetadata& metadata) {
  const std::vector<Snapshot>& all = metadata.snapshots;
  std::string out = text_before_snapshots(metadata);
  out.append(list_text(SnapshotList::snapshots, all, 0, all.size())).append(kAfterSnapshots);
  return out.append(list_text(SnapshotList::log, all, 0, all.size())).append(kAfterLog);
}

struct MetadataCompressor::Run {
  compression::GzipPiece snapshots, log;
};

Bytes MetadataCompressor::compress(const TableMetadata& metadata) {
  constexpr int kRunBits = 5, kGzipLevel = 6;
  const std::vector<Snapshot>& all = metadata.snapshots;
  const auto piece_of = [](const std::string& text) { return compression::GzipPiece::of(text, kGzipLevel); };

  // The inner runs are those from starts.front() on and before starts.back().
  std::vector<std::size_t> starts;
  for (std::size_t i = 1; i < all.size(); ++i)
    if (all[i].id >> kRunBits != all[i - 1].id >> kRunBits) starts.push_back(i);
  const std::map<std::uint64_t, std::shared_ptr<const Run>> known = std::exchange(runs_, {});
  if (starts.size() < 2) return compression::gzip(encode(metadata), kGzipLevel);

  for (const auto [first, end] : starts | std::views::pairwise) {
    const auto found = known.find(all[first].id);
    runs_[all[first].id] =
        found != known.end()
            ? found->second
            : std::make_shared<Run>(piece_of(list_text(SnapshotList::snapshots, all, first, end)),
                                    piece_of(list_text(SnapshotList::log, all, first, end)));
  }

  const auto head = [&](SnapshotList list) { return list_text(list, all, 0, starts.front()); };
  const auto tail = [&](SnapshotList list) { return list_text(list, all, starts.back(), all.size()); };
  compression::GzipJoiner gzip;
  gzip.add(piece_of(text_before_snapshots(metadata) + head(SnapshotList::snapshots)));
  for (const auto& [id, run] : runs_) gzip.add(run->snapshots);
  gzip.add(piece_of(tail(SnapshotList::snapshots).append(kAfterSnapshots) + head(SnapshotList::log)));
  for (const auto& [id, run] : runs_) gzip.add(run->log);
  gzip.add(piece_of(tail(SnapshotList::log).append(kAfterLog)));
  return std::move(gzip).finish();
}

Result<TableMetadata> parse_table_metadata(BytesView content, std::uint64_t bytes_max) {
  const auto json = metadata_json(content, bytes_max);
  if (!json) return json.error();
  auto in = wire::from_json<StoredMetadata>(*json, "the table metadata");
  if (!in) return in.error();
  if (in->format_version != 2) return corrupt_metadata("has a format-version other than 2");
  const auto partitioning = partitioning_of(in->default_spec_id);
  if (!partitioning) return corrupt_metadata("has an unknown default-spec-id");
  TableMetadata out{in->table_uuid, in->location, {}, *partitioning, {}, {}};
  if (auto read = read_schemas(*in, out); !read) return read.error();
  out.message_columns = in->current_schema_id % kRevisionSchemaId >= kMessageSchemaId;
  const std::size_t fields_max = out.fields.is_tree() ? lake::kSchemaElementsMax : lake::kColumnsMax;
  if (out.schema_id() != in->current_schema_id || out.fields.size() > fields_max)
    return corrupt_metadata("has an invalid current schema");
  for (const auto& [spec_id] : in->partition_specs) {
    const auto spec = partitioning_of(spec_id);
    if (!spec) return corrupt_metadata("has an unknown spec-id");
    out.specs.insert(*spec);
  }
  if (auto read = read_digits(in->properties, "queen.windows-omitted", out.windows_omitted); !read)
    return read.error();
  for (StoredSnapshot& snapshot : in->snapshots) {
    const Fields* fields = out.fields_for(snapshot.schema_id);
    if (snapshot.schema_id > out.schema_id() || fields == nullptr ||
        snapshot.schema_id % kMessageSchemaId > fields->size())
      return corrupt_metadata("has an unknown schema-id");
    if (!out.snapshots.empty())
      snapshot.summary.try_emplace("queen.inventory", out.snapshots.back().inventory);
    if (auto read = read_snapshot(snapshot, out.snapshots.emplace_back()); !read) return read.error();
  }
  if (out.snapshots.empty() || out.snapshots.back().id != in->current_snapshot_id)
    return corrupt_metadata("does not end with its current snapshot");
  return out;
}

}  // namespace queen::iceberg
