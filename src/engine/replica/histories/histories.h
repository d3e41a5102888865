// The histories of a Raft group, and which of them may serve. No I/O. See docs/internals/recovery.md.
//
// A history is one cluster id of a group. Founding, a recovery and a restore each begin one:
//
//   90af   1 ────────── 5,120 ─── 5,300        the two nodes that were believed lost went on
//   7c1e                    └──── 5,144        a plan recovered the third node's copy at entry 5,120
//
// Raft keeps the copies of one history equal, but cannot choose between two. Neither can a node. "The newest
// copy wins" lets a forgotten majority undo a recovery, and a count of recoveries lets both sides of a
// partition reach 1 and serve. So histories are not ranked at all:
//
// - Only a plan that an operator has confirmed gives up a history. It always begins a new one, and gives up
//   all that it knows of. Two plans that knew nothing of each other therefore leave two histories, not none.
// - What a node knows only grows, and nodes merge it by union. The order of messages does not matter.
// - A copy runs only while its history is the only one that is not given up.
//
// The worst outcome is thus that a group stops until an operator chooses, and never that a write vanishes
// without a plan that named it.
#pragma once

#include <algorithm>
#include <string>
#include <vector>

#include "replica/membership.h"
#include "wire/fields.h"

namespace queen::replica {

// The Membership::cluster_id of a history; 0 = none.
using HistoryId = Id<struct HistoryIdTag>;
// Returns 16 hexadecimal digits.
std::string name_of(HistoryId id);

// An entry of a log. Of two logs of one history, the one whose last entry is greater is the newer, as in an
// election.
struct LogPosition {
  std::uint64_t term = 0;
  EntryIndex index{};
  auto operator<=>(const LogPosition&) const = default;
};
BOOST_DESCRIBE_STRUCT(LogPosition, (), (term, index))

// What a history has inherited from the one that it was recovered from.
struct Fork {
  HistoryId parent{};
  EntryIndex last{};                 // the last entry that both have
  std::vector<LogPosition> terms{};  // the first entry of each of the last few terms up to `last`
  // The entries after this one were not known to be committed, so a leader of the parent may have replaced
  // them.
  EntryIndex committed{};

  LogPosition end() const { return {.term = terms.empty() ? 0 : terms.back().term, .index = last}; }
  bool operator==(const Fork&) const = default;
};
BOOST_DESCRIBE_STRUCT(Fork, (), (parent, last, terms, committed))

struct History {
  HistoryId id;
  bool given_up = false;
  // Empty for a founding and a restore, and until the recovered node has reopened its copy.
  Fork fork{};
  std::vector<NodeId> promoted{};  // the nodes whose standby role the plan has ended
  bool operator==(const History&) const = default;
};
BOOST_DESCRIBE_STRUCT(History, (), (id, given_up, fork, promoted))

BOOST_DESCRIBE_STRUCT(Member, (), (id, voter, raft_address, http_address, directory_id, should_vote))

// One node's data of one group.
struct Copy {
  HistoryId history{};               // 0 = the copy is empty, or nothing is known about it
  LogPosition last{};                // 0 = unknown
  std::int64_t data_through_us = 0;  // the log time of the last entry
  std::uint32_t data_version = 0;
  std::vector<Member> members{};
  NodeId last_used_id{};  // see Membership
  bool operator==(const Copy&) const = default;
};
BOOST_DESCRIBE_STRUCT(Copy, (), (history, last, data_through_us, data_version, members, last_used_id))

// What a node knows of the histories of one group.
struct Histories {
  std::vector<History> known{};  // by ascending id

  // Returns null if `id` is not known.
  const History* find(HistoryId id) const;
  bool is_given_up(HistoryId id) const;
  // A history is live if it is known and not given up.
  bool is_live(HistoryId id) const;
  std::vector<HistoryId> live() const;

  // Adds what `other` says. Commutative and idempotent.
  void merge(const History& other);
  void merge(const Histories& other);

  // Returns true only if `history` is certain to have every entry of `copy`, which is of an earlier history.
  bool contains(HistoryId history, const Copy& copy) const;
  // Returns true if `history` was recovered from a copy of the same history as `copy` that was at least as
  // new.
  bool supersedes(HistoryId history, const Copy& copy) const;
  // Returns the histories that `history` descends from.
  std::vector<HistoryId> ancestors(HistoryId history) const;
  // Returns the last entry that two copies of different histories are certain to have in common, or 0.
  EntryIndex last_shared_entry(const Copy& one, const Copy& other) const;

  bool operator==(const Histories&) const = default;
};
BOOST_DESCRIBE_STRUCT(Histories, (), (known))

}  // namespace queen::replica
