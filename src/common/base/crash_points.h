// Named points at which crash tests kill the process.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <string_view>

#include "base/result.h"

namespace queen {

// Keep in the same order as kNames in crash_points.cc.
enum class CrashPoint : std::uint8_t {
  batcher_drained,           // commands taken from the queue, nothing planned
  planner_planned,           // entry planned, not proposed
  propose_sent,              // entry handed to the replicator
  qlog_record_written,       // the group's records are written in at least one log, nothing synced
  log_appended,              // the group is written in every touched log, nothing synced
  qlog_record_fsynced,       // one touched log is synced, others are not
  log_flushed,               // every touched log is synced, waiters not notified
  commit_before_apply,       // committed, not applied
  apply_mid_entry,           // between two effects of an entry
  apply_store_committed,     // entry applied, response not sent
  durable_files_synced,      // checkpoint: logs synced, the store's file not written
  durable_store_committed,   // checkpoint written, its index not reported
  seg_rolled,                // outgoing file synced, next file not in use
  seg_qidx_written,          // index written beside the sealed file
  gc_before_unlink,          // reclaim, before an unlink
  gc_after_unlink,           // reclaim, after it
  compaction_copied,         // rewrite copied, not swapped
  compaction_loc_committed,  // rewrite swapped, the old view still open
  snapshot_staged,           // snapshot received and verified, not activated
  snapshot_activated,        // snapshot.pending written, the process still running
  snapshot_old_removed,      // install: the old store and logs are gone, the new ones not in place
  snapshot_swapped,          // install: the new ones are in place, snapshot.pending not removed
};
inline constexpr std::size_t kCrashPoints = 22;

std::string_view name_of(CrashPoint point);

// Thread-safe. Modules hold a pointer that is null in production; see reach_point().
class CrashPoints {
 public:
  // Called when a point triggers. kill_this_process() is the usual implementation.
  using Fire = std::function<void(std::string_view point)>;
  explicit CrashPoints(Fire fire) : fire_(std::move(fire)) {}

  // Parses `point[:n],...` and arms each point to trigger on its n-th hit (default 1). Fails with
  // Errc::invalid, listing the valid points.
  Status arm(std::string_view list);
  void reach(CrashPoint point);

 private:
  const Fire fire_;
  std::array<std::atomic<std::int64_t>, kCrashPoints> hits_left_{};  // hits remaining; 0 = not armed
};

inline void reach_point(CrashPoints* points, CrashPoint point) {
  if (points != nullptr) points->reach(point);
}

// Prints `fault: crash point <point> fired` to stderr and sends SIGKILL to this process.
[[noreturn]] void kill_this_process(std::string_view point);

}  // namespace queen
