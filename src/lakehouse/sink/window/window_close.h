// Pure functions that decide whether and where a window closes.
#pragma once

#include <cstdint>
#include <optional>

#include "sink/format/layout.h"
#include "sink/window/partition_table.h"
#include "sink/window/window_engine.h"

namespace queen::sink::detail {

// Saturating timestamp arithmetic. kNever and kForever are preserved.
std::int64_t saturating_sub(std::int64_t a, std::int64_t b);
std::int64_t saturating_add(std::int64_t a, std::int64_t b);

enum class Forced : bool { no, yes };

struct CloseInput {
  std::int64_t t_prev = kNever;  // end time of the previous window; kNever for a first window from `earliest`
  std::int64_t safe_time = kNever;  // the last complete listing of partitions covers all older records
  std::optional<std::int64_t> frontier;
  // The timestamp before which all records have been read, counting only partitions that are still being
  // read.
  std::optional<std::int64_t> reading_from;
  Forced forced = Forced::no;
};
struct CloseDecision {
  std::optional<std::int64_t> t_start, t_end;  // the window's time range; set only if it closes now
  std::int64_t t_prev = kNever;  // start time of the open window, moved past hours or days without records
  // The window has reached its target size, so it ends at PartitionTable::size_end() if that is before
  // `t_end`.
  bool by_size = false;
};

// Returns the next hour or day boundary, which the window (the time range of one lake commit) being filled
// may not cross.
std::optional<std::int64_t> boundary_of(Align align, std::int64_t t_prev,
                                        std::optional<std::int64_t> smallest_buffered);
// Decides whether the open window (the time range of one lake commit) closes: by size, at an hour or day
// boundary, when forced, or by age. Closing by age waits for records that are still being read; otherwise a
// backlog would produce one tiny window per fetch.
CloseDecision decide_close(const EngineSettings& settings, const CloseInput& input,
                           const PartitionTable& table);

}  // namespace queen::sink::detail
