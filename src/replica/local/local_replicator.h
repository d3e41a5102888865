// The replicator of a single node: an entry is committed once this node has synced it. The term is always 0.
#pragma once

#include "replica/replicator.h"

namespace queen::replica {

// Limits of one group commit.
struct LocalSettings {
  std::size_t group_entries_max = 4096;
  std::uint64_t group_bytes_max = 4ULL << 20;
};

Factory local_replicator(LocalSettings settings = {});

}  // namespace queen::replica
