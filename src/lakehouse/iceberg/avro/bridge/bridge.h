// The C interface of src/lib.rs, which reads and writes Avro files with the apache-avro crate. Use it through
// iceberg/avro/avro_file.h, which documents the data. The functions are thread-safe, borrow their arguments
// until they return, and report a panic as an error.
#pragma once

#include <cstddef>

extern "C" {

struct AvroInput {
  const char* data;
  std::size_t size;
};
// Owned by the caller, who passes it to queen_avro_free().
struct AvroOutput {
  char* data;  // the result if `ok`, otherwise an error message
  std::size_t size;
  bool ok;
};

AvroOutput queen_avro_encode(AvroInput header, AvroInput records);
AvroOutput queen_avro_decode(AvroInput file, std::size_t output_bytes_max);
// `texts` is a JSON array of schemas as strings; each may use the names of earlier ones. Returns a JSON array
// of the AvroType of schema/detail/avro.cc. The first is a record with a field for each schema.
AvroOutput queen_avro_type_table(AvroInput texts);
void queen_avro_free(AvroOutput output);
}
