// Helpers for keys in lexicographic byte order.
#pragma once

#include <optional>

#include "base/bytes.h"

namespace queen::store::detail {

std::size_t common_prefix(BytesView a, BytesView b);
// Returns the smallest key greater than all keys with `prefix`, or nullopt if there is none.
std::optional<Bytes> prefix_successor(BytesView prefix);
// Returns the shortest key in (low, high]. Requires low < high.
Bytes separator(BytesView low, BytesView high);
// Returns the largest key of at most kKeyBytesMax bytes that is less than the non-empty `key`.
Bytes key_predecessor(BytesView key);

}  // namespace queen::store::detail
