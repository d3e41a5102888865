#include "sink/window/window_close.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::sink::detail {

std::int64_t saturating_sub(std::int64_t a, std::int64_t b) {
  std::int64_t out = 0;
  if (a == kNever || a == kForever) return a;
  if (__builtin_sub_overflow(a, b, &out)) return b > 0 ? kNever : kForever;
  return out;
}

std::int64_t saturating_add(std::int64_t a, std::int64_t b) {
  std::int64_t out = 0;
  if (a == kNever || a == kForever) return a;
  if (__builtin_add_overflow(a, b, &out)) return b > 0 ? kForever : kNever;
  return out;
}

std::optional<std::int64_t> boundary_of(Align align, std::int64_t t_prev,
                                        std::optional<std::int64_t> smallest_buffered) {
  if (t_prev != kNever) return next_boundary(align, t_prev);
  if (!smallest_buffered) return std::nullopt;
  return next_boundary(align, *smallest_buffered);
}

CloseDecision decide_close(const EngineSettings& settings, const CloseInput& input,
                           const PartitionTable& table) {
  CloseDecision out;
  out.t_prev = input.t_prev;
  const auto smallest = table.min_timestamp();
  const std::int64_t frontier = input.frontier.value_or(kForever);
  const std::int64_t known = std::min(saturating_sub(input.safe_time, settings.guard_us), frontier);
  while (true) {
    const auto boundary = boundary_of(settings.align, out.t_prev, smallest);
    const std::int64_t cap = std::min(known, boundary.value_or(kForever));
    if (cap <= out.t_prev) return out;
    const bool at_boundary = boundary == cap;
    const bool any = smallest && *smallest < cap;
    if (!any) {
      if (!at_boundary) return out;
      // The time range of a lake commit never crosses the configured boundary of an hour or a day. Skip all
      // such periods without records at once, because the last commit may be arbitrarily old.
      out.t_prev = std::max(cap, align_floor(settings.align, std::min(known, smallest.value_or(kForever))));
      continue;
    }
    const bool old =
        out.t_prev == kNever || input.safe_time >= saturating_add(out.t_prev, settings.max_window_us);
    const bool reading = input.reading_from && *input.reading_from <= cap;
    const bool by_age = old && !reading;
    out.by_size = table.fills(settings.target_bytes, cap);
    if (!out.by_size && !at_boundary && !by_age && input.forced == Forced::no) return out;
    out.t_start = out.t_prev != kNever ? out.t_prev : align_floor(settings.align, *smallest);
    out.t_end = cap;
    INVARIANT(*out.t_start < cap, "a window from {} to {}", *out.t_start, cap);
    return out;
  }
}

}  // namespace queen::sink::detail
