// Schedules log compaction on its own thread: an idle pass every 5 s and a reclaim pass every second.
#pragma once

#include <atomic>
#include <functional>
#include <memory>

#include "base/async/executor.h"
#include "base/log.h"
#include "broker/jobs/release_tracker.h"
#include "broker/pipeline/checkpointer.h"
#include "qlog/compaction/compaction.h"
#include "store/store.h"

namespace queen::broker {

// Propagates failures between the compactor and its node.
struct CompactionFailure {
  std::function<bool()> node_is_healthy;  // thread-safe; if false, files must not change
  std::function<void(Error)> stop_node;   // called on the compaction thread if a seal fails
  std::function<bool()> disk_is_full = [] { return false; };  // thread-safe
};

// start() and stop() are thread-safe; everything else runs on the executor.
class Compactor final : public qlog::CompactionHost {
 public:
  // The references must outlive it, and the executor must be stopped before it is destroyed.
  Compactor(qlog::QueueLogs& logs, const store::SharedStore& store, Checkpointer& checkpointer,
            Executor& executor, qlog::CompactionSettings settings, CompactionFailure failure, Logger log);

  // `floor` is thread-safe, and returns the highest index that is no longer needed as an entry. By default
  // that is the index of the last checkpoint. Call it before start().
  void set_floor(std::function<EntryIndex()> floor) { floor_ = std::move(floor); }
  // Without a tracker, every file is scanned again and again. Call it before start(); `releases` must outlive
  // this.
  void set_releases(ReleaseTracker& releases) { releases_ = &releases; }
  // `work` runs before each reclaim pass. Call it before start().
  void before_each_pass(std::function<void()> work) { before_pass_ = std::move(work); }
  // See LogCompaction::begin_purge().
  void begin_purge(EntryIndex index) {
    compaction_->begin_purge(index);
    purged_ = false;
  }
  bool purged() const { return purged_; }
  void start();
  // Ends the current pass at its next step and prevents new ones.
  void stop() { stopping_.store(true, std::memory_order_relaxed); }

  // CompactionHost.
  std::vector<std::optional<Partition>> look_up(std::span<const Pid> pids) override;
  // A dead letter pins its message.
  std::vector<std::uint64_t> pinned_offsets(Pid pid, std::uint64_t from, std::uint64_t end) override;
  ReleaseTracker::Releases take_releases() override { return releases_ ? releases_->take() : std::nullopt; }
  EntryIndex recovery_floor() override { return floor_(); }
  std::uint64_t checkpoints_begun() override { return checkpointer_.checkpoints_begun(); }
  std::uint64_t checkpoints_durable() override { return checkpointer_.checkpoints_durable(); }
  bool should_continue() override;
  bool disk_is_full() override { return failure_.disk_is_full(); }

 private:
  void tick_idle();
  void tick_reclaim();
  std::optional<Partition> partition_of(const store::View& view, Pid pid) const;
  std::optional<Bytes> next_pin(const store::View& view, Pid pid, BytesView from) const;

  qlog::QueueLogs& logs_;
  const store::SharedStore& store_;
  Checkpointer& checkpointer_;
  std::function<EntryIndex()> floor_ = [this] { return checkpointer_.durable(); };
  ReleaseTracker* releases_ = nullptr;
  Executor& executor_;
  const CompactionFailure failure_;
  Logger log_;
  std::unique_ptr<qlog::LogCompaction> compaction_;
  std::function<void()> before_pass_;
  bool purged_ = true;
  std::atomic<bool> stopping_{false};
};

}  // namespace queen::broker
