// Decodes the values of a window or a rewrite, one at a time. No I/O; not thread-safe.
//
// A few bytes can stand for megabytes of JSON, so each record earns credit by its size and its schema, and
// its JSON spends it. That keeps the work and the object in proportion to the window, and a record that stays
// within its own credit is decoded whatever came before it. Results depend only on the arguments, as a redo
// requires.
#pragma once

#include "lake/record_writer.h"
#include "sink/decoding/tenant_schemas.h"

namespace queen::sink {

// For each schema id, the number of binary values that refer to it.
struct SchemaIdCounts : std::map<schema::SchemaId, std::uint64_t> {
  // Counts one value with schema `id`. Only the lowest 2^18 ids are kept: registries assign ids upwards, so
  // those are the likeliest to be real.
  void add(schema::SchemaId id);
};

// Adding the decoded JSON of binary values keeps a data object below about this many times the size of its
// records.
inline constexpr std::uint64_t kDecodedObjectGrowth = 3;

class ValueDecoder {
 public:
  // Pass this as `credit` to lift the limit on the total size of decoded JSON. Rewrites of existing files do
  // so, because they work in steps and split their output.
  static constexpr std::uint64_t kUnlimitedCredit = INT64_MAX;

  // `json_bytes_max` limits the decoded JSON of one value. `credit` is the initial allowance of JSON bytes
  // for all values together, and defaults to `json_bytes_max`.
  ValueDecoder(StoredSchemas schemas, std::uint64_t json_bytes_max, std::optional<std::uint64_t> credit = {})
      : schemas_(std::move(schemas)),
        json_bytes_max_(json_bytes_max),
        credit_(credit.value_or(json_bytes_max)) {}

  // Returns the JSON of the record's binary value, which is valid until the next call, or nothing.
  // `object_bytes` is the size so far of the object that the record goes into.
  std::string_view decode(const lake::Record& record, std::uint64_t object_bytes);

  // The number of binary values that decode() could not turn into JSON, and those of their schema ids that
  // are unknown.
  std::uint64_t undecoded() const { return undecoded_; }
  const SchemaIdCounts& unknown_ids() const { return unknown_ids_; }
  // The bytes of JSON that the last decode() may have written before it failed; 0 if it succeeded.
  std::uint64_t wasted_bytes() const { return wasted_bytes_; }

 private:
  StoredSchemas schemas_;
  std::uint64_t json_bytes_max_, credit_;
  std::uint64_t weight_ = 0, undecoded_ = 0, wasted_bytes_ = 0;
  SchemaIdCounts unknown_ids_;
  std::string json_;
};

}  // namespace queen::sink
