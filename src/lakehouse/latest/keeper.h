// Keeps a queue's table of latest rows, in the background, while this node holds the queue's lease.
//
// The table is derived from the history table, so nothing is lost if a change of it fails, and it needs no
// intent. A change uploads objects under new names, and then moves one KV row, the *pointer*, under the
// lease:
//
//   mirroring   window 41 ──── window 42 ──── window 43 ──── window 44      never waits for a refresh
//                       │                             │
//   keeper              refresh ──▶ pointer           refresh ──▶ pointer
//
// A crash or a former owner leaves only objects that nothing refers to, which the sweep deletes (sweep.h).
//
// The work is done in *passes*, one at a time. A pass first removes erased rows, then marks and sweeps, and
// then refreshes if plan.h says so. The history table's erasures end only after that sweep, and its retention
// waits for the refresh; both learn of it through sink::LatestProgress.
//
// A restored broker has an old pointer, whose files may have been swept since. So before anything is swept,
// the bucket gets a signed copy of the pointer, and an owner continues from that if it is newer.
#pragma once

#include "latest/plan.h"
#include "latest/workspace.h"

namespace queen::latest {

// Used on the sink's executor. Await stop() before destroying it.
class Keeper {
 public:
  // `context` and `lease` must outlive this object.
  Keeper(sink::QueueContext& context, sink::Lease& lease);
  Keeper(const Keeper&) = delete;
  ~Keeper() { count_unswept(0); }

  // Starts a pass if one may be due. Call it often. Each record before `complete_through` is in the
  // history table or counted as lost, and `now` is the log time.
  void follow(const sink::Committed& history, std::int64_t complete_through, std::int64_t now);
  // For a queue that does not exist, returns whether its table needs no work for now.
  bool is_idle(const sink::Committed& history) const;
  // Returns whether follow() has nothing to do until the queue gets a table or an erasure.
  bool is_unused(const sink::Committed& history) const;

  Task<void> wait() { return passes_.join(); }
  // Makes the running pass end soon, and keeps any other from starting.
  void interrupt() { job_.interrupt.stop(); }
  Task<void> stop();

 private:
  bool is_enabled(const sink::Committed& history) const;
  bool has_new_erasure();
  bool may_have_table() const;
  void end_superseded_refresh();
  Workspace workspace();

  Task<void> run_pass();
  Task<Outcome<void>> pass();
  Task<Outcome<void>> load();
  Task<Outcome<void>> compare_with_bucket(Workspace& work, Table& table);
  Task<Outcome<void>> erase();
  Task<Outcome<void>> mark();
  Task<Outcome<void>> sweep_due_mark();
  Task<Outcome<void>> forget_table();
  Task<Outcome<void>> act();
  Task<Outcome<void>> follow_move();
  Task<Outcome<void>> replace_state(std::optional<State> state);
  Task<Outcome<void>> begin_table(const Situation& situation, const Plan& plan, std::uint64_t erased_index);
  Task<Outcome<void>> refresh(const Situation& situation, const Plan& plan, OpenErasures& erasures);

  Task<Outcome<void>> commit(Table next);
  Task<Outcome<void>> write_pointer(Pointer pointer);
  Task<Outcome<void>> write_signed_copy();
  Task<Outcome<void>> write_hint();
  Allowance allowance() const;
  std::int64_t interval_us() const;
  void show(const Plan& plan);
  void show_status(std::optional<sink::LatestStatus> status);
  void show_progress();
  void count_unswept(std::uint64_t bytes);

  sink::QueueContext& context_;
  sink::Lease& lease_;
  sink::QueueContext job_;  // with an interrupt of its own
  TaskGroup passes_;

  History history_;
  std::optional<Table> table_;  // unset until it is loaded, and after a write whose outcome is unknown
  bool is_hinted_ = false;      // the version hint names the published metadata
  std::uint64_t counted_unswept_bytes_ = 0;
  std::optional<Definition> refreshing_;  // of the version whose rows are being written

  std::uint64_t seen_erasure_index_ = 0;  // the log's last erasure, when the queue's were last looked at
  bool is_urgent_ = false;                // an erasure waits
  std::int64_t poll_at_us_ = 0, retry_at_us_ = 0;  // monotonic
  Backoff backoff_;
  std::string failure_;  // of the last pass
};

// Returns the queues whose latest tables have objects to delete, even if the queues no longer exist.
Task<sink::CallOutcome<std::vector<std::string>>> queues_with_unswept_tables(sink::BrokerCalls& calls,
                                                                             std::string sink);

}  // namespace queen::latest
