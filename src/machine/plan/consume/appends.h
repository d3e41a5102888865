// Iterates over a partition's appends: cold ones from the command's ColdData, then those in the store.
#pragma once

#include <algorithm>
#include <cstdint>

#include "machine/model/cold_read.h"
#include "machine/model/row_lookup.h"

namespace queen::machine::detail {

struct AppendInfo {
  std::int64_t base = 0, end = 0;  // offsets, both inclusive
  std::int64_t created_at = 0;
  std::uint64_t raw_bytes = 0;
  BytesView hashes;  // 16 bytes per message; may be empty for a cold append

  Hash128 hash(std::int64_t offset) const {
    Hash128 out;
    std::copy_n(hashes.data() + (offset - base) * 16, 16, reinterpret_cast<char*>(out.canonical.data()));
    return out;
  }
};

// Visits the appends that overlap [from, to] in offset order, until `visit` returns false.
template <class Visit>
void for_each_append(const View& view, const ColdData& cold_data, Pid pid, std::int64_t from, std::int64_t to,
                     const Visit& visit) {
  if (from > to) return;
  std::int64_t next = from;
  for (auto at = cold_data.at(pid, from); at != cold_data.appends.end() && at->first.pid == pid; ++at) {
    const ColdAppend& append = at->second;
    if (at->first.base > to) return;
    if (!visit(AppendInfo{at->first.base, append.end, append.created_at, append.raw_bytes, append.hashes}))
      return;
    next = append.end + 1;
  }
  if (next > to) return;
  // Returns whether the next append is wanted.
  const auto visit_row = [&](std::int64_t base, BytesView value) {
    const auto row = must(store::AppendRowView::decode(value));
    next = row.end + 1;
    return visit(AppendInfo{base, row.end, row.created_at, row.retained_bytes.value_or(0), row.hashes}) &&
           next <= to;
  };
  // Most ranges begin with an append and many end with it. A lookup by key is cheaper than an ordered search.
  if (const auto value = view.find(Keyspace::txns, store::txns_key(pid, next))) {
    if (!visit_row(next, *value)) return;
  } else if (const auto start = append_at(view, pid, next)) {
    if (!visit_row(start->base, start->bytes)) return;
  }
  view.scan(Keyspace::txns, store::txns_prefix(pid), store::txns_key(pid, next),
            [&](BytesView key, BytesView value) {
              const std::int64_t base = store::parse_txns_key(key)->base_offset;
              return base <= to && visit_row(base, value);
            });
}

}  // namespace queen::machine::detail
