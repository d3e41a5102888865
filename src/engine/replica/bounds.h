// The bounds of a cluster node (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::replica {

struct Bounds {
  // Bytes of entries in one append to a follower. A larger entry is sent alone.
  Bound<std::uint64_t> append_bytes{1 << 20, AtLeast{1}};
  // Bytes of appends in flight to one follower. Further appends wait for an acknowledgment.
  Bound<std::uint64_t> append_window_bytes{16 << 20, AtLeast{1}};
  // Bytes of Raft entries in one read from the log files. A larger entry is read alone.
  Bound<std::uint64_t> load_bytes{4 << 20, AtLeast{1}};
  // Raft entries in one read from the log files, not counting the first entry.
  Bound<std::uint64_t> load_entries{4'096, AtLeast{0}};
  // Bytes of committed entries that are handed to the apply thread at once. A larger entry is passed alone.
  Bound<std::uint64_t> delivery_bytes{4 << 20, AtLeast{1}};
  // Bytes of committed entries that may wait for the apply thread. Later entries are handed over once it has
  // caught up.
  Bound<std::uint64_t> unapplied_bytes{32 << 20, AtLeast{1}};

  // Bytes in one chunk of a snapshot. A larger file continues in the next chunk.
  Bound<std::uint64_t> chunk_bytes{1 << 20, AtLeast{4'096}};
  // Files in one chunk of a snapshot, all of which are opened and synced in one task.
  Bound<std::size_t> chunk_pieces{64, AtLeast{1}};
  // Chunks of a snapshot that are requested and not yet written. Further requests wait.
  Bound<std::uint64_t> chunks_in_flight{4, AtLeast{1}};
  // Bytes of log records in one response to a node that is restoring the damaged end of its log. That node
  // asks again for the rest.
  Bound<std::size_t> tail_page_bytes{4 << 20, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (append_bytes, append_window_bytes, load_bytes, load_entries, delivery_bytes,
                       unapplied_bytes, chunk_bytes, chunk_pieces, chunks_in_flight, tail_page_bytes))

}  // namespace queen::replica
