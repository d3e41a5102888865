// What this node has heard from the others: liveness, clocks, versions, and the leader's view.
#pragma once

#include <map>
#include <optional>

#include "replica/raft/context.h"

namespace queen::replica {

class PeerTracker {
 public:
  explicit PeerTracker(const RaftContext& context) : context_(context) {}

  // Records a message that is addressed to this data directory.
  void heard(NodeId from, const PeerMessage& message);
  // Returns true for a late acknowledgment from an earlier member with the same node id.
  bool is_from_predecessor(NodeId from, const PeerMessage& message) const;
  // Returns the entry that added `member` or gave it its directory, or 0 if that was before startup. The
  // member must start from a snapshot that includes it.
  EntryIndex added(NodeId member) const;
  // Forgets acknowledgments, because they count only within one term of leadership.
  void on_elected();
  // Tracks exactly the members of the membership in force.
  void on_membership();
  // On the leader, notes which members advance. Call it every tick.
  void track_progress();
  // A member that fetches a snapshot advances too, and will need the entries after it.
  void on_snapshot_progress(NodeId member);

  // Returns the leader, unless it has been silent for two election timeouts. raft-rs remembers it forever on
  // a node that cannot campaign.
  NodeId leader() const;
  // Returns the time since a leader was heard, or since startup.
  std::int64_t leader_silence_us() const { return context_.now_us() - leader_heard_us_; }

  // On the leader, describes every member.
  LeaderView own_view() const;
  // Keeps the leader's own view, so that its age keeps growing after the node has stepped down.
  void remember(const LeaderView& view);
  // Returns own_view() on the leader, and otherwise the last view received, if any.
  struct AgedView {
    LeaderView view;
    std::int64_t age_us = 0;
  };
  std::optional<AgedView> view() const;
  bool is_stopping(NodeId member) const { return peers_.at(member).phase != Phase::running; }
  // Returns true if a member that was heard within an election timeout is draining.
  bool any_draining() const;
  // Returns what a member has recently reported.
  Trouble trouble_of(NodeId member) const;
  // Returns a member that has responded from another data directory than the membership lists. The result has
  // the id of the new directory.
  std::optional<Member> wiped_member() const;
  // The other voters that have recently said that they are in doubt, and those that have said nothing.
  struct Electorate {
    std::vector<std::uint64_t> in_doubt, silent;
  };
  Electorate electorate() const;
  // Returns the highest index that no member needs from the log.
  EntryIndex purge_floor() const;
  // Returns the highest index that every responding member already has, so that the cache need not keep it.
  EntryIndex cache_floor() const;
  // Returns the highest data version that all members can read, or 0 unless all are live.
  std::uint32_t common_data_version() const;
  // Returns the latest wall time that a majority of the voters has reached, minus this node's monotonic time.
  std::optional<std::int64_t> majority_clock_offset_us() const;

 private:
  struct Tracked {
    std::uint64_t directory_id = 0;
    EntryIndex added;           // the entry that added it; 0 if that was before startup
    std::int64_t since_us = 0;  // when it became a member or this node was elected, whichever is later
    std::optional<std::int64_t> acknowledged_us;
    std::optional<std::int64_t> clock_offset_us;
    std::uint32_t data_version_max = 0;
    std::uint64_t other_directory = 0;  // the id that the member has shown in place of `directory_id`, or 0
    Phase phase = Phase::running;
    std::int64_t heard_us = INT64_MIN / 2;
    struct {
      EntryIndex matched;
      std::int64_t at_us = 0;    // when the member last advanced, or responded and lacked nothing
      EntryIndex commit{};       // the commit index when the member last advanced
      std::uint64_t lacked = 0;  // how many committed entries it lacked then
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
  bool tracking_ = false;            // on_membership() has been called
  std::int64_t leader_heard_us_ = context_.now_us();
  std::optional<LeaderView> received_;
  std::int64_t received_us_ = 0;
  std::int64_t next_warning_us_ = 0;
};

}  // namespace queen::replica
