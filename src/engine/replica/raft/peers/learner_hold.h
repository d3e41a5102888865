// Limits what a node keeps only for learners, so that it does not bring the volume to its disk limit.
//
// Each time the room below the disk limit shrinks by a quarter, the entries up to the previous such time are
// given up. A learner thus takes less than half of the room. A fixed threshold would keep nothing on a volume
// that stays above it, and no learner could catch up there.
#pragma once

#include <algorithm>
#include <utility>

#include "replica/membership.h"

namespace queen::replica {

class LearnerHold {
 public:
  // Records the room, which has any unit and is not negative, and the commit index at that time.
  void measure(double room, EntryIndex commit) {
    room_max_ = std::max(room_max_, room);
    if (room >= 0.75 * room_max_) return;
    room_max_ = room;
    given_up_ = std::exchange(next_, commit);
  }
  // Keeps the entries after a new snapshot, however much room its own files have taken.
  void keep_after(EntryIndex snapshot) {
    given_up_ = std::min(given_up_, snapshot);
    next_ = std::min(next_, snapshot);
  }
  // No entry up to here is kept for a learner, nor a snapshot that ends before it.
  EntryIndex given_up() const { return given_up_; }

 private:
  double room_max_ = 0;  // since it last shrank by a quarter
  EntryIndex given_up_, next_;
};

}  // namespace queen::replica
