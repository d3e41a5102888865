// A set of partitions, each with the time at which it is due.
#pragma once

#include <vector>

#include "store/typed/typed_view.h"

namespace queen::store {

namespace detail {

// The part of a PidSchedule for one range of pids, with the same methods. Leaves of about a hundred entries
// are under a binary tree of their earliest times. Adding or removing a leaf moves those after it.
class ScheduleSection {
 public:
  std::int64_t set(Pid pid, std::int64_t due_us);
  std::int64_t due_us(Pid pid) const;
  NextDue next(Pid from, Pid end, std::int64_t now_us) const;
  std::size_t size() const { return size_; }

 private:
  struct Entry {
    Pid pid;
    std::int64_t due_us = 0;
  };
  struct Leaf {
    Pid from;  // it has the pids from here to the next leaf's; 0 in the first
    std::int64_t earliest_us = kNever;
    std::vector<Entry> entries;

    void find_earliest(std::int64_t at_least_us);
  };
  static constexpr std::size_t kLeafMax = 128;

  std::size_t leaf_of(Pid pid) const;
  void split(std::size_t index, Pid added);
  void merge(std::size_t index);
  // Updates the tree for the leaves from `first` to `last`, inclusive. Positions beyond the last leaf get
  // kNever.
  void update_tree(std::size_t first, std::size_t last);
  // Returns the first leaf from `index` on that has a due entry, or at least leaves_.size(). Lowers
  // `later_us` to the earliest time of those that it passes over.
  std::size_t next_due_leaf(std::size_t index, std::int64_t now_us, std::int64_t& later_us) const;

  std::vector<Leaf> leaves_;
  // A binary tree in an array: element n is the earlier of elements 2n and 2n + 1, and the second half has
  // the earliest time of each leaf. Empty until the first leaf splits.
  std::vector<std::int64_t> tree_;
  std::size_t size_ = 0;
};

}  // namespace detail

// The partitions are kept in pid order, so that pops can serve them round-robin. A search skips the
// partitions of a section that are not yet due in logarithmic time, and nothing has to be updated as time
// passes. An entry takes about 24 bytes. Not thread-safe.
class PidSchedule {
 public:
  static constexpr std::uint64_t kSectionPids = 1 << 18;  // bounds what one change moves or frees

  // Sets when the partition is due; kNever removes it. Returns its former time, or kNever.
  std::int64_t set(Pid pid, std::int64_t due_us);
  std::int64_t due_us(Pid pid) const;
  // Finds the lowest pid in [from, end) that is due at `now_us`.
  NextDue next(Pid from, Pid end, std::int64_t now_us) const;
  std::size_t size() const;
  // Removes the last section, for freeing a large set in steps. Returns whether others are left.
  bool drop_section();

 private:
  std::vector<std::pair<std::uint64_t, detail::ScheduleSection>> sections_;  // sorted by pid / kSectionPids
};

}  // namespace queen::store
