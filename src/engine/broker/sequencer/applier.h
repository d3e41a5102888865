// Applies committed entries to the store, and starts the checkpoints that keep its changes within the memory
// limit.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>

#include "base/mutex.h"
#include "broker/health.h"
#include "broker/replica_context.h"
#include "broker/sequencer/checkpointer.h"
#include "machine/apply/apply.h"
#include "replica/log_entry.h"

namespace queen::broker {

// Use it on the apply thread. The const methods are thread-safe.
class Applier {
 public:
  // The hooks run for each entry, before the responses to its commands are sent.
  struct Hooks {
    std::function<void(const machine::Entry&)> before;
    std::function<void(const machine::Entry&, const machine::Applied&)> after;
    // Called with the messages that the entry has appended to partitions, if there are any.
    std::function<void(std::span<const qlog::MessageToWrite>)> appended;
  };
  // The referenced objects must outlive the Applier.
  Applier(const ReplicaContext& context, Checkpointer& checkpointer, Hooks hooks);

  // Applies a committed entry to the store, and returns it decoded. Errors: corrupt; the store may be partly
  // updated, and the replica must stop.
  Result<std::shared_ptr<const machine::Entry>> apply(const replica::LogEntry& entry);

  // Begins a checkpoint if enough has changed. Call it after each entry and each checkpoint.
  void checkpoint_if_due();
  // Call it once per checkpoint interval.
  void checkpoint_periodically();
  // True while the store's changes since the last checkpoint are over their memory budget and the next
  // checkpoint cannot begin, because the previous one is still running. This is a write stall, as in LevelDB.
  bool stalled() const { return stalled_since_us_ != kNotStalled; }
  // How long the running checkpoint has kept this node from planning or, on a follower, from applying.
  std::int64_t stall_us() const;
  // A write stall (waiting for a checkpoint) that lasts this long is reported to the operator.
  static constexpr std::int64_t kLongStallUs = 5'000'000;

  // The entry that could not be applied, if any.
  std::optional<Health::ApplyFailure> failure() const;
  std::vector<Health::SkippedEntry> skipped() const;

 private:
  static constexpr std::int64_t kNotStalled = INT64_MAX;

  Error record_failure(Health::ApplyFailure failure);

  const ReplicaContext context_;
  Checkpointer& checkpointer_;
  const Hooks hooks_;
  std::atomic<std::int64_t> stalled_since_us_{kNotStalled};
  bool long_stall_logged_ = false;
  mutable Mutex mutex_;
  std::optional<Health::ApplyFailure> failure_ GUARDED_BY(mutex_);
  std::vector<Health::SkippedEntry> skipped_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
