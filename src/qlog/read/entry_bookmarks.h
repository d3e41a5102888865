// Remembers where recent calls of read_entries() ended, so that a sequential reader does not seek again.
#pragma once

#include <algorithm>
#include <mutex>
#include <vector>

#include "qlog/read/log_cursor.h"

namespace queen::qlog::detail {

// Uses 32 bytes per log and bookmark. Thread-safe.
class EntryBookmarks {
 public:
  using Positions = std::vector<LogPosition>;  // by ascending log id

  // Removes and returns the positions for reading from entry `next`. Returns none if they are unknown.
  Positions take(std::uint64_t next) {
    const std::lock_guard guard(mutex_);
    const auto found = std::ranges::find(bookmarks_, next, &Bookmark::next);
    if (found == bookmarks_.end()) return {};
    Positions positions = std::move(found->positions);
    bookmarks_.erase(found);
    return positions;
  }

  void put(std::uint64_t next, Positions positions) {
    const std::lock_guard guard(mutex_);
    if (bookmarks_.size() == kBookmarksMax) bookmarks_.erase(bookmarks_.begin());
    bookmarks_.push_back({next, std::move(positions)});
  }

  void clear() {
    const std::lock_guard guard(mutex_);
    bookmarks_.clear();
  }

 private:
  // Four followers and apply, with room for readers that have moved elsewhere.
  static constexpr std::size_t kBookmarksMax = 8;
  struct Bookmark {
    std::uint64_t next = 0;
    Positions positions;
  };

  std::mutex mutex_;                 // guards bookmarks_
  std::vector<Bookmark> bookmarks_;  // oldest first
};

}  // namespace queen::qlog::detail
