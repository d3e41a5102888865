// What this node has heard from the others: liveness, clocks, versions, and the leader's view.
#pragma once

#include <map>
#include <optional>

#include "replica/raft/context.h"

namespace queen::replica {

class PeerTracker {
 public:
  explicit PeerTracker(const RaftContext& context) : context_(context) {}

  // Updates what is known about the node `from` with a message that this node has accepted from it.
  void heard(NodeId from, const PeerMessage& message);
  // Returns true for a late acknowledgment from an earlier member with the same node id.
  bool is_from_predecessor(NodeId from, const PeerMessage& message) const;
  // Returns the index of the membership entry that added `member`, or readmitted it with a new data
  // directory; 0 if that was before startup. The member must start from a snapshot that includes that entry.
  EntryIndex added(NodeId member) const;
  // Call it when this node becomes the leader. Forgets the members' acknowledgments, because they count only
  // within one term.
  void on_elected();
  // Call it when the membership changes. Starts to track the new members, and forgets the removed ones.
  void on_membership();
  // On the leader, records which members have acknowledged new entries. Call it every Raft tick.
  void track_progress();
  // Counts the download of a snapshot chunk as progress of `member`, so that the log entries after the
  // snapshot are kept for it.
  void on_snapshot_progress(NodeId member);

  // Returns the leader, unless it has been silent for two election timeouts. raft-rs remembers it forever on
  // a node that cannot campaign.
  NodeId leader() const;
  // Returns the time since a leader was heard, or since startup.
  std::int64_t leader_silence_us() const { return context_.now_us() - leader_heard_us_; }

  // On the leader, returns the state of the log and the replication progress of every member.
  LeaderView own_view() const;
  // Stores the latest report of a leader on the members' progress. A leader stores its own too, so that after
  // it has stepped down, view() returns that report with a growing age.
  void remember(const LeaderView& view);
  // A leader's report on the members' progress, and its age. view() returns a fresh one on the leader, and
  // otherwise the last one received, if any.
  struct AgedView {
    LeaderView view;
    std::int64_t age_us = 0;
  };
  std::optional<AgedView> view() const;
  bool is_stopping(NodeId member) const { return peers_.at(member).phase != Phase::running; }
  // Returns true if a member that was heard within an election timeout is shutting down and still finishing
  // its client requests.
  bool any_draining() const;
  // Returns the disk problems that `member` has reported within the last election timeout.
  Trouble trouble_of(NodeId member) const;
  // Returns a member that has responded from another data directory than the membership lists. The result has
  // the id of the new directory.
  std::optional<Member> wiped_member() const;
  // The ids of the other voters that report that they may have lost acknowledged entries (`in_doubt`), and of
  // those that have not been heard for two election timeouts (`silent`).
  struct Electorate {
    std::vector<std::uint64_t> in_doubt, silent;
  };
  Electorate electorate() const;
  // Returns the index up to which the Raft log may be dropped, because no member needs those entries.
  EntryIndex purge_floor() const;
  // Returns the highest index that every responding member already has. Entries up to it need not stay in
  // memory for replication.
  EntryIndex cache_floor() const;
  // Returns the highest version of the data format that all members can read, or 0 unless all are live.
  std::uint32_t common_data_version() const;
  // Returns the latest wall time that a majority of the voters has reached, minus this node's monotonic time.
  std::optional<std::int64_t> majority_clock_offset_us() const;

 private:
  struct Tracked {
    std::uint64_t directory_id = 0;
    EntryIndex added;           // the entry that added the member; 0 if that was before startup
    std::int64_t since_us = 0;  // When the node became a member or this node was elected, whichever is later.
    std::optional<std::int64_t> acknowledged_us;
    std::optional<std::int64_t> clock_offset_us;
    std::uint32_t data_version_max = 0;
    // If the member has lost its data, the id of its new data directory; otherwise 0.
    std::uint64_t other_directory = 0;
    Phase phase = Phase::running;
    std::int64_t heard_us = INT64_MIN / 2;
    struct {
      EntryIndex matched;
      // When the member last acknowledged new entries, or responded while it had all committed ones.
      std::int64_t at_us = 0;
      EntryIndex commit{};       // the commit index when the member last acknowledged new entries
      std::uint64_t lacked = 0;  // how many entries up to `commit` the member lacked at that time
    } progress;
    struct {
      Trouble trouble;
      std::int64_t trouble_until_us = 0;
      bool in_doubt = false;
    } reported;
  };
  void heard_raft(Tracked* peer, const RaftMessage& message);
  void heard_info(NodeId from, Tracked& peer, const ReplicaInfo& info);
  bool responded_within(const Tracked& peer, std::int64_t us) const;
  std::int64_t quorum_age_us() const;
  EntryIndex follower_purge_floor() const;

  const RaftContext& context_;
  std::map<NodeId, Tracked> peers_;  // the other members
  bool tracking_ = false;  // False until the first on_membership(), whose members were added before startup.
  std::int64_t leader_heard_us_ = context_.now_us();
  std::optional<LeaderView> received_;
  std::int64_t received_us_ = 0;
  std::int64_t next_warning_us_ = 0;
};

}  // namespace queen::replica
