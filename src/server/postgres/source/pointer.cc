#include "postgres/source/pointer.h"

#include <algorithm>

#include "base/invariant.h"
#include "base/time_units.h"
#include "wire/json.h"

namespace queen::postgres {

void FollowedTable::begin_generation(std::int64_t wall_us) {
  gen = std::max(gen.value_or(0) + 1, static_cast<std::uint64_t>(wall_us / kMsUs));
}

void FollowedTable::add_repairs(const Doubts& doubts, std::uint64_t xid_barrier, std::int64_t wall_us,
                                std::int64_t log_time) {
  INVARIANT(doubts.any() && !outbox, "{} needs no repair", table);
  const auto add = [&](std::optional<RowRange> range) {
    begin_generation(wall_us);
    PendingCopy added{.xid_barrier = xid_barrier,
                      .repair = Repair{.gen = *gen, .range = std::move(range), .reason = doubts.reason}};
    if (!copy)
      copy = std::move(added);
    else
      (later_copies ? *later_copies : later_copies.emplace()).push_back(std::move(added));
  };

  // The pointer is written with each commit, so it must stay small.
  constexpr std::size_t kRangesMax = 256;
  const std::size_t ranges = doubts.ranges.size() + (later_copies ? later_copies->size() : 0);
  if (!doubts.ranges.empty() && ranges <= kRangesMax) {
    for (const RowRange& range : doubts.ranges) add(range);
    return;
  }

  copy.reset();
  later_copies.reset();
  add(std::nullopt);
  renewed_gen = gen;
  copied_from = log_time;
}

void FollowedTable::finish_copy() {
  copy.reset();
  if (!later_copies) return;

  copy = std::move(later_copies->front());
  later_copies->erase(later_copies->begin());
  if (later_copies->empty()) later_copies.reset();
}

std::string encode_pointer(const Pointer& pointer) {
  return wire::to_json(pointer);
}

Result<Pointer> decode_pointer(std::string_view json) {
  return wire::from_json<Pointer>(json, "the pointer of a source");
}

}  // namespace queen::postgres
