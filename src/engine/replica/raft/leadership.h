// What only the leader does: it accepts proposals in epochs, confirms reads and transfers its role.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "base/mutex.h"
#include "replica/cluster.h"
#include "replica/raft/context.h"
#include "replica/raft/peers/peer_tracker.h"
#include "replica/replicator.h"

namespace queen::replica {

// enqueue() and next_index() are thread-safe.
class Leadership {
 public:
  // The references outlive it.
  Leadership(RaftContext& context, const PeerTracker& peers,
             std::function<void(std::optional<Epoch>)> on_epoch)
      : context_(context), peers_(peers), on_epoch_(std::move(on_epoch)) {}

  // See Replicator::propose(). `first` is set if the queue was empty, so that submit() must be scheduled.
  struct Enqueued {
    EntryIndex index;
    bool first = false;
  };
  Result<Enqueued> enqueue(std::shared_ptr<LogEntry> entry, Epoch epoch);
  EntryIndex next_index() const;

  // Passes the queued proposals and reads to Consensus. Call it before every flush.
  void submit();
  // Notices when this node gains or loses leadership, and begins an epoch once the owner has applied the
  // whole log. Call it after every flush. Returns true if this node has just been elected.
  bool update(EntryIndex applied);
  // Ends the epoch and returns the index of the next entry. A new epoch begins once the whole log is applied.
  EntryIndex end_epoch();
  bool proposing() const {
    const MutexLock lock(mutex_);
    return epoch_.has_value();
  }
  std::int64_t led_for_us() const { return context_.now_us() - elected_us_; }
  std::uint64_t proposals() const { return proposals_; }

  // See Replicator::confirm_leadership().
  void confirm(std::uint64_t term, UniqueFunction<void(Status)> done);
  void on_read_confirmed(std::uint64_t round);
  // True if submit() has reads to pass on.
  bool reads_waiting() const { return reads_.in_round.empty() && !reads_.waiting.empty(); }

  // Starts a transfer to the live voter with the longest log that is not stopping. Does nothing during a
  // transfer or shortly after a failed one, so that writes go on in between. Returns false if there is no
  // such voter.
  bool transfer(std::string_view reason);
  // Like transfer(), but only to a voter that is up to date and whose own trouble is less than `trouble`.
  void transfer_to_fitter(Trouble trouble, std::string_view reason);
  // Starts a transfer to `target`, which is another voter.
  void transfer_to(NodeId target, std::string_view reason);
  // Ends the epoch and fails all reads. This node leads again only after an update().
  void step_down();

 private:
  bool transfer_among(const std::function<bool(const MemberProgress&)>& eligible, std::string_view reason);

  RaftContext& context_;
  const PeerTracker& peers_;
  const std::function<void(std::optional<Epoch>)> on_epoch_;

  mutable Mutex mutex_;  // only the Raft thread changes epoch_
  std::optional<Epoch> epoch_ GUARDED_BY(mutex_);
  EntryIndex next_ GUARDED_BY(mutex_);
  std::vector<EntryPtr> queue_ GUARDED_BY(mutex_);

  std::uint64_t term_ = 0;  // the term in which this node leads; 0 = it does not lead
  std::uint64_t epochs_ = 0, proposals_ = 0;
  std::int64_t elected_us_ = 0;
  // Reads that arrive during a round share the next one.
  struct Reads {
    std::vector<UniqueFunction<void(Status)>> in_round, waiting;
    std::uint64_t round = 0;
  } reads_;
  struct Transfer {
    NodeId target;
    std::int64_t next_try_us = 0;
  } transfer_;
};

// Spreads the leaders of several Raft groups over the nodes: group g prefers voter g mod n, in id order.
// Times are monotonic, in µs. Not thread-safe.
class PreferredLeader {
 public:
  explicit PreferredLeader(std::size_t group) : group_(group) {}

  // Records that `from` has transferred its leadership to this node. It had a reason, such as a bad disk, so
  // the role is not transferred back to it for a while.
  void on_handed_over(NodeId from, std::int64_t now_us);

  struct Leading {
    NodeId self;
    std::uint64_t term = 0;
    EntryIndex last;
    const Membership& membership;
    const std::vector<MemberProgress>& progress;
    std::optional<NodeId> preferred{};  // see RaftSettings::preferred_leader
  };
  // Returns the voter to which the leader should transfer its role now, and counts that as an attempt.
  std::optional<NodeId> next_transfer(const Leading& leading, std::int64_t now_us);

 private:
  const std::size_t group_;
  NodeId handed_over_by_;
  std::int64_t handed_over_us_ = 0;
  std::uint64_t attempt_term_ = 0;
  std::int64_t next_attempt_us_ = 0, interval_us_ = 0;
};

}  // namespace queen::replica
