// Finds the records that an erasure does not cover, although they may be its entity's.
//
// A partition often stands for one entity. The lake belongs to the queue's name, though, and an earlier queue
// of that name may have kept the entity's records in other partitions, with the entity as their key, as a
// Kafka topic with numbered partitions does.
#pragma once

#include <algorithm>
#include <optional>
#include <span>
#include <string>

#include "base/hash.h"
#include "base/text.h"
#include "sink_format/documents.h"

namespace queen::sink {

// Prefixes of the partition names that a Kafka topic with one partition per key generates if a key is not a
// valid name (docs/guides/kafka.md).
inline constexpr std::string_view kHexKeyPrefix = "hex:", kHashedKeyPrefix = "xxh3:";

inline bool is_generated_name(std::string_view partition) {
  return partition.starts_with(kHexKeyPrefix) || partition.starts_with(kHashedKeyPrefix);
}

// Visits the names that the partition of a message key may have.
template <class Visit>
void each_name_of_key(BytesView key, bool with_generated, const Visit& visit) {
  visit(key);
  if (!with_generated) return;
  visit(std::string(kHexKeyPrefix) + hex_lower(key));
  visit(std::string(kHashedKeyPrefix) + hex_lower(xxh3_128(key).view()));
}

// When an earlier queue may have had the entity of one erasure in other partitions.
struct EarlierQueues {
  std::int64_t requested_at = 0;            // of the erasure
  std::optional<std::int64_t> before = {};  // unset if there was no such queue

  // Returns whether records with timestamps in [first, last] may come from such a queue. That is also assumed
  // for the periods that a restore from a backup has discarded, because the broker does not know which queues
  // existed then.
  bool may_have(std::int64_t first, std::int64_t last, std::span<const AbandonedSpan> abandoned) const {
    if (!before || first >= requested_at) return false;
    const auto overlaps = [&](const AbandonedSpan& span) { return span.from <= last && first < span.to; };
    return first < *before || std::ranges::any_of(abandoned, overlaps);
  }
};

// Identifies an erasure where the name of its partition must not stand.
inline std::uint64_t erasure_id(std::string_view partition, std::int64_t before) {
  return xxh3_64(partition, static_cast<std::uint64_t>(before));
}

}  // namespace queen::sink
