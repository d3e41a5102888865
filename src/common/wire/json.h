// Reads and writes described types as JSON, and gives their JSON Schema. shape.h has the mapping. All
// functions are thread-safe, and recurse only as deep as the type.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "base/result.h"
#include "wire/shape.h"

namespace queen::wire {

// The first fault, in the order of the members.
struct ReadError : RequestError {
  Fault fault = Fault::invalid;
  std::string_view field{}, reason{};  // the innermost field's name in JSON, and the reason of its rule
};

// Reads `json` into `out`. Unknown fields are skipped, and a repeated one is an error. Errors call the
// value `name`. After an error, `out` is partly assigned.
std::optional<ReadError> read(const JsonValue& json, const Shape& shape, void* out, std::string_view name);
template <class T>
[[nodiscard]] std::optional<ReadError> read(const JsonValue& json, T& out,
                                            std::string_view name = "the body") {
  return read(json, kShape<T, Use::read>, &out, name);
}

// Reads the decoded parameters of a URL into a struct of scalars. Of repeated ones the first counts. Booleans
// may also be 1 and 0. An empty value is absent, except for a number or boolean, where it is invalid.
using Parameters = std::vector<std::pair<std::string, std::string>>;
std::optional<ReadError> read_parameters(const Parameters& parameters, const Shape& shape, void* out);

// For the error about a field that the struct `object` lacks. Returns "; use NAME" if `name` is a misspelling
// of one that it has, or else nothing.
std::string spelling_hint(std::string_view name, const Shape& object);

// Reads a stored document, which errors call `what`. Errors: corrupt.
Status read_document(std::string_view text, const Shape& shape, void* out, std::string_view what);
template <class T>
Result<T> from_json(std::string_view text, std::string_view what) {
  T out{};
  if (Status status = read_document(text, kShape<T, Use::read>, &out, what); !status) return status.error();
  return out;
}

template <class T>
void write(JsonWriter& out, const T& value) {
  write(out, kShape<T, Use::write>, &value);
}
std::string to_json(const Shape& shape, const void* value);
template <class T>
std::string to_json(const T& value) {
  return to_json(kShape<T, Use::write>, &value);
}

// Returns the size of to_json(), without holding that text.
std::size_t json_size(const Shape& shape, const void* value);
template <class T>
std::size_t json_size(const T& value) {
  return json_size(kShape<T, Use::write>, &value);
}

// Writes JSON Schema 2020-12. A struct is defined once, under its C++ name, and referred to elsewhere.
class SchemaWriter {
 public:
  // `prefix` is the URI of the object that write_definitions() writes, with a final slash.
  SchemaWriter(JsonWriter& out, std::string_view prefix) : out_(out), prefix_(prefix) {}

  void write(const Shape& shape, const Rule& rule = kNoRule, const void* default_value = nullptr);
  // Writes the schema of one field of `object`. Where it is a parameter of a URL, it cannot be null.
  void write_parameter(const Shape& object, const Field& field);
  // Writes the structs that have been referred to.
  void write_definitions();

 private:
  void write_keywords(const Shape& shape, const Rule& rule);
  void write_properties(const Shape& object, std::vector<std::string_view>& required);
  std::string define(const Shape& object);

  JsonWriter& out_;
  const std::string prefix_;
  std::vector<std::pair<const Shape*, std::string>> definitions_;
};

}  // namespace queen::wire
