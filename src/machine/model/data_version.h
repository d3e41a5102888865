// The data version says which effects, rows and messages may be in use (docs/formats/entry.md). A cluster
// uses the highest version that all members read.
#pragma once

#include <cstdint>

namespace queen::machine {

// This build opens data from kDataVersionMin to kDataVersion.
inline constexpr std::uint32_t kDataVersionMin = 9, kDataVersion = 12;
// From this data version on, a dead letter refers to its message in the log instead of holding a copy.
inline constexpr std::uint32_t kDeadLetterInLogVersion = 10;
// This one added full messages, backoff, pauses and the other controls, and redrive.
inline constexpr std::uint32_t kControlsVersion = 11;
// Lake maintenance, reads beyond retention and erasure.
inline constexpr std::uint32_t kLakeLifecycleVersion = 12;
// Topics, producers, transactions and groups of the Kafka protocol.
inline constexpr std::uint32_t kKafkaVersion = 12;

}  // namespace queen::machine
