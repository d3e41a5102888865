// The path of every write: command -> planner -> replicator -> apply -> response.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "broker/broker.h"
#include "broker/maintenance/checkpointer.h"
#include "broker/node_context.h"
#include "broker/pipeline/admission.h"
#include "broker/pipeline/disk_watermark.h"
#include "broker/pipeline/log_clock.h"
#include "machine/apply/apply.h"
#include "machine/plan/planner.h"
#include "qlog/format/compressor_pool.h"
#include "replica/replicator.h"

namespace queen::broker {

struct Pending {
  machine::Command command;
  Callback<machine::Outcome> done;
  // If set, the command is moved here after planning, so that the caller can resubmit it. The caller may use
  // it once `done` runs.
  std::shared_ptr<machine::Command> keep = nullptr;
  bool retried = false;  // already retried once after a full volume
  Admission::Permit permit{};
};

class Core {
 public:
  // Run on the apply thread for each entry, before its responses are sent.
  struct ApplyHooks {
    std::function<void(const machine::Entry&)> before;
    std::function<void(const machine::Applied&)> after;
  };
  Core(const NodeContext& node, Checkpointer& checkpointer, DiskWatermark& watermark, ApplyHooks hooks);
  ~Core();

  // Starts after recovery. `next` is the index of the first new entry.
  void start(EntryIndex next);
  // Thread-safe. `done` runs exactly once: on a pipeline thread or, if rejected at once, on the caller's.
  void submit(Pending pending);
  // Rejects new commands and blocks until the accepted ones have completed. Idempotent.
  void stop();

  // Stops accepting writes permanently. Thread-safe; the first cause is kept.
  void poison(const Error& cause);
  std::string stopped_cause() const;
  // The entry that could not be applied, if that is what stopped the node.
  std::optional<Health::ApplyFailure> apply_failure() const;
  // Returns how far log time is ahead of the wall clock.
  std::int64_t clock_lead_us() const { return clock_.lead_us(); }

  EntryIndex applied() const { return EntryIndex{applied_.load(std::memory_order_acquire)}; }
  const replica::Replicator& replicator() const { return *replicator_; }
  // Entries proposed and not yet applied.
  std::size_t in_flight() const;

 private:
  struct Waiter {
    Callback<machine::Outcome> done;
    machine::Outcome outcome;
    // Saved for one retry if the entry cannot be written. If the caller supplied `keep`, it is there instead.
    std::optional<machine::Command> command;
    std::shared_ptr<machine::Command> keep;
  };
  struct InFlight {
    EntryIndex index;
    std::vector<Waiter> waiters;
  };

  void wake_planner();
  void run_planner();
  std::vector<Pending> take_batch();
  void plan(std::vector<Pending> batch);
  void propose(machine::Entry entry, std::vector<Waiter> waiters);
  void respond_after_in_flight(std::vector<Waiter> waiters);
  void discard_lost_entries();
  void retry_or_fail(std::vector<Waiter> lost);
  RequestError write_loss_error() const;
  void reject_growing_commands();
  std::optional<RequestError> check_accepting(const machine::Command& command) const;
  void schedule_deadline_sweep();
  void sweep_deadlines();
  void on_committed(const std::vector<replica::Committed>& entries);
  bool apply_one(const replica::Committed& entry);
  void record_apply_failure(const replica::Committed& committed, const machine::Entry& entry,
                            const Error& error);
  void tick_checkpoint();
  void fail_all(const RequestError& error);
  static void respond(std::vector<Waiter> waiters);
  static void fail(std::vector<Waiter> waiters, const RequestError& error);

  store::Store& store_;
  qlog::QueueLogs& logs_;
  Checkpointer& checkpointer_;
  DiskWatermark& watermark_;
  const NodeThreads& threads_;
  const Settings& settings_;
  const ApplyHooks hooks_;
  Logger log_;
  qlog::CompressorPool compressors_;
  LogClock clock_;            // planner thread
  machine::Planner planner_;  // planner thread
  std::unique_ptr<replica::Replicator> replicator_;

  mutable std::mutex mutex_;  // guards everything down to apply_failure_
  std::deque<Pending> queue_;
  std::deque<InFlight> in_flight_;
  std::optional<EntryIndex> lost_from_;
  Errc lost_cause_ = Errc::full;
  bool stopping_ = false;
  bool planning_ = false;  // a planner step is running or scheduled
  bool sweep_scheduled_ = false;
  std::string cause_;
  std::optional<Health::ApplyFailure> apply_failure_;

  std::atomic<std::uint64_t> applied_{0};
  bool stop_called_ = false;  // the owner's thread
};

}  // namespace queen::broker
