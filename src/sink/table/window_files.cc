#include "sink/table/window_files.h"

#include <utility>

namespace queen::sink {

void add_window(iceberg::SnapshotBuilder& builder, const Manifest& manifest, std::string_view bucket) {
  builder.count_lost_records(count_of(manifest.lost));
  const bool parquet = lake::parse_format(manifest.format) == lake::Format::parquet;
  if (!parquet || !builder.add_fields(iceberg::fields_of(manifest.columns)))
    return builder.count_omitted_windows(1);
  if (manifest.message_columns) builder.add_message_columns();
  const std::int64_t min_ts = manifest.min_ts.value_or(manifest.bounds.t_start);
  const std::int64_t max_ts = manifest.max_ts.value_or(manifest.bounds.t_end);
  for (const ManifestObject& object : manifest.objects) {
    if (object.records == 0) continue;
    iceberg::DataFile file{.location = iceberg::location_of(bucket, object.key),
                           .records = object.records,
                           .bytes = object.bytes,
                           .columns = object.statistics};
    builder.add_file(std::move(file), min_ts, max_ts);
  }
}

}  // namespace queen::sink
