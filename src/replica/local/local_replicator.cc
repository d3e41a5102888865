// Pipelined group commit: the writer writes the queued entries as one group and passes it to the syncer, so
// that each group is written while the previous one is synced.
#include "replica/local/local_replicator.h"

#include <algorithm>
#include <atomic>
#include <deque>
#include <mutex>

#include "base/invariant.h"

namespace queen::replica {
namespace {

// Writes to a full volume fail repeatedly, so only one failure in this many is logged.
constexpr std::uint64_t kLossesPerLine = 1000;
// The most groups that may be written and waiting for the syncer.
constexpr std::size_t kWrittenMax = 2;
constexpr std::int64_t kBusyWaitUs = 20'000;
// Two seconds of retries in total. This bounds shutdown but lets closing connections free descriptors.
constexpr int kBusyTriesAtStop = 100;

using Proposals = std::vector<std::shared_ptr<Proposal>>;

struct Group {
  Proposals proposals;
  qlog::WrittenGroup written;
};

class LocalReplicator final : public Replicator {
 public:
  LocalReplicator(Host host, LocalSettings settings)
      : logs_(host.logs),
        settings_(settings),
        writer_(host.writer),
        syncer_(host.syncer),
        events_(std::move(host.events)),
        log_(std::move(host.log)),
        next_(host.next_index.value),
        committed_(next_ - 1) {}
  ~LocalReplicator() override { stop(); }

  Result<EntryIndex> propose(std::shared_ptr<Proposal> proposal) override {
    std::lock_guard lock(mutex_);
    if (stopped_ || stopping_) return Error{Errc::unavailable, "the node is not accepting writes"};
    if (lost_) return Error{Errc::full, "earlier entries were lost to a full disk"};
    proposal->index = EntryIndex{next_++};
    const EntryIndex index = proposal->index;
    waiting_.push_back(std::move(proposal));
    wake_writer();
    return index;
  }

  EntryIndex next_index() const override {
    std::lock_guard lock(mutex_);
    return EntryIndex{next_};
  }

  void accept_loss() override {
    std::lock_guard lock(mutex_);
    // Indexes are reused only after the planner has discarded the lost entries.
    if (lost_) next_ = lost_first_;
    lost_ = false;
  }

  Role role() const override {
    std::lock_guard lock(mutex_);
    return stopped_ ? Role::stopped : Role::leader;
  }
  std::uint64_t term() const override { return 0; }
  EntryIndex committed() const override { return EntryIndex{committed_.load(std::memory_order_acquire)}; }

  // One node: whatever was committed anywhere was committed here.
  void barrier(UniqueFunction<void(Status)> done) override { done(Status{}); }
  std::vector<Member> members() const override { return {Member{1, "", true}}; }

  void stop_waiting() override {
    logs_.stop_waiting();
    std::lock_guard lock(mutex_);
    limit_retries_ = true;
  }

  void stop() override {
    {
      std::lock_guard lock(mutex_);
      if (stopping_) return;
      stopping_ = true;
    }
    writer_.run_until([this] {
      std::lock_guard lock(mutex_);
      return stopped_ || (waiting_.empty() && !writing_);
    });
    syncer_.run_until([this] {
      std::lock_guard lock(mutex_);
      return stopped_ || (to_sync_.empty() && !syncing_);
    });
    log_.info("log_totals",
              {{"groups", groups_}, {"entries", entries_}, {"messages", messages_}, {"syncs", syncs_}});
  }

 private:
  // Requires mutex_. Takes queued proposals up to the group limits, and at least one.
  Proposals take_group() {
    Proposals group;
    std::uint64_t bytes = 0;
    while (!waiting_.empty() && group.size() < settings_.group_entries_max &&
           (group.empty() || bytes + waiting_.front()->bytes <= settings_.group_bytes_max)) {
      bytes += waiting_.front()->bytes;
      group.push_back(std::move(waiting_.front()));
      waiting_.pop_front();
    }
    return group;
  }

  // Requires mutex_. While the sync queue is full, proposals accumulate into the next group.
  void wake_writer() {
    if (writing_ || to_sync_.size() == kWrittenMax || waiting_.empty() || stopped_) return;
    writing_ = true;
    writer_.post([this] { write_group(); });
  }
  void wake_syncer() {
    if (syncing_ || to_sync_.empty() || stopped_) return;
    syncing_ = true;
    syncer_.post([this] { sync_group(); });
  }

  // Runs on the writer thread, with `writing_` set.
  void write_group() {
    Proposals proposals;
    {
      std::lock_guard lock(mutex_);
      if (stopped_) return;
      proposals = take_group();
    }
    std::vector<qlog::EntryToWrite> entries;
    entries.reserve(proposals.size());
    for (const auto& proposal : proposals) {
      entries.push_back(
          {proposal->index, 0, proposal->now_us, proposal->entry, proposal->messages, proposal->touched});
    }
    auto written = logs_.write_group(entries);
    if (written) return enqueue_sync({std::move(proposals), std::move(*written)});
    // Running out of file descriptors is transient, and nothing was written.
    if (written.error().code == Errc::busy && schedule_retry(proposals, written.error())) return;
    if (written.error().code == Errc::full || written.error().code == Errc::busy)
      return drop_from(proposals.front()->index, written.error());
    halt("raft log write failed: " + written.error().what);
  }

