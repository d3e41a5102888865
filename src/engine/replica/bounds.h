// The bounds of a cluster node (see base/bound.h). Nodes need not agree on them.
#pragma once

#include <boost/describe/class.hpp>
#include <cstddef>

#include "base/bound.h"

namespace queen::replica {

struct Bounds {
  // Bytes of entries in a message to a follower; a larger entry is sent alone. Another message follows.
  Bound<std::uint64_t> append_bytes{1 << 20, AtLeast{1}};
  // Bytes of such messages in flight. The next one waits for an acknowledgement.
  Bound<std::uint64_t> append_window_bytes{16 << 20, AtLeast{1}};
  // Bytes of entries that are loaded from the disk at a time, unless one is larger. Another load follows.
  Bound<std::uint64_t> load_bytes{4 << 20, AtLeast{1}};
  // Entries in such a load, after the first. Likewise.
  Bound<std::uint64_t> load_entries{4'096, AtLeast{0}};
  // Bytes of committed entries that are passed to apply together, unless one is larger. Another batch
  // follows.
  Bound<std::uint64_t> delivery_bytes{4 << 20, AtLeast{1}};
  // Bytes of those that wait for apply. Later ones stay on the disk until it has caught up.
  Bound<std::uint64_t> unapplied_bytes{32 << 20, AtLeast{1}};

  // Bytes in a chunk of a snapshot. The next chunk has the rest of the file.
  Bound<std::uint64_t> chunk_bytes{1 << 20, AtLeast{4'096}};
  // Files in a chunk, which are opened and synced in one task. Another chunk is begun.
  Bound<std::size_t> chunk_pieces{64, AtLeast{1}};
  // Chunks that are requested and not yet written. The next request waits.
  Bound<std::uint64_t> chunks_in_flight{4, AtLeast{1}};
  // Bytes of records in a page of a log's tail, for a repair. The other node asks for the next.
  Bound<std::size_t> tail_page_bytes{4 << 20, AtLeast{1}};
};
BOOST_DESCRIBE_STRUCT(Bounds, (),
                      (append_bytes, append_window_bytes, load_bytes, load_entries, delivery_bytes,
                       unapplied_bytes, chunk_bytes, chunk_pieces, chunks_in_flight, tail_page_bytes))

}  // namespace queen::replica
