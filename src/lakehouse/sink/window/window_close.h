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
  std::int64_t t_prev = kNever;     // end of the previous window; initially kNever for `earliest`
  std::int64_t safe_time = kNever;  // from the last complete pass
  std::optional<std::int64_t> frontier;
  std::optional<std::int64_t> reading_from;  // smallest frontier of the partitions that are still being read
  Forced forced = Forced::no;
};
struct CloseDecision {
  std::optional<std::int64_t> t_start, t_end;  // set if the window closes
  std::int64_t t_prev = kNever;                // advanced past empty hours or days
  bool by_size = false;  // it ends at PartitionTable::size_end(), if that is before `t_end`
};

// The alignment boundary that the window being filled may not cross.
std::optional<std::int64_t> boundary_of(Align align, std::int64_t t_prev,
                                        std::optional<std::int64_t> smallest_buffered);
// Closes by size, at a boundary, when forced, or by age. Closing by age waits for records that are still
// being read; otherwise a backlog would produce one tiny window per fetch.
CloseDecision decide_close(const EngineSettings& settings, const CloseInput& input,
                           const PartitionTable& table);

}  // namespace queen::sink::detail
