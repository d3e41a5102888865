// Elections among nodes that may have lost entries that they acknowledged.
//
// Raft is safe because every majority has a node with each committed entry, which refuses a candidate that
// lacks it. A node whose recovery has removed the end of its log cannot be that node: a torn write and damage
// can look the same (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018). Its
// vote therefore counts only if every voter responds. Only a minority of the disks is damaged, so one of the
// responses then comes from an intact copy.
//
// All of this travels in fields that raft-rs leaves unused, and a qualified vote is sent as a rejection, so
// nodes of any version can be mixed. See "Raft messages" in docs/formats/raft.md.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "replica/raft/consensus/consensus.h"

namespace queen::replica {

// How far a vote can be trusted. The values are sent to other nodes.
enum class Ballot : std::uint8_t {
  sure,        // the voter has all that it acknowledged, or the candidate's log is newer than any of it
  in_doubt,    // it may have acknowledged entries that the candidate lacks
  damaged,     // it knows that it had synced such entries
  abstention,  // it has lost its data directory; this is a response, but not a vote
};

// Returns the ballot of a node with `doubt` for a candidate whose log ends at `last`, in `last_term`.
// `synced_term` is that of the entry `doubt.synced`, or 0 if it is unknown.
Ballot ballot_for(const Doubt& doubt, std::uint64_t synced_term, EntryIndex last, std::uint64_t last_term);

// Turns a granted vote or pre-vote into the message that carries `ballot`. `term` is the sender's.
RaftMessage qualify_vote(RaftMessage grant, Ballot ballot, std::uint64_t term);
// The reverse. Returns nullopt for a true rejection.
struct Vote {
  RaftMessage grant;
  Ballot ballot = Ballot::sure;
};
std::optional<Vote> vote_in(const RaftMessage& response);

// A node in doubt marks its vote requests and its responses to votes and heartbeats with a number that
// differs in each process. A heartbeat returns that number. Returns 0 for any other message.
std::uint64_t doubt_mark_of(const RaftMessage& message);

// The votes for one campaign of this node. raft-rs counts every vote alike, so it gets only those that count.
class Tally {
 public:
  // Starts a campaign. `request` is any of its requests, and `own` this node's ballot for itself.
  void begin(const RaftMessage& request, Ballot own);
  // Returns the grants that may now be passed to raft-rs.
  std::vector<RaftMessage> add(const Vote& vote, const Membership& membership);

 private:
  bool decided(const Membership& membership) const;

  RaftMessage::Kind response_kind_ = RaftMessage::Kind::vote_response;
  std::uint64_t term_ = 0;
  NodeId self_;
  Ballot own_ = Ballot::sure;
  std::map<NodeId, Vote> votes_;  // of the other voters
};

}  // namespace queen::replica
