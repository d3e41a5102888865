// Turns Avro, Protobuf and JSON Schema values into JSON, by the rules of docs/reference/schemas.md.
//
// Every result, including a failure, depends only on the document and the value. A redo of a lake window
// relies on that, so a change to the output or to a limit needs a new writer generation.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "lake/columns.h"
#include "schema/document.h"

namespace queen::schema {

inline constexpr std::size_t kPrefixBytes = 5;
inline constexpr std::size_t kJsonBytesMax = 16 << 20;
// The JSON of a value of n bytes also has at most kJsonBytesBase + n * kJsonBytesPerByte bytes.
inline constexpr std::size_t kJsonBytesBase = 64 << 10;
inline constexpr std::size_t kJsonBytesPerByte = 256;

// Returns the id of a value in Confluent's framing: a zero byte, then the id in four big-endian bytes.
std::optional<SchemaId> framed_id(std::string_view value);

enum class Decoded : std::uint8_t {
  ok,
  damaged,    // the value does not match the schema
  too_large,  // it exceeds a limit on size, depth or work
};

// Immutable and thread-safe.
class Decoder {
 public:
  virtual ~Decoder() = default;

  // Appends the JSON of the untrusted `value`, which includes its prefix. The id is not compared. The JSON is
  // valid UTF-8 and has no line break. A failure leaves the contents of `out` unchanged.
  Decoded decode(std::string_view value, std::string& out, std::size_t json_bytes_max = kJsonBytesMax) const;

  // Proposes a column for each scalar field outside arrays and maps, outermost first. The list passes
  // lake::validate_columns(). `value` selects the message of a Protobuf schema; the default is the first.
  lake::Columns columns(std::string_view value = {}) const;

  // An estimate of the memory that this object holds, for caches.
  virtual std::size_t memory_bytes() const = 0;
  // The JSON that values get from the schema rather than their own bytes: each field's name, and 16 bytes for
  // punctuation and an empty value.
  std::size_t field_bytes() const { return field_bytes_; }

 protected:
  void count_field(std::string_view name) { field_bytes_ += name.size() + 16; }

 private:
  // `body` is what follows the prefix.
  virtual bool write(std::string_view body, class Output& out) const = 0;
  virtual void propose(std::string_view body, class Proposal& proposal) const = 0;

  std::size_t field_bytes_ = 0;
};

// Compiles an untrusted document. The largest take about a second, so keep the result and stay off event
// loops. Thread-safe. Errors: invalid (the message may quote the schema).
Result<std::shared_ptr<const Decoder>> compile(const Document& document);

}  // namespace queen::schema
