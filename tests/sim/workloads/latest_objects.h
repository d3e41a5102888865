// Reads a table of latest rows from the bucket, as a query engine does.
#pragma once

#include <map>
#include <set>

#include "sim/runtime/bucket.h"
#include "support/parquet_rows.h"

namespace queen::sim {

inline bool is_of_latest_table(std::string_view key) {
  return key.contains("/latest/");
}

struct LatestSnapshot {
  std::set<std::string> keys = {};          // of its metadata and its data files
  std::map<int, std::string> columns = {};  // the names in its schema, by field id
  std::vector<test::StoredValue> rows = {};
};

// `location` is that of the table's metadata. Errors: not_found, corrupt.
Result<LatestSnapshot> read_latest_snapshot(const SimBucket& bucket, const std::string& bucket_name,
                                            const std::string& location);

// Returns all values that an intact object of any kind has, concatenated.
std::string text_of_latest_object(const std::string& bucket_name, const std::string& key, BytesView body);

}  // namespace queen::sim
