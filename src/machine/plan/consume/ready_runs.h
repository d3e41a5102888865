// Caches ranges ("runs") of a group's pending partitions in which none is ready before a known time, so that
// a pop can skip leased and delayed partitions without reading their rows. The cache is not persisted.
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>

namespace queen::machine::detail {

class ReadyRuns {
 public:
  static constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::max();
  // Limits the pending rows per run, because all of them are reread when one becomes ready.
  static constexpr std::size_t kRowsMax = 512;

  // Records that `pid` may become ready at `ready_at`. Must be called for every write of a pending row.
  void on_pending_write(std::uint64_t pid, std::int64_t ready_at) {
    const auto run = holding(pid);
    if (run != runs_.end() && ready_at < run->second.earliest) run->second.earliest = ready_at;
  }

  // Returns the first pid in [from, end) that may be ready at `now`, or `end`. Lowers `earliest` to the first
  // time at which a skipped partition may be ready.
  std::uint64_t skip_not_ready(std::uint64_t from, std::uint64_t end, std::int64_t now,
                               std::int64_t& earliest) const {
    auto run = holding(from);
    while (from < end && run != runs_.end() && run->first <= from && run->second.earliest > now) {
      if (run->second.earliest < earliest) earliest = run->second.earliest;
      from = run->second.end;
      ++run;
    }
    return from < end ? from : end;
  }
  // Returns the start of the first run after `pid`, capped at `end`.
  std::uint64_t next_run(std::uint64_t pid, std::uint64_t end) const {
    const auto next = runs_.upper_bound(pid);
    return next == runs_.end() || next->first > end ? end : next->first;
  }

  // Records that [from, end) has `rows` pending rows, none of which is ready before `earliest`.
  void record(std::uint64_t from, std::uint64_t end, std::int64_t earliest, std::size_t rows) {
    if (from >= end) return;
    auto at = holding(from);
    if (at == runs_.end()) at = runs_.lower_bound(from);
    while (at != runs_.end() && at->first < end) at = runs_.erase(at);
    Run run{end, earliest, rows};
    // Merge with short adjacent runs.
    if (at != runs_.end() && at->first == end && at->second.rows + rows <= kRowsMax) {
      run = {at->second.end, earliest < at->second.earliest ? earliest : at->second.earliest,
             rows + at->second.rows};
      at = runs_.erase(at);
    }
    if (at != runs_.begin()) {
      Run& before = std::prev(at)->second;
      if (before.end == from && before.rows + run.rows <= kRowsMax) {
        before.end = run.end;
        before.rows += run.rows;
        if (run.earliest < before.earliest) before.earliest = run.earliest;
        return;
      }
    }
    // A run without rows saves no reading, and among many partitions every claim would leave one.
    if (run.rows > 0) runs_.emplace_hint(at, from, run);
  }

  void clear() { runs_.clear(); }
  std::size_t size() const { return runs_.size(); }

 private:
  struct Run {
    std::uint64_t end = 0;  // exclusive
    std::int64_t earliest = kNever;
    std::size_t rows = 0;  // at the time of the scan
  };
  using Runs = std::map<std::uint64_t, Run>;  // by their first pid; they do not overlap

  Runs::iterator holding(std::uint64_t pid) { return holding_in(runs_, pid); }
  Runs::const_iterator holding(std::uint64_t pid) const { return holding_in(runs_, pid); }
  // Returns the run that contains `pid`, or end().
  template <class Map>
  static auto holding_in(Map& runs, std::uint64_t pid) -> decltype(runs.end()) {
    auto next = runs.upper_bound(pid);
    if (next == runs.begin()) return runs.end();
    --next;
    return next->second.end > pid ? next : runs.end();
  }

  Runs runs_;
};

}  // namespace queen::machine::detail
