// Resolves the partition ids that clients send in paths and request bodies.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/ids.h"
#include "store/store.h"

namespace queen::query {

// Returns the tenant's partition whose number or UUID is `text`, if any. A UUID requires a scan of all
// partitions. Thread-safe; the caller must not hold the store lock.
std::optional<Pid> find_partition(const store::SharedStore& store, const std::string& tenant,
                                  std::string_view text);

}  // namespace queen::query
