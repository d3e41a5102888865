#include "iceberg/table_metadata.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "json/field_reader.h"
#include "json/writer.h"

namespace queen::iceberg {
namespace {

constexpr std::int64_t kTimestampMsMax = INT64_MAX / 1000;
// The `last-partition-id` of a table that never had a partition field.
constexpr int kNoPartitionFieldId = 999;

void write_summary(JsonWriter& json, const Snapshot& snapshot) {
  json.open('{').name("operation").text("append");
  json.name("added-data-files").digits(snapshot.added.files);
  json.name("added-records").digits(snapshot.added.records);
  json.name("added-files-size").digits(snapshot.added.bytes);
  json.name("total-data-files").digits(snapshot.total.files);
  json.name("total-records").digits(snapshot.total.records);
  json.name("total-files-size").digits(snapshot.total.bytes);
  json.name("queen.window").digits(snapshot.id);
  json.name("queen.lost-records").digits(snapshot.lost_records).close('}');
}

void write_snapshots(JsonWriter& json, const std::vector<Snapshot>& snapshots) {
  json.name("current-snapshot-id").number(snapshots.back().id);
  json.name("refs").open('{').name("main").open('{').name("snapshot-id").number(snapshots.back().id);
  json.name("type").text("branch").close('}').close('}');
  json.name("snapshots").open('[');
  for (const Snapshot& snapshot : snapshots) {
    json.open('{').name("snapshot-id").number(snapshot.id).name("sequence-number").number(snapshot.id);
    if (snapshot.parent_id != 0) json.name("parent-snapshot-id").number(snapshot.parent_id);
    json.name("timestamp-ms").number(snapshot.timestamp_ms).name("schema-id").number(snapshot.schema_id);
    write_summary(json.name("manifest-list").text(snapshot.manifest_list).name("summary"), snapshot);
    json.close('}');
  }
  json.close(']').name("snapshot-log").open('[');
  for (const Snapshot& snapshot : snapshots) {
    json.open('{').name("snapshot-id").number(snapshot.id);
    json.name("timestamp-ms").number(snapshot.timestamp_ms).close('}');
  }
  json.close(']');
}

// Writes the schemas that a snapshot still refers to, and the current one last.
void write_schemas(JsonWriter& json, const TableMetadata& metadata) {
  const std::span<const Field> fields = metadata.fields;
  std::set<std::size_t> ids{fields.size()};
  for (const Snapshot& snapshot : metadata.snapshots) ids.insert(snapshot.schema_id);
  json.name("last-column-id").number(lake::kPayloadFieldId + fields.size());
  json.name("current-schema-id").number(fields.size()).name("schemas").open('[');
  for (const std::size_t id : ids) json.raw(encode_schema(fields.first(id)));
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

// Summaries and properties hold numbers as text.
std::uint64_t read_digits(FieldReader& fields, std::string_view field) {
  const std::string text = fields.text(field);
  std::uint64_t value = 0;
  const auto [end, failure] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (failure != std::errc() || end != text.data() + text.size())
    fields.fail("has a field " + std::string(field) + " that is not a number");
  return value;
}

Snapshot read_snapshot(FieldReader& fields) {
  Snapshot snapshot;
  snapshot.id = fields.count("snapshot-id");
  if (fields.has("parent-snapshot-id")) snapshot.parent_id = fields.count("parent-snapshot-id");
  snapshot.timestamp_ms = fields.integer("timestamp-ms");
  snapshot.manifest_list = fields.text("manifest-list");
  snapshot.schema_id = fields.count("schema-id");
  fields.object("summary", [&](FieldReader& summary) {
    snapshot.added = {read_digits(summary, "added-data-files"), read_digits(summary, "added-records"),
                      read_digits(summary, "added-files-size")};
    snapshot.total = {read_digits(summary, "total-data-files"), read_digits(summary, "total-records"),
                      read_digits(summary, "total-files-size")};
    snapshot.lost_records = read_digits(summary, "queen.lost-records");
  });
  if (snapshot.id <= snapshot.parent_id) fields.fail("is not newer than its parent");
  if (snapshot.timestamp_ms > kTimestampMsMax) fields.fail("has a timestamp-ms that is out of range");
  return snapshot;
}

Partitioning read_spec_id(FieldReader& fields, std::string_view field) {
  const auto partitioning = partitioning_of(fields.count(field));
  if (!partitioning) fields.fail("has an unknown " + std::string(field));
  return partitioning.value_or(Partitioning::none);
}

Fields read_current_schema(FieldReader& metadata) {
  const std::uint64_t current = metadata.count("current-schema-id");
  Fields fields;
  metadata.each("schemas", [&](FieldReader& schema) {
    if (schema.count("schema-id") != current) return;
    schema.each("fields", [&](FieldReader& field) {
      if (field.integer("id") > lake::kPayloadFieldId)
        fields.push_back({field.text("name"), field.text("type")});
    });
  });
  if (fields.size() != current || current > lake::kColumnsMax) metadata.fail("has an invalid current schema");
  return fields;
}

}  // namespace

std::string encode(const TableMetadata& metadata) {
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
  json.name("schema.name-mapping.default").text(encode_name_mapping(metadata.fields));
  json.name("queen.windows-omitted").digits(metadata.windows_omitted).close('}');
  write_snapshots(json, metadata.snapshots);
  json.name("metadata-log").raw("[]").close('}');
  return out;
}

Result<TableMetadata> parse_table_metadata(std::string_view json) {
  simdjson::dom::parser parser;
  auto document = parse_json(parser, json, "the table metadata");
  if (!document) return std::move(document).error();
  FieldReader fields("the table metadata", *document);
  if (fields.count("format-version") != 2) fields.fail("has a format-version other than 2");
  TableMetadata out;
  out.uuid = fields.text("table-uuid");
  out.location = fields.text("location");
  out.fields = read_current_schema(fields);
  out.partitioning = read_spec_id(fields, "default-spec-id");
  fields.each("partition-specs", [&](FieldReader& spec) { out.specs.insert(read_spec_id(spec, "spec-id")); });
  fields.object("properties", [&](FieldReader& properties) {
    out.windows_omitted = read_digits(properties, "queen.windows-omitted");
  });
  fields.each("snapshots", [&](FieldReader& item) {
    out.snapshots.push_back(read_snapshot(item));
    if (out.snapshots.back().schema_id > out.fields.size()) item.fail("has an unknown schema-id");
  });
  if (out.snapshots.empty() || out.snapshots.back().id != fields.count("current-snapshot-id"))
    fields.fail("does not end with its current snapshot");
  if (auto status = fields.status(); !status) return std::move(status).error();
  return out;
}

}  // namespace queen::iceberg
