#include "sink/table/window_files.h"

#include <algorithm>
#include <utility>

namespace queen::sink {
namespace {

Bytes encode_ts_bound(std::int64_t ts) {
  Bytes bytes;
  append_le(bytes, ts);
  return bytes;
}

// A manifest of an earlier version has no statistics, but bounds `ts` and may name the partition.
std::vector<lake::ColumnStatistics> implied_statistics(const ManifestObject& object, std::int64_t min_ts,
                                                       std::int64_t max_ts) {
  std::vector<lake::ColumnStatistics> columns;
  const auto add = [&](int field_id, Bytes lower, Bytes upper) {
    columns.push_back({.field_id = field_id,
                       .value_count = static_cast<std::int64_t>(object.records),
                       .lower_bound = std::move(lower),
                       .upper_bound = std::move(upper)});
  };
  if (object.run && object.run->partition.size() <= lake::kBoundBytesMax)
    add(lake::kPartitionFieldId, object.run->partition, object.run->partition);
  add(lake::kTsFieldId, encode_ts_bound(min_ts), encode_ts_bound(max_ts));
  return columns;
}

}  // namespace

std::vector<lake::ColumnStatistics> table_statistics(const Manifest& manifest, const ManifestObject& object) {
  if (!object.statistics.empty()) return object.statistics;
  return implied_statistics(object, manifest.min_ts.value_or(manifest.bounds.t_start),
                            manifest.max_ts.value_or(manifest.bounds.t_end));
}

void add_window(iceberg::SnapshotBuilder& builder, const Manifest& manifest, std::string_view bucket) {
  builder.count_lost_records(count_of(manifest.lost));
  const bool parquet = lake::parse_format(manifest.format) == lake::Format::parquet;
  if (!parquet || !builder.add_fields(iceberg::fields_of(manifest.columns)))
    return builder.count_omitted_windows(1);
  const std::int64_t min_ts = manifest.min_ts.value_or(manifest.bounds.t_start);
  const std::int64_t max_ts = manifest.max_ts.value_or(manifest.bounds.t_end);
  for (const ManifestObject& object : manifest.objects) {
    if (object.records == 0) continue;
    iceberg::DataFile file{.location = iceberg::location_of(bucket, object.key),
                           .records = object.records,
                           .bytes = object.bytes,
                           .columns = table_statistics(manifest, object)};
    builder.add_file(std::move(file), min_ts, max_ts);
  }
}

}  // namespace queen::sink
