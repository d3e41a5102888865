// What one message does to one key, before it is converted to the cells of a row.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <vector>

#include "base/bytes.h"

namespace queen::latest {

// Of two changes of a key, that with the higher position counts. For a source it is the generation, the
// commit's LSN, and the change's place in its transaction. Otherwise it is the time and the offset.
struct Position {
  std::uint64_t first = 0, second = 0, third = 0;
  auto operator<=>(const Position&) const = default;
};

// All views are borrowed.
struct Change {
  BytesView key = {};  // see row_key.h
  Position position = {};
  bool is_delete = false;

  // What erasures and markers select a row by.
  BytesView partition = {};
  std::int64_t ts = 0;
  std::uint64_t gen = 0;

  // The JSON object with the row's fields. For RowKind::message, it is only set if the value was decoded.
  BytesView fields = {};
  std::optional<std::uint32_t> schema = {};  // the id of the schema from which `fields` were decoded
  // A JSON array with the names of the fields that keep the values of the row before; or empty.
  BytesView unchanged = {};

  // For RowKind::message, the rest of its lake::Record.
  std::uint64_t offset = 0;
  BytesView transaction_id = {}, payload = {}, decoded_key = {};
  std::optional<BytesView> message_key = {};  // only in a row that is read from a file
};

// Returns how many bytes append_change() writes.
std::size_t encoded_bytes(const Change& change);
void append_change(Bytes& out, const Change& change);
// Reads what append_change() has written.
Change read_change(ByteReader& in);

// Returns `later` with the values that it leaves unchanged, as far as `earlier` has them. The result borrows
// from `later` and `storage`.
Change completed(Change later, const Change& earlier, Bytes& storage);

// The rows that vanish without a change of their own. An old row is older than every change.
struct Removals {
  // A source's marker. Its bounds are ordinals of one part of the key (row_key.h).
  struct Range {
    std::uint64_t below_gen = 0;
    std::size_t part = 0;
    std::optional<Bytes> from = {}, to = {};
    bool operator==(const Range&) const = default;
  };
  std::vector<Range> ranges = {};
  std::optional<Position> truncated_at = {};

  bool empty() const { return ranges.empty() && !truncated_at; }
  bool covers(const Change& row) const;
};

}  // namespace queen::latest
