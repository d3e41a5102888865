// A set of partitions, each with the time at which it is due.
#pragma once

#include <vector>

#include "store/typed/typed_view.h"

namespace queen::store {

// Keeps pid order, for round-robin. It is a two-level tree whose upper level has the earliest time of each
// leaf, so a search skips a hundred waiting partitions at a time, and nothing changes as time passes. An
// entry takes about 24 bytes. Not thread-safe.
class PidSchedule {
 public:
  // kNever removes the partition. Returns its former time, or kNever.
  std::int64_t set(Pid pid, std::int64_t due_us);
  std::int64_t due_us(Pid pid) const;
  // Finds the lowest pid in [from, end) that is due at `now_us`.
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

  std::vector<Leaf> leaves_;
  std::size_t size_ = 0;
};

}  // namespace queen::store
