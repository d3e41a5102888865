// The starting point of a consumer group in a partition where it has no cursor.
#pragma once

#include <cstdint>

#include "store/schema/rows.h"

namespace queen::machine {

// Returns the timestamp of the earliest message that the group subscribes to, or INT64_MIN for all messages.
std::int64_t subscription_start_us(const store::GroupRow& group);

}  // namespace queen::machine
