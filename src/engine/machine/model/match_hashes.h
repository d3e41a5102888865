// Decides which messages the items of an ack refer to. The planner and the reads that prepare an ack must
// agree on this.
#pragma once

#include <optional>
#include <span>
#include <unordered_map>
#include <vector>

#include "base/hash.h"
#include "base/table_hash.h"

namespace queen::machine {

// Sets `offsets[i]` to the offset of the message whose transaction id has the hash `hash_of(i)`, or to
// nullopt. If a hash is asked for several times, the k-th request gets the k-th message with that hash, and
// surplus requests get the last one. `each_message(visit)` must call `visit(offset, hash, ...)` in offset
// order until that returns false.
template <class Offset>
void match_hashes(std::span<std::optional<Offset>> offsets, const auto& hash_of, const auto& each_message) {
  struct Wanted {
    // The elements of `offsets` that await a message with this hash, as ascending indexes.
    std::vector<std::size_t> positions;
    std::size_t next = 0;
  };
  std::unordered_map<Hash128, Wanted, TableHash> wanted;
  for (std::size_t i = 0; i < offsets.size(); ++i) {
    offsets[i].reset();
    wanted[hash_of(i)].positions.push_back(i);
  }

  std::size_t left = offsets.size();
  each_message([&](std::int64_t offset, const Hash128& hash, auto...) {
    const auto found = wanted.find(hash);
    if (found == wanted.end() || found->second.next == found->second.positions.size()) return true;
    offsets[found->second.positions[found->second.next++]] = static_cast<Offset>(offset);
    return --left > 0;
  });

  for (const auto& [hash, one] : wanted)
    for (std::size_t i = one.next; i > 0 && i < one.positions.size(); ++i)
      offsets[one.positions[i]] = offsets[one.positions[i - 1]];
}

}  // namespace queen::machine
