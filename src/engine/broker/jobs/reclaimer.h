// The jobs that free the disk space of the logs, and what they need to know from the store.
#pragma once

#include <functional>
#include <memory>

#include "base/async/job.h"
#include "base/log.h"
#include "broker/jobs/release_tracker.h"
#include "broker/sequencer/checkpointer.h"
#include "qlog/reclamation/reclamation.h"
#include "store/store.h"

namespace queen::broker {

// Propagates failures between the reclaimer and its replica.
struct ReclamationFailure {
  // Returns false once the replica has failed or is stopping, which ends a pass. Thread-safe.
  std::function<bool()> replica_is_healthy;
  std::function<void(Error)> stop_node;  // called on the reclamation thread if a seal fails
  std::function<bool()> disk_is_full = [] { return false; };                          // thread-safe
  std::function<bool(std::uint64_t)> make_room = [](std::uint64_t) { return true; };  // see DiskLimit
};

// Not thread-safe: all methods run on the one executor of its jobs.
class Reclaimer final : public qlog::ReclamationHost {
 public:
  // The references must outlive it.
  Reclaimer(qlog::QueueLogs& logs, const store::SharedStore& store, Checkpointer& checkpointer, Clock& clock,
            qlog::ReclamationSettings settings, ReclamationFailure failure, Logger log);
  Reclaimer(const Reclaimer&) = delete;
  Reclaimer& operator=(const Reclaimer&) = delete;

  // `floor` is thread-safe, and returns the highest index that is no longer needed as an entry. By default
  // that is the index of the last checkpoint. Call it before the jobs start.
  void set_floor(std::function<EntryIndex()> floor) { floor_ = std::move(floor); }
  // Lets reclamation scan only the files in which records have died. Without a tracker, it scans every file
  // periodically. `releases` must outlive this object.
  void set_releases(ReleaseTracker& releases) { releases_ = &releases; }
  // See LogReclamation::begin_purge().
  void begin_purge(EntryIndex index) {
    reclamation_->begin_purge(index);
    purged_ = false;
  }
  bool purged() const { return purged_; }
  // The two jobs. Every 5 s, seal() seals the log files that have reached their age or size. Every second,
  // reclaim() removes and rewrites the files that have dead records.
  Task<void> seal(Job& job);
  Task<void> reclaim(Job& job);

  // ReclamationHost.
  std::vector<std::optional<Partition>> look_up(std::span<const Pid> pids) override;
  // Returns the offsets in [from, end) that must stay in the log, because a dead letter, a redriven message
  // or a lease refers to them.
  std::vector<std::uint64_t> pinned_offsets(Pid pid, std::uint64_t from, std::uint64_t end) override;
  ReleaseTracker::Releases take_releases() override { return releases_ ? releases_->take() : std::nullopt; }
  EntryIndex recovery_floor() override { return floor_(); }
  std::uint64_t checkpoints_begun() override { return checkpointer_.checkpoints_begun(); }
  std::uint64_t checkpoints_durable() override { return checkpointer_.checkpoints_durable(); }
  bool should_continue() override { return failure_.replica_is_healthy(); }
  bool disk_is_full() override { return failure_.disk_is_full(); }
  bool make_room(std::uint64_t bytes) override;

 private:
  void stop_node(Job& job, const Error& cause);
  std::optional<Partition> partition_of(const store::View& view, Pid pid) const;
  std::optional<Bytes> next_pin(const store::View& view, Pid pid, BytesView from) const;

  qlog::QueueLogs& logs_;
  const store::SharedStore& store_;
  Checkpointer& checkpointer_;
  std::function<EntryIndex()> floor_ = [this] { return checkpointer_.durable(); };
  ReleaseTracker* releases_ = nullptr;
  Clock& clock_;
  const ReclamationFailure failure_;
  Logger log_;
  std::unique_ptr<qlog::LogReclamation> reclamation_;
  bool purged_ = true;
  // The size of a rewrite for which the current pass found no disk space.
  std::optional<std::uint64_t> refused_copy_bytes_;
};

}  // namespace queen::broker
