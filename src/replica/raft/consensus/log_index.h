// What Raft needs to know about the log, in memory: terms and memberships, but no entries.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "replica/raft/consensus/consensus.h"

namespace queen::replica {

// Takes memory per term and per unapplied membership entry, not per entry. Not thread-safe.
class LogIndex {
 public:
  // `log` must pass check_recovered_log(). Applies what it shows to be committed.
  explicit LogIndex(const RecoveredLog& log);

  EntryIndex purged() const { return purged_; }
  // Entries up to here are committed and durable, and their memberships have taken effect.
  EntryIndex applied() const { return applied_; }
  EntryIndex last() const { return last_; }
  // Returns 0 if `index` is below purged() or above last().
  std::uint64_t term_at(EntryIndex index) const;
  // The membership as of applied().
  const Membership& membership() const { return membership_; }
  // Returns false for an applied entry.
  bool is_unapplied_membership(EntryIndex index) const;
  // Returns the index of the first membership entry above applied(), or 0 if there is none.
  EntryIndex next_membership() const;

  // Adds an entry after last(). `membership` is null unless it is a membership entry.
  void append(std::uint64_t term, const Membership* membership);
  // Removes the entries from `first` on, which must be above applied().
  void truncate(EntryIndex first);
  // Advances applied() to `index`, which must not exceed last().
  void apply(EntryIndex index);
  // Forgets the terms below `index`, which must not exceed applied().
  void purge(EntryIndex index);

 private:
  EntryIndex purged_, applied_, last_;
  std::vector<TermRun> terms_;
  Membership membership_;
  std::deque<Membership> unapplied_;  // ascending
};

}  // namespace queen::replica
