// Decodes the objects of an Iceberg table, for the checks that follow its metadata down to its records.
#pragma once

#include <vector>

#include "lake/record_reader.h"

namespace queen::sim {

struct TableObject {
  std::vector<std::string> children;      // the keys that a manifest list or a manifest names
  std::vector<lake::ReadRecord> records;  // of a data file
  std::string bounds;                     // of the columns in a manifest, concatenated
};

// The object must be intact. Other kinds of object give an empty result.
TableObject decode_table_object(const std::string& bucket, const std::string& key, BytesView body);

}  // namespace queen::sim
