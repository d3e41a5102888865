// Iterates over a partition's appends: cold ones from the command's ColdData, then those in the store.
#pragma once

#include <algorithm>
#include <cstdint>

#include "machine/model/cold_read.h"
#include "machine/model/row_lookup.h"

namespace queen::machine::detail {

// Visits the partition's appends that overlap [from, to] in offset order, until `visit` returns false. An
// append from `cold_data`, which was read from disk, may lack its transaction id hashes.
template <class Visit>
void for_each_append(const View& view, const ColdData& cold_data, Pid pid, std::int64_t from, std::int64_t to,
                     const Visit& visit) {
  if (from > to) return;
  std::int64_t next = from;
  for (auto at = cold_data.at(pid, from); at != cold_data.appends.end() && at->first.pid == pid; ++at) {
    const ColdAppend& append = at->second;
    if (at->first.base > to) return;
    const auto bytes = static_cast<std::uint32_t>(std::min<std::uint64_t>(append.raw_bytes, UINT32_MAX));
    if (!visit(store::AppendView{at->first.base, append.end, append.created_at, bytes, append.hashes}))
      return;
    next = append.end + 1;
  }
  if (next > to) return;
  store::each_append(view, pid, next, [&](const store::AppendView& append) {
    return append.base <= to && visit(append) && append.end < to;
  });
}

}  // namespace queen::machine::detail
