#include "replica/local/local_replicator.h"

#include <atomic>

#include "base/invariant.h"
#include "base/mutex.h"

namespace queen::replica {
namespace {

// Writes to a full volume fail repeatedly, so only one failure in this many is logged.
constexpr std::uint64_t kLossesPerLine = 1000;
// How many times a log write that lacks file descriptors is retried during shutdown. That takes two seconds,
// which gives closing connections time to free some.
constexpr int kBusyTriesAtStop = 100;

class LocalReplicator final : public Replicator {
 public:
  LocalReplicator(Host host, GroupLimits limits)
      : logs_(host.logs),
        events_(std::move(host.events)),
        log_(host.log),
        next_(host.next_index.value),
        committed_(next_ - 1),
        writer_({host.logs, EntryIndex{next_ - 1}, host.writer, host.syncer, host.log}, limits,
                {[this](std::vector<EntryPtr> entries) { commit(std::move(entries)); },
                 [this](EntryIndex first, const Error& cause) { on_blocked(first, cause); },
                 events_.on_stopped}) {}
  ~LocalReplicator() override { stop(); }

  Result<EntryIndex> propose(std::shared_ptr<LogEntry> entry, Epoch) override {
    const MutexLock lock(mutex_);
    if (stopping_ || writer_.failed()) return Error{Errc::unavailable, "the node is not accepting writes"};
    if (lost_from_) return Error{Errc::full, "earlier entries were lost to a full disk"};
    const EntryIndex index{next_++};
    entry->index = index;
    writer_.append(std::move(entry));
    return index;
  }

  EntryIndex next_index() const override {
    const MutexLock lock(mutex_);
    return EntryIndex{next_};
  }

  // Allows the indexes of entries that could not be written to be reused. The broker calls it once it has
  // discarded those entries.
  void accept_loss() override {
    const MutexLock lock(mutex_);
    if (lost_from_) next_ = lost_from_->value;
    lost_from_.reset();
  }

  Role role() const override { return writer_.failed() ? Role::stopped : Role::leader; }
  std::uint64_t term() const override { return 0; }
  EntryIndex committed() const override { return EntryIndex{committed_.load(std::memory_order_acquire)}; }

  void stop_waiting() override {
    logs_.stop_waiting();
    const MutexLock lock(mutex_);
    limit_retries_ = true;
  }

  void stop() override {
    {
      const MutexLock lock(mutex_);
      stopping_ = true;
    }
    writer_.stop();
  }

 private:
  void on_blocked(EntryIndex first, const Error& cause) {
    if (cause.code == Errc::busy && may_retry(cause)) return;

    {
      // Give up the entry `first`, which could not be written, and all later entries too, because they were
      // planned on the assumption that it commits.
      const MutexLock lock(mutex_);
      lost_from_ = first;
      writer_.discard();
    }

    ++losses_;
    if (losses_ == 1 || losses_ % kLossesPerLine == 0)
      log_.warn("log_write_failed",
                {{"first_lost", first.value}, {"times", losses_}, {"reason", cause.what}});
    events_.on_lost(first, cause);
  }

  // Returns whether to retry a write that lacks file descriptors. Such a shortage is transient, but must not
  // block a shutdown.
  bool may_retry(const Error& cause) {
    if (busy_waits_++ % kLossesPerLine == 0) log_.warn("log_write_retrying", {{"reason", cause.what}});
    const MutexLock lock(mutex_);
    return !stopping_ && !(limit_retries_ && busy_tries_at_stop_++ >= kBusyTriesAtStop);
  }

  void commit(std::vector<EntryPtr> entries) {
    for (const auto& entry : entries) {
      INVARIANT(entry->index.value == committed_.load(std::memory_order_relaxed) + 1,
                "commit gap at {}, committed {}", entry->index.value, committed_.load());
      committed_.store(entry->index.value, std::memory_order_release);
    }
    events_.on_committed(std::move(entries));
  }

  qlog::QueueLogs& logs_;
  const Events events_;
  Logger log_;
  mutable Mutex mutex_;  // lock it before the mutex of `writer_`
  std::uint64_t next_ GUARDED_BY(mutex_);
  std::optional<EntryIndex> lost_from_ GUARDED_BY(mutex_);
  bool stopping_ GUARDED_BY(mutex_) = false, limit_retries_ GUARDED_BY(mutex_) = false;
  int busy_tries_at_stop_ GUARDED_BY(mutex_) = 0;
  std::uint64_t losses_ = 0, busy_waits_ = 0;  // used only on the writer thread
  std::atomic<std::uint64_t> committed_;
  LogWriter writer_;
};

}  // namespace

Factory local_replicator(GroupLimits limits) {
  return [limits](Host host) { return std::make_unique<LocalReplicator>(std::move(host), limits); };
}

}  // namespace queen::replica
