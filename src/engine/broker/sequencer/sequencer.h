// The path of every write: command -> planner -> replicator -> apply -> response. The planner and apply take
// turns on the apply thread, because each needs the store to itself.
//
// An entry takes a sync, and in a cluster a round trip, to commit. The planner does not wait for that. It
// keeps the effects of the entries in flight (proposed, not yet applied) in an overlay on the store, and
// plans the next batch of commands on top of them:
//
//     ... 7  8 | 9  10  11 | commands that are queued for entry 12
//      applied | in flight |
//
// The outcome of a command is known as soon as it is planned, but it may depend on any entry in flight, and
// such an entry can still be lost. Hence the rule: an outcome is sent only when every entry that the planner
// had seen is applied. This also holds for a command without effects, which gets no entry. If entry 11
// stores a message, a second push of that message is a duplicate and writes nothing. Its response waits for
// entry 11, because the client would otherwise be told that a message is stored which a crash can undo.
// In a cluster, a batch without any entry also waits until a majority confirms that this node still leads.
//
// An entry in flight can be lost in three ways. Each time, all later entries in flight go with it, because
// they were planned on top of it.
// - The volume of a single node is full. If entry 10 cannot be written, entry 9 is applied first. Then the
//   overlay is discarded, and index 10 is used again. Commands that add no data, such as acks, are planned
//   once more in the space of the disk reserve; the others fail.
// - The leader is deposed. Its entries may still commit under the next leader, so their responses keep
//   waiting. Applying an entry of a later term proves that the remaining ones never will, because terms in a
//   log do not decrease. Their commands fail with `not_leader`, and may be submitted again. The next epoch
//   (replica/replicator.h) starts with an empty overlay.
// - A write, a sync or apply fails. The replica stops for good, and the commands in flight fail with
//   `outcome_unknown`, since recovery may or may not find their entries.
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
  // Callbacks into the rest of the replica. All of them run on the apply thread.
  struct Hooks {
    // Receives the commands that are about to be planned. Returns true if the hook has submitted further
    // commands that should be planned in the same step.
    std::function<bool(std::span<const Pending>)> planning;
    Applier::Hooks apply;
    // Only in a cluster. Runs after each entry has been applied, when applied() includes the entry.
    std::function<void(const replica::LogEntry&, const machine::Entry&)> applied;
    // Only in a cluster. Runs when this node begins or ceases to accept commands as the leader.
    std::function<void(bool leading)> leadership;
  };
  Sequencer(const ReplicaContext& context, Checkpointer& checkpointer, DiskLimit& disk_limit,
            MemoryLimit& memory, const HeldMemory& held, IdIndex& ids, Hooks hooks);
  ~Sequencer();

  // Starts after recovery. `next` is the index after the end of the log.
  void start(EntryIndex next, const replica::Factory& make_replicator);
  // Queues a command for planning. Thread-safe. `done` runs exactly once: on a pipeline thread or, if the
  // command is rejected at once, on the caller's.
  void submit(Pending&& pending);
  // Like submit(), but returns the error of a command that is rejected at once, and then leaves `pending` as
  // it is. It runs no callback, so the caller may hold a lock.
  std::optional<RequestError> try_submit(Pending& pending);
  // Rejects new commands and blocks until the accepted ones have completed. In a cluster, completion depends
  // on other nodes, so the accepted commands are abandoned instead. Idempotent.
  void stop();

  // Stops accepting writes permanently. Thread-safe; the first cause is kept.
  void poison(const Error& cause);
  std::string stopped_cause() const;
  const Applier& applier() const { return applier_; }
  // Returns how far log time (the clock that stamps entries) is ahead of the wall clock.
  std::int64_t clock_lead_us() const { return clock_.lead_us(); }

  EntryIndex applied() const { return EntryIndex{applied_.load(std::memory_order_acquire)}; }
  const replica::Replicator& replicator() const { return *replicator_; }
  replica::Replicator& replicator() { return *replicator_; }
  replica::Cluster* cluster() { return replicator_->cluster(); }
  // Entries proposed and not yet applied.
  std::size_t in_flight() const;
  // The longest recent steps of the planner and of apply. A step of apply is one entry, or one step of
  // building the store's indexes.
  const StepMeter& plan_steps() const { return plan_steps_; }
  const StepMeter& apply_steps() const { return apply_steps_; }

 private:
  // A planned command whose outcome may not be sent yet.
  struct Waiter {
    Callback<machine::Outcome> done;
    machine::Outcome outcome;
    // The command, saved for one retry in case its entry cannot be written. If the caller supplied
    // Pending::keep, the command is saved in `*keep` instead.
    std::optional<machine::Command> command;
    machine::Command* keep = nullptr;
    // True if the command's batch wrote no log entry, whose commit would prove that this node still leads. A
    // majority must then confirm the leadership before the outcome is sent.
    bool unconfirmed = false;
    // Counts the KV values in `outcome` against the memory budget for responses.
    ResponseBudget::Charge charge = nullptr;
    // The newest log entry whose changes `outcome` may reflect. The outcome is not sent before that entry is
    // applied.
    EntryIndex depends_on{};
  };
  // An entry that is proposed and not yet applied, with the outcomes that are sent once it is applied.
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
  void keep_for_retry(Pending& planned, Waiter& waiter);
  EntryIndex newest_in_flight() const;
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
  const std::int64_t started_at_us_;  // when this replica was opened, in wall time
  qlog::CompressorPool compressors_;
  LogClock clock_;                           // stamps new entries; apply thread only
  machine::Planner planner_;                 // used only on the apply thread
  std::uint64_t planned_epoch_ = 0;          // the period of leadership of the last batch; apply thread only
  std::vector<Pending> batch_;               // the commands being planned; apply thread only
  std::deque<replica::EntryPtr> committed_;  // committed entries that wait for apply; apply thread only
  bool indexing_scheduled_ = false;          // a call of continue_indexing() is posted; apply thread only
  StepMeter plan_steps_{threads_.apply->clock()}, apply_steps_{threads_.apply->clock()};
  std::unique_ptr<replica::Replicator> replicator_;

  mutable Mutex mutex_;
  std::optional<replica::Epoch> epoch_ GUARDED_BY(mutex_);
  CommandQueue queue_ GUARDED_BY(mutex_);
  std::deque<InFlight> in_flight_ GUARDED_BY(mutex_);
  std::optional<EntryIndex> lost_from_ GUARDED_BY(mutex_);  // the first entry that the log could not write
  Errc lost_cause_ GUARDED_BY(mutex_) = Errc::full;
  bool stopping_ GUARDED_BY(mutex_) = false;
  bool planning_ GUARDED_BY(mutex_) = false;  // a planner step is running or scheduled
  bool draining_ GUARDED_BY(mutex_) = false;  // if set, planning waits until no entry is in flight
  bool sweep_scheduled_ GUARDED_BY(mutex_) = false;
  std::string cause_ GUARDED_BY(mutex_);  // why the replica has stopped; empty while it runs

  std::atomic<std::uint64_t> applied_{0};
  bool stop_called_ = false;  // used only on the thread that calls stop()
};

}  // namespace queen::broker
