// Parses the `entries` array shared by the fetch, offsets and changed-partitions routes.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "api/common/names.h"
#include "broker/broker.h"
#include "json/reader.h"

namespace queen::api {

inline constexpr std::size_t kReadEntriesMax = 1024;

// Parses each entry's queue, then calls `read(fields, entry)`, which returns an error or nullopt. An absent
// `entries` is treated as empty. Errors: bad_body.
template <class Entry, class Read>
broker::RequestResult<std::vector<Entry>> read_entries_of(const JsonFields& top, Read read) {
  std::vector<Entry> out;
  const JsonValue* entries = top.find_set("entries");
  if (entries == nullptr) return out;
  const auto elements = elements_of(*entries);
  if (!elements) return tl::unexpected(bad_body("entries must be an array"));
  if (elements->size() > kReadEntriesMax) return tl::unexpected(bad_body("too many entries"));
  for (const JsonValue& element : *elements) {
    const auto fields = JsonFields::of(element);
    if (!fields) return tl::unexpected(bad_body("an entry must be an object"));
    const JsonValue* queue = fields->find("queue");
    auto name = queue != nullptr ? string_of(*queue) : std::nullopt;
    if (!name) return tl::unexpected(bad_body("queue must be a string"));
    Entry entry;
    entry.queue = *std::move(name);
    if (auto error = read(*fields, entry)) return tl::unexpected(*std::move(error));
    out.push_back(std::move(entry));
  }
  return out;
}

}  // namespace queen::api
