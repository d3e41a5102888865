// Collects due timers into the commands that fire them.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "broker/broker.h"
#include "broker/settings.h"
#include "store/store.h"

namespace queen::broker {

struct DueTimers {
  struct TenantTimers {
    std::string tenant;
    machine::TimerFireCommand fire;
  };
  std::vector<TenantTimers> tenants;  // one command per tenant, ordered by earliest timer
};

// Returns the earliest timers due at `now_us` (log time), within the limits of `settings` and
// `entry_bytes_max`; the first is included whatever its size. Takes the store's read lock once.
DueTimers due_timers(const store::Store& store, std::int64_t now_us, const TimerSettings& settings,
                     std::uint64_t entry_bytes_max);

// Returns a timer's payload as JSON. A raw payload is wrapped as `{"_raw_b64":"…"}`.
std::string timer_message(const store::TimerRow& row);
std::string raw_message(BytesView payload);

}  // namespace queen::broker