  // Requeues the group. Returns false instead if the node is stopping and has no retries left.
  bool schedule_retry(Proposals& proposals, const Error& cause) {
    if (busy_waits_++ % kLossesPerLine == 0) log_.warn("log_write_retrying", {{"reason", cause.what}});
    std::lock_guard lock(mutex_);
    if (stopping_ || (limit_retries_ && busy_tries_at_stop_++ >= kBusyTriesAtStop)) return false;
    waiting_.insert(waiting_.begin(), std::make_move_iterator(proposals.begin()),
                    std::make_move_iterator(proposals.end()));
    writer_.post_after(kBusyWaitUs, [this] { write_group(); });
    return true;
  }

  void enqueue_sync(Group group) {
    std::lock_guard lock(mutex_);
    writing_ = false;
    to_sync_.push_back(std::move(group));
    wake_syncer();
    wake_writer();
  }

  // Drops the unwritten group and all later proposals, which depend on it.
  void drop_from(EntryIndex first, const Error& cause) {
    {
      std::lock_guard lock(mutex_);
      writing_ = false;
      lost_ = true;
      lost_first_ = first.value;
      waiting_.clear();
    }
    ++losses_;
    if (losses_ == 1 || losses_ % kLossesPerLine == 0) {
      log_.warn("log_write_failed",
                {{"first_lost", first.value}, {"times", losses_}, {"reason", cause.what}});
    }
    events_.on_lost(first, cause);
  }

  // Runs on the syncer thread, with `syncing_` set.
  void sync_group() {
    Group group;
    {
      std::lock_guard lock(mutex_);
      if (stopped_) return;
      group = std::move(to_sync_.front());
      to_sync_.pop_front();
      wake_writer();
    }
    make_durable(std::move(group));
  }

  void make_durable(Group group) {
    if (auto synced = logs_.sync(group.written); !synced)
      return halt("raft log fsync failed: " + synced.error().what);
    ++groups_;
    syncs_ += group.written.logs.size();
    commit(std::move(group.proposals));
    std::lock_guard lock(mutex_);
    syncing_ = false;
    wake_syncer();
  }

  void commit(Proposals proposals) {
    std::vector<Committed> entries;
    entries.reserve(proposals.size());
    entries_ += proposals.size();
    for (auto& proposal : proposals) {
      for (const auto& message : proposal->messages) messages_ += message.count;
      const std::uint64_t index = proposal->index.value;
      INVARIANT(index == committed_.load(std::memory_order_relaxed) + 1, "commit gap at {}, committed {}",
                index, committed_.load());
      committed_.store(index, std::memory_order_release);
      entries.push_back({EntryIndex{index}, 0, std::move(proposal)});
    }
    events_.on_committed(std::move(entries));
  }

  void halt(std::string why) {
    {
      std::lock_guard lock(mutex_);
      if (stopped_) return;
      stopped_ = true;
    }
    // Wake stop(), which may be waiting on either thread.
    writer_.post([] {});
    syncer_.post([] {});
    log_.error("log_stopped", {{"reason", why}});
    events_.on_stopped(Error{Errc::unavailable, std::move(why)});
  }

  qlog::QueueLogs& logs_;
  const LocalSettings settings_;
  Executor& writer_;
  Executor& syncer_;
  const Events events_;
  Logger log_;
  mutable std::mutex mutex_;  // guards everything down to syncing_
  std::deque<std::shared_ptr<Proposal>> waiting_;
  std::deque<Group> to_sync_;  // written
  std::uint64_t next_;
  std::uint64_t lost_first_ = 0;
  bool lost_ = false, stopped_ = false, stopping_ = false, limit_retries_ = false;
  int busy_tries_at_stop_ = 0;
  // True while a step of that thread is running or scheduled.
  bool writing_ = false, syncing_ = false;
  std::uint64_t losses_ = 0, busy_waits_ = 0;  // writer thread
  std::atomic<std::uint64_t> committed_;
  std::uint64_t groups_ = 0, entries_ = 0, messages_ = 0, syncs_ = 0;  // totals; syncer thread
};

}  // namespace

std::string_view name_of(Role role) {
  switch (role) {
    case Role::leader:
      return "leader";
    case Role::follower:
      return "follower";
    case Role::learner:
      return "learner";
    case Role::candidate:
      return "candidate";
    case Role::stopped:
      break;
  }
  return "stopped";
}

Factory local_replicator(LocalSettings settings) {
  return [settings](Host host) { return std::make_unique<LocalReplicator>(std::move(host), settings); };
}

}  // namespace queen::replica
