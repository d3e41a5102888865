#include "sim/workloads/latest_objects.h"

#include "base/text.h"
#include "compression/decompress.h"
#include "iceberg/file_names.h"
#include "json/pointer.h"
#include "latest_format/documents.h"
#include "sim/workloads/table_objects.h"

namespace queen::sim {
namespace {

Bytes decompressed(compression::Format format, BytesView body) {
  return compression::Decompressor().decompress(format, body, {}).value();
}

JsonValue member_at(BytesView json, const std::vector<std::string>& path) {
  return value_at_pointer(json, path).value();
}

Status add_object(LatestSnapshot& snapshot, const SimBucket& bucket, const std::string& bucket_name,
                  const std::string& key) {
  const auto object = bucket.objects().find(key);
  if (object == bucket.objects().end()) return Error{Errc::not_found, key + " is missing"};
  if (!snapshot.keys.insert(key).second) return Error{Errc::corrupt, key + " is listed twice"};

  if (key.ends_with(".parquet")) {
    auto rows = test::read_parquet_rows(*object->second);
    if (!rows) return rows.error();
    std::ranges::move(*rows, std::back_inserter(snapshot.rows));
    return {};
  }

  for (const std::string& child : decode_table_object(bucket_name, key, *object->second).children)
    if (Status added = add_object(snapshot, bucket, bucket_name, child); !added) return added;
  return {};
}

void append_strings(std::string& text, const test::StoredValue& value) {
  text += value.text;
  for (const auto& [id, field] : value.fields) append_strings(text, field);
  for (const test::StoredValue& entry : value.entries) append_strings(text, entry);
}

void append_bounds(std::string& text, const latest::Version& version) {
  for (const latest::RowFile& file : version.files) {
    text += file.first_key;
    for (const latest::LeafStatistics& leaf : file.statistics) {
      if (leaf.lower) text += *leaf.lower;
      if (leaf.upper) text += *leaf.upper;
    }
  }
}

}  // namespace

Result<LatestSnapshot> read_latest_snapshot(const SimBucket& bucket, const std::string& bucket_name,
                                            const std::string& location) {
  const std::string key = iceberg::key_of(location, bucket_name).value();
  const auto object = bucket.objects().find(key);
  if (object == bucket.objects().end()) return Error{Errc::not_found, key + " is missing"};
  const Bytes metadata = decompressed(compression::Format::gzip, *object->second);

  LatestSnapshot snapshot{.keys = {key}};
  const auto fields = elements_of(member_at(metadata, {"schemas", "0", "fields"}));
  for (const JsonValue& field : fields.value()) {
    const auto id = static_cast<int>(integer_of(member_at(field.text, {"id"})).value());
    snapshot.columns[id] = member_at(field.text, {"name"}).unquoted();
  }

  const std::string list = string_of(member_at(metadata, {"snapshots", "0", "manifest-list"})).value();
  if (Status added = add_object(snapshot, bucket, bucket_name, iceberg::key_of(list, bucket_name).value());
      !added)
    return std::move(added).error();
  return snapshot;
}

std::string text_of_latest_object(const std::string& bucket_name, const std::string& key, BytesView body) {
  if (key.ends_with(".zst")) return decompressed(compression::Format::zstd, body);
  if (key.ends_with(".gz.metadata.json")) return decompressed(compression::Format::gzip, body);

  std::string text;
  if (key.ends_with(".parquet")) {
    for (const auto rows = test::read_parquet_rows(body); const test::StoredValue& row : rows.value())
      append_strings(text, row);
  } else if (key.contains("/states/")) {
    const latest::State state = latest::parse_state(body).value();
    append_bounds(text, state.working);
    if (state.held) append_bounds(text, *state.held);
  } else {
    text = decode_table_object(bucket_name, key, body).bounds;
  }
  return text;
}

}  // namespace queen::sim
