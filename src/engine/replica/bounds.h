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
  // Bytes of entries in one load from the disk. A larger entry is loaded alone.
  Bound<std::uint64_t> load_bytes{4 << 20, AtLeast{1}};
  // Entries in one load from the disk, not counting the first.
  Bound<std::uint64_t> load_entries{4'096, AtLeast{0}};
  // Bytes of committed entries in one batch for apply. A larger entry is passed alone.
  Bound<std::uint64_t> delivery_bytes{4 << 20, AtLeast{1}};
  // Bytes of delivered entries that wait to be applied. Later entries are delivered once apply has caught up.
  Bound<std::uint64_t> unapplied_bytes{32 << 20, AtLeast{1}};

  // Bytes in one chunk of a snapshot. A larger file continues in the next chunk.
  Bound<std::uint64_t> chunk_bytes{1 << 20, AtLeast{4'096}};
  // Files in one chunk of a snapshot, all of which are opened and synced in one task.
  Bound<std::size_t> chunk_pieces{64, AtLeast{1}};
  // Chunks of a snapshot that are requested and not yet written. Further requests wait.
  Bound<std::uint64_t> chunks_in_flight{4, AtLeast{1}};
  // Bytes of records in one response to a tail repair. The repairing node asks for the next page.
  Bound<std::size_t> tail_page_bytes{4 << 20, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (append_bytes, append_window_bytes, load_bytes, load_entries, delivery_bytes,
                       unapplied_bytes, chunk_bytes, chunk_pieces, chunks_in_flight, tail_page_bytes))

}  // namespace queen::replica
