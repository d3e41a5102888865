#include "sim/workloads/table_objects.h"

#include "iceberg/file_names.h"
#include "iceberg/manifest.h"
#include "iceberg/manifest_list.h"

namespace queen::sim {

TableObject decode_table_object(const std::string& bucket, const std::string& key, BytesView body) {
  TableObject out;
  if (key.ends_with(".list.avro")) {
    for (const auto list = iceberg::decode_manifest_list(body); const auto& manifest : list.value())
      out.children.push_back(iceberg::key_of(manifest.location, bucket).value());
  } else if (key.ends_with(".manifest.avro")) {
    for (const auto files = iceberg::decode_manifest(body); const auto& file : files.value()) {
      out.children.push_back(iceberg::key_of(file.location, bucket).value());
      for (const auto& column : file.columns)
        out.bounds += column.lower_bound.value_or("") + column.upper_bound.value_or("");
    }
  } else if (key.ends_with(".parquet")) {
    const auto reader = lake::open_object(key, body).value();
    while (auto record = reader->next().value()) out.records.push_back(*std::move(record));
  }
  return out;
}

}  // namespace queen::sim
