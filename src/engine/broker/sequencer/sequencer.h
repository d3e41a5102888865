// The path of every write: command -> planner -> replicator -> apply -> response. The planner and apply take
// turns on the apply thread, because each needs the store to itself.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "base/mutex.h"
#include "broker/broker.h"
#include "broker/dedup/id_index.h"
#include "broker/replica_context.h"
#include "broker/sequencer/applier.h"
#include "broker/sequencer/command_queue.h"
#include "broker/sequencer/disk_limit.h"
#include "broker/sequencer/log_clock.h"
#include "broker/sequencer/memory_limit.h"
#include "broker/sequencer/step_meter.h"
#include "machine/plan/planner.h"
#include "qlog/format/compressor_pool.h"
#include "replica/replicator.h"

namespace queen::broker {

class HeldMemory;

// Orders commands into entries, proposes them, hands the committed ones to the Applier, and responds.
class Sequencer {
 public:
  // All run on the apply thread.
  struct Hooks {
    // These commands are about to be planned. Returns true if it has submitted commands that should join
    // them.
    std::function<bool(std::span<const Pending>)> planning;
    Applier::Hooks apply;
    // Only in a cluster. An entry has been applied, and applied() includes it.
    std::function<void(const replica::LogEntry&, const machine::Entry&)> applied;
    // Only in a cluster. This node begins or ceases to accept commands.
    std::function<void(bool leading)> leadership;
  };
  Sequencer(const ReplicaContext& context, Checkpointer& checkpointer, DiskLimit& disk_limit,
            MemoryLimit& memory, const HeldMemory& held, IdIndex& ids, Hooks hooks);
  ~Sequencer();

  // Starts after recovery. `next` is the index after the end of the log.
  void start(EntryIndex next, const replica::Factory& make_replicator);
  // Thread-safe. `done` runs exactly once: on a pipeline thread or, if rejected at once, on the caller's.
  void submit(Pending&& pending);
  // Rejects new commands and blocks until the accepted ones have completed. In a cluster, where that
  // depends on other nodes, they are abandoned instead. Idempotent.
  void stop();

  // Stops accepting writes permanently. Thread-safe; the first cause is kept.
  void poison(const Error& cause);
  std::string stopped_cause() const;
  const Applier& applier() const { return applier_; }
  // Returns how far log time is ahead of the wall clock.
  std::int64_t clock_lead_us() const { return clock_.lead_us(); }

  EntryIndex applied() const { return EntryIndex{applied_.load(std::memory_order_acquire)}; }
  const replica::Replicator& replicator() const { return *replicator_; }
  replica::Replicator& replicator() { return *replicator_; }
  replica::Cluster* cluster() { return replicator_->cluster(); }
  // Entries proposed and not yet applied.
  std::size_t in_flight() const;
  // A step of apply is an entry, or a step of building the store's indexes.
  const StepMeter& plan_steps() const { return plan_steps_; }
  const StepMeter& apply_steps() const { return apply_steps_; }

 private:
  struct Waiter {
    Callback<machine::Outcome> done;
    machine::Outcome outcome;
    // Saved for one retry if the entry cannot be written. If the caller supplied `keep`, it is there instead.
    std::optional<machine::Command> command;
    machine::Command* keep = nullptr;
    bool unconfirmed = false;  // no entry proves that this node led when the command was planned
    ResponseBudget::Charge charge = nullptr;  // for the KV values in `outcome`
  };
  struct InFlight {
    EntryIndex index;
    std::uint64_t term = 0;
    std::vector<Waiter> waiters;
  };

  bool has_batch_to_plan() const REQUIRES(mutex_);
  void wake_planner() REQUIRES(mutex_);
  void run_planner();
  void take_batch() REQUIRES(mutex_);
  void enter_epoch(const replica::Epoch& epoch);
  void plan(const replica::Epoch& epoch);
  void look_up_ids(Pending pending, std::vector<machine::IdLookup> lookups);
  void propose(machine::Entry entry, std::vector<Waiter> waiters, const replica::Epoch& epoch);
  void respond_after_in_flight(std::vector<Waiter> waiters, std::uint64_t term);
  void discard_lost_entries();
  void retry_or_fail(std::vector<Waiter> lost);
  RequestError write_loss_error() const;
  void reject_growing_commands();
  std::optional<RequestError> check_accepting(const machine::Command& command) const REQUIRES(mutex_);
  void schedule_deadline_sweep() REQUIRES(mutex_);
  void sweep_deadlines();
  replica::Events replicator_events();
  void on_epoch(std::optional<replica::Epoch> epoch);
  void apply_committed();
  bool apply_one(const replica::LogEntry& entry);
  void schedule_indexing();
  void continue_indexing();
  void checkpoint_if_due();
  void tick_checkpoint();
  bool apply_is_stalled() const;
  machine::StepLimits step_limits() const;
  void end_step(std::span<const std::uint64_t> work);
  void fail_all(const RequestError& error);
  void respond(std::vector<Waiter> waiters, std::uint64_t term);
  static void fail(std::vector<Waiter> waiters, const RequestError& error);

  store::Store& store_;
  qlog::QueueLogs& logs_;
  Checkpointer& checkpointer_;
  DiskLimit& disk_limit_;
  MemoryLimit& memory_;
  const HeldMemory& held_;
  IdIndex& ids_;
  const ReplicaThreads& threads_;
  const Settings& settings_;
  const Hooks hooks_;
  Applier applier_;
  Logger log_;
  const std::int64_t started_at_us_;  // wall time
  qlog::CompressorPool compressors_;
  LogClock clock_;                           // apply thread
  machine::Planner planner_;                 // apply thread
  std::uint64_t planned_epoch_ = 0;          // apply thread
  std::vector<Pending> batch_;               // apply thread; the commands of the running step
  std::deque<replica::EntryPtr> committed_;  // apply thread; not applied yet, because of a stall
  bool indexing_scheduled_ = false;          // apply thread
  StepMeter plan_steps_{threads_.apply->clock()}, apply_steps_{threads_.apply->clock()};
  std::unique_ptr<replica::Replicator> replicator_;

  mutable Mutex mutex_;
  std::optional<replica::Epoch> epoch_ GUARDED_BY(mutex_);
  CommandQueue queue_ GUARDED_BY(mutex_);
  std::deque<InFlight> in_flight_ GUARDED_BY(mutex_);
  std::optional<EntryIndex> lost_from_ GUARDED_BY(mutex_);
  Errc lost_cause_ GUARDED_BY(mutex_) = Errc::full;
  bool stopping_ GUARDED_BY(mutex_) = false;
  bool planning_ GUARDED_BY(mutex_) = false;  // a planner step is running or scheduled
  bool draining_ GUARDED_BY(mutex_) = false;  // nothing is planned while entries are in flight
  bool sweep_scheduled_ GUARDED_BY(mutex_) = false;
  std::string cause_ GUARDED_BY(mutex_);

  std::atomic<std::uint64_t> applied_{0};
  bool stop_called_ = false;  // the owner's thread
};

}  // namespace queen::broker
