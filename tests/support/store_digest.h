// Compares the contents of stores.
#pragma once

#include "base/hash.h"
#include "store/schema/keys.h"
#include "store/store.h"

namespace queen::store {

// True for the rows of `meta` that differ between nodes at one applied index.
inline bool meta_is_node_local(BytesView key) {
  return key == kMetaDurableIndex || key == kMetaQlogDurableIndex || key == kMetaStoreFormat ||
         key == kMetaJournal || key == kMetaQlogLayout || key.starts_with(kMetaQlogTailPrefix) ||
         key.starts_with(kMetaQlogFilesPrefix) || key.starts_with(kMetaRowsPrefix);
}

// Hashes all replicated rows. Nodes at the same applied index have equal digests.
inline std::uint64_t digest_of(const Store& store) {
  std::uint64_t digest = 0;
  for (const Keyspace keyspace : kKeyspaces) {
    store.scan_stored(keyspace, [&](BytesView key, BytesView value) {
      if (keyspace == Keyspace::meta && meta_is_node_local(key)) return true;
      digest = xxh3_64(value, xxh3_64(key, digest + static_cast<std::uint64_t>(keyspace)));
      return true;
    });
  }
  return digest;
}

}  // namespace queen::store
