// The KV rows in which a producer inside the broker tells the lake the types of a queue's JSON payloads. They
// are in kConnectorsNamespace, which no client can write. lake/announcement.h reads their values.
#pragma once

#include <string>
#include <string_view>

#include "base/hash.h"
#include "base/text.h"

namespace queen::machine {

inline constexpr std::string_view kAnnouncedTypesPrefix = "types:";

// Names are hashed, so that a key has a fixed size and the prefix of one queue is not that of another.
inline std::string announced_types_prefix(std::string_view queue) {
  return std::string(kAnnouncedTypesPrefix) + hex_lower(xxh3_128(queue).view()) + ":";
}

// A queue has one row for each `producer`, which may be any text.
inline std::string announced_types_key(std::string_view queue, std::string_view producer) {
  return announced_types_prefix(queue) + hex_lower(xxh3_128(producer).view());
}

}  // namespace queen::machine
