// Limits the log entries that a node keeps only for learners, so that they do not fill the volume up to its
// disk limit.
//
// The room is the free space below that limit. Each time the room has shrunk by a quarter, the node gives up
// the entries that were committed when it had last done so. The entries kept for a learner thus take less
// than half of the room. With a fixed threshold instead, a volume that stays above it would keep nothing, and
// no learner could ever catch up.
#pragma once

#include <algorithm>
#include <utility>

#include "replica/membership.h"

namespace queen::replica {

class LearnerHold {
 public:
  // Records `room`, the free space below the disk limit (in any unit, not negative), and the current commit
  // index.
  void measure(double room, EntryIndex commit) {
    room_max_ = std::max(room_max_, room);
    if (room >= 0.75 * room_max_) return;
    room_max_ = room;
    given_up_ = std::exchange(next_, commit);
  }
  // Call it when a snapshot up to index `snapshot` was made for a learner. The learner needs the log entries
  // after it, so they are kept again even if a shortage of disk space had released them.
  void keep_after(EntryIndex snapshot) {
    given_up_ = std::min(given_up_, snapshot);
    next_ = std::min(next_, snapshot);
  }
  // Returns the index up to which log entries are no longer kept for lagging learners, to save disk space. A
  // snapshot that ends before it is not kept for them either.
  EntryIndex given_up() const { return given_up_; }

 private:
  double room_max_ = 0;  // The peak of the free space since that space last shrank by a quarter.
  EntryIndex given_up_, next_;
};

}  // namespace queen::replica
