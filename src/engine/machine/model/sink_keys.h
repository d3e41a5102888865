// KV keys that the S3 sink shares with the broker (docs/formats/bucket.md).
#pragma once

#include <string>
#include <string_view>

#include "base/hash.h"
#include "base/strings.h"
#include "base/text.h"
#include "machine/model/system_namespaces.h"
#include "store/schema/keyspace.h"

namespace queen::machine {

inline constexpr std::size_t kSinkNameBytesMax = 64;

// Returns whether `name` is valid for the option `retentionSinkHold`, which names the sink that retention
// waits for. An empty name is valid and means none.
inline bool is_sink_hold_name(std::string_view name) {
  return name.size() <= kSinkNameBytesMax && is_alphanumeric_or(name, "._-");
}

// The longest KV key that a sink can use. The store's key also holds the tenant (36 bytes) and the namespace
// `queen-s3`, each with a 2-byte terminator.
inline constexpr std::size_t kSinkKeyBytesMax = store::kKeyBytesMax - (36 + 2) - (8 + 2);

// Concatenates `before`, the percent-encoded `name` and `after`. If that exceeds kSinkKeyBytesMax, the name
// is replaced by `~` and its hash. No encoded name contains `~`, so the two forms cannot collide.
inline std::string sink_key(const std::string& before, std::string_view name, const std::string& after) {
  std::string encoded = percent_encode_name(name);
  if (before.size() + encoded.size() + after.size() > kSinkKeyBytesMax)
    encoded = "~" + hex_lower(xxh3_128(encoded).view());
  return before + encoded + after;
}

// Returns the KV key `s3:<sink>:<queue>:<document>`, under which a sink keeps a piece of its state for a
// queue. A sink name has at most 64 bytes.
inline std::string sink_document_key(std::string_view sink, std::string_view queue,
                                     std::string_view document) {
  return sink_key("s3:" + std::string(sink) + ":", queue, ":" + std::string(document));
}

// A sink announces that it copies all queues by writing a KV row with the key `mirror:*:<sink>`; for a single
// queue the prefix is mirror_prefix(). Whenever the broker removes a partition of such a queue, it leaves the
// sink a KV row that describes the partition (a tombstone).
inline constexpr std::string_view kMirrorAllPrefix = "mirror:*:";
inline std::string mirror_prefix(std::string_view queue) {
  return "mirror:" + hex_lower(xxh3_128(queue).view()) + ":";
}

// Returns the key of the KV row with which a sink asks that no message leave the log before it is in the
// lake.
inline std::string hold_key(std::string_view sink) {
  return "hold:" + std::string(sink);
}

// Returns the prefix of the KV keys, one per partition of the queue, that record which messages the broker
// itself has pushed, for example by firing timers. After a restore from a backup, those may contain data that
// was erased (DerivedMessages in erasures.h).
inline std::string derived_prefix(std::string_view queue) {
  return "derived:" + hex_lower(xxh3_128(queue).view()) + ":";
}
inline std::string derived_key(std::string_view queue, std::string_view partition) {
  return derived_prefix(queue) + hex_lower(xxh3_128(partition).view());
}

// Returns the prefix of the KV keys (early_removal_key()) that record, for each partition of the queue, the
// first offset that was removed after the sink registered and before it first ran
// (machine/plan/tombstones.cc).
inline std::string early_removal_prefix(std::string_view sink, std::string_view queue) {
  return "removed:" + std::string(sink) + ":" + hex_lower(xxh3_128(queue).view()) + ":";
}
inline std::string early_removal_key(std::string_view sink, std::string_view queue,
                                     std::string_view partition) {
  return early_removal_prefix(sink, queue) + hex_lower(xxh3_128(partition).view());
}

inline std::string tombstone_prefix(std::string_view sink) {
  return "deleted:" + std::string(sink) + ":";
}
// Returns the prefix of the KV rows that tell the sink about removed partitions of the queue. The keys sort
// in the order in which they were written.
inline std::string tombstone_prefix(std::string_view sink, std::string_view queue) {
  return tombstone_prefix(sink) + hex_lower(xxh3_128(queue).view()) + ":";
}

}  // namespace queen::machine
