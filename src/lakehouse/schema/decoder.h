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

// How much of an Avro schema shows in the JSON. The other formats have only one form.
enum class Form : bool {
  plain,
  // Kafka Connect's and Debezium's dates, times and decimals are text, like Avro's own. In a union of several
  // records, each names its type under kTypeKey.
  logical,
};
inline constexpr std::string_view kTypeKey = "@type";

// Immutable and thread-safe.
class Decoder {
 public:
  virtual ~Decoder() = default;

  // Appends the JSON of the untrusted `value`, which includes its prefix. The id is not compared. The JSON is
  // valid UTF-8 and has no line break. A failure leaves the contents of `out` unchanged.
  Decoded decode(std::string_view value, std::string& out, std::size_t json_bytes_max = kJsonBytesMax,
                 Form form = Form::plain) const;

  // Describes the JSON of the values for automatic columns (lake/writer_schema.h), in at most a few thousand
  // columns. What is recursive, or nested too deeply for that, is JSON text. `value` selects the message of a
  // Protobuf schema; the default is the first. Returns nullopt if the schema says nothing.
  std::optional<lake::Column> describe(std::string_view value, Form form) const;
  // Returns the start of a framed value. Values that start alike have the same description.
  virtual std::string_view type_prefix(std::string_view value) const { return value.substr(0, kPrefixBytes); }
  // Returns whether a value may have keys that its description lacks.
  virtual bool is_open() const { return false; }

  // Proposes a column for each scalar field outside arrays and maps, outermost first. The list passes
  // lake::validate_columns().
  lake::Columns columns(std::string_view value = {}, Form form = Form::plain) const;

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
  virtual std::optional<lake::Column> describe_body(std::string_view body,
                                                    class Description& limits) const = 0;

  std::size_t field_bytes_ = 0;
};

// Compiles an untrusted document. The largest take about a second, so keep the result and stay off event
// loops. Thread-safe. Errors: invalid (the message may quote the schema).
Result<std::shared_ptr<const Decoder>> compile(const Document& document);

}  // namespace queen::schema
