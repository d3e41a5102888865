// The event loop of one replica. It passes messages, ticks and finished writes to Consensus and to the
// other parts, and carries out what Consensus decides.
#pragma once

#include <functional>

#include "base/mutex.h"
#include "replica/raft/fitness.h"
#include "replica/raft/leadership.h"
#include "replica/raft/log/raft_log.h"
#include "replica/raft/members/change_runner.h"
#include "replica/raft/members/discovery.h"
#include "replica/raft/peers/member_lag.h"
#include "replica/raft/raft_replicator.h"
#include "replica/raft/repair/tail_repair.h"
#include "replica/raft/snapshot/snapshot_offers.h"

namespace queen::replica {

// Use it on the Raft thread, except where noted.
class RaftReplica final : private ConsensusHost {
 public:
  // The references outlive it.
  struct Parts {
    Host& host;
    RaftParts& raft;
    Executor& thread;
    Executor& loader;
    PeerLinks& links;
    Snapshots& snapshots;
    // A snapshot could not be made or loaded. The cause may be damage on this node that nothing has read yet.
    std::function<void()> on_snapshot_failed;
  };
  explicit RaftReplica(const Parts& parts);

  // Runs every kTickUs from the first call on.
  void tick();
  void receive(NodeId from, PeerMessage message);
  void on_unreachable(NodeId member);
  void on_snapshot_progress(NodeId member) {
    offers_.on_progress(member);
    peers_.on_snapshot_progress(member);
  }
  // A message of another cluster was refused. `as_member`: that cluster lists this node as its member.
  void on_other_cluster(NodeId from, bool as_member);
  // Processes what has happened so far.
  void flush();

  // See Replicator and Cluster.
  void confirm_leadership(std::uint64_t term, UniqueFunction<void(Status)> done);
  void change_members(MemberChange change, std::int64_t deadline_mono_us, ChangeRequests::Done done);
  void resign(UniqueFunction<void()> done);
  // Announces that this node has drained. Returns true while another one still needs it.
  bool others_draining();
  // Stops taking part in the cluster, permanently, and completes all calls.
  void halt();

  // Thread-safe.
  Leadership& leadership() { return leadership_; }
  RaftLog& log() { return log_; }
  TailRepair& tail_repair() { return tail_repair_; }
  const Fitness& fitness() const { return fitness_; }
  ClusterStatus status() const;
  Cluster::Leader leader() const;
  std::int64_t clock_limit_us() const;

 private:
  // ConsensusHost.
  bool save(const HardState& state) override;
  EntryPtr make_blank(EntryIndex index, std::uint64_t term) override;
  void write(std::uint64_t number, std::vector<EntryPtr> entries) override {
    tail_repair_.on_write({entries.back()->term, entries.back()->index.value});
    log_.write(number, std::move(entries));
  }
  void send(const RaftMessage& message) override;
  void replicate(const RaftMessage& append, std::uint64_t count) override { log_.replicate(append, count); }
  EntryIndex snapshot_for(NodeId to) override { return offers_.index_for(to); }
  void offer_snapshot(NodeId to) override { offers_.offer(to); }
  void on_membership(const Membership& membership) override;
  void on_read_confirmed(std::uint64_t round) override { leadership_.on_read_confirmed(round); }

  RaftContext make_context();
  std::unique_ptr<Consensus> make_consensus(const RecoveredLog& log);
  RaftLog::Events log_events();
  void schedule_flush();
  bool has_other_directory() const;
  void receive_for_other_directory(NodeId from, PeerMessage& message);
  void dispatch(NodeId from, PeerMessage& message);
  void receive_raft(RaftMessage& message);
  void on_durable(std::uint64_t number);
  void found_cluster();
  void on_founded();
  void on_entries_lost();
  void install(const SnapshotOffer& offer);
  void make_space_for(const SnapshotOffer& offer);
  void fail(const Error& cause);

  void tick_parts();
  void check_preferred_leader();
  void check_resignation();
  void send_view();
  std::pair<Problem, std::string> problem() const;
  std::optional<std::string> describe_doubts() const;
  Role role_of(const Consensus::Status& status, Problem problem) const;
  void publish_leader();
  void publish_status();

  const Parts parts_;
  const Events& events_;
  SavedState state_;
  RaftContext context_;
  PeerTracker peers_;
  MemberLag lag_;
  Discovery discovery_;
  Leadership leadership_;
  RaftLog log_;
  Fitness fitness_;
  TailRepair tail_repair_;
  SnapshotOffers offers_;
  ChangeRunner change_runner_;
  ChangeRequests change_requests_;
  PreferredLeader preferred_{context_.settings.group};

  std::optional<Membership> founding_;  // the first entry, while it is being written
  std::optional<Error> save_error_;
  bool flush_scheduled_ = false, halted_ = false;
  std::int64_t next_view_us_ = 0;
  struct NoSpace {
    EntryIndex commit;  // it holds until this node gets further
    std::string text;
  };
  std::optional<NoSpace> no_space_;
  struct Resignation {
    std::int64_t started_us = 0;
    std::vector<UniqueFunction<void()>> waiting;
    bool led = false;
  };
  std::optional<Resignation> resignation_;

  mutable Mutex mutex_;
  ClusterStatus status_ GUARDED_BY(mutex_);
  std::int64_t published_us_ GUARDED_BY(mutex_) = 0;
  std::optional<std::int64_t> clock_offset_us_ GUARDED_BY(mutex_);
};

}  // namespace queen::replica
