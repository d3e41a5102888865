// Names the Queen partition of a record in a keyed topic (docs/guides/kafka.md).
//
// Records that share a partition wait for each other and are erased together, so each key needs its own. A
// key is its own name if it can be. Any other gets a generated name: `hex:` and its bytes, or `xxh3:` and its
// hash if it is long. A key that is itself spelled like a generated name must get one too, or it would take
// the partition of another key.
//
// Release 0.2 used such a key as it was. Moving it would let its new records overtake its old ones, and the
// store does not say which keys a partition has. So the key stays in the partition of its name if that is
// older than the rule (machine::kDistinctKeyNamesFlag).
//
// No partition may therefore be created in the earlier way once the rule has begun. So it begins only when no
// node of 0.2 can lead and no open transaction has keyed records, and the planner refuses a batch that was
// named just before.
#pragma once

#include <vector>

#include "kafka/call.h"

namespace queen::kafka {

// Serves one batch. It reads the store, so the caller must not hold the store lock.
class KeyNames {
 public:
  // Both arguments outlive it.
  KeyNames(const Call& call, std::string_view topic);

  // Appends the name of the partition. Records without a key take turns among several.
  void append(Bytes& out, std::optional<BytesView> key);
  // Returns whether a key has got a new partition in the earlier way.
  bool shared() const { return shared_; }

 private:
  bool is_own_name(BytesView key);
  bool keeps_earlier_name(BytesView key);
  std::vector<std::uint64_t> keyless_partitions() const;

  const Call& call_;
  const std::string_view topic_;
  const std::size_t name_bytes_max_;
  std::vector<std::uint64_t> keyless_;  // empty until a record has no key
  std::uint64_t keyless_turn_ = 0;
  std::optional<bool> distinct_;  // whether the rule has begun; unset until a key depends on it
  bool shared_ = false;
};

}  // namespace queen::kafka
