// Small files that hold one described struct as a line of JSON with a checksum. Bytes: docs/formats/raft.md.
#pragma once

#include <optional>
#include <string>

#include "disk/disk.h"
#include "replica/histories/histories.h"
#include "wire/json.h"

namespace queen::wire {

// An id is a number, except that of a history, which is too large for many readers of JSON.
template <class Tag>
struct Scalar<Id<Tag>> : Scalar<std::uint64_t> {
  static Fault read(const JsonValue& json, const Rule& rule, Id<Tag>& out) {
    return Scalar<std::uint64_t>::read(json, rule, out.value);
  }
  static void write(JsonWriter& out, Id<Tag> id) { out.number(id.value); }
};
template <>
struct Scalar<replica::HistoryId> : Scalar<std::string> {
  static Fault read(const JsonValue& json, const Rule& rule, replica::HistoryId& out);
  static void write(JsonWriter& out, replica::HistoryId id) { out.text(name_of(id)); }
};

}  // namespace queen::wire

namespace queen::replica {

// Returns the contents of a file for the JSON object `object`, which must have a field.
std::string with_checksum(std::string_view object);
// Returns the text of the file, or nullopt if it does not exist. Errors: corrupt, unavailable.
Result<std::optional<std::string>> read_checked(disk::Disk& disk, const std::string& path);

// Replaces the file atomically. Durable on return. Errors: full, busy, unavailable.
template <class T>
Status save_checked_json(disk::Disk& disk, const std::string& path, const T& value) {
  return disk::replace_file(disk, path, with_checksum(wire::to_json(value)));
}

// Returns nullopt if the file does not exist. Errors: corrupt, unavailable.
template <class T>
Result<std::optional<T>> load_checked_json(disk::Disk& disk, const std::string& path) {
  const auto text = read_checked(disk, path);
  if (!text) return text.error();
  if (!*text) return std::optional<T>();

  auto value = wire::from_json<T>(**text, path);
  if (!value) return std::move(value).error();
  return std::optional(*std::move(value));
}

}  // namespace queen::replica
