// Submits KV commands to the broker. Used by the KV and lock routes.
#pragma once

#include <cstdint>
#include <string>

#include "api/common/context.h"
#include "api/kv/kv.h"
#include "base/unique_function.h"

namespace queen::api {

struct KvCaller {
  std::string tenant;
  std::int64_t deadline_mono_us = 0;  // the command is not planned after this time
  // Released if the command is known to have written nothing. Null if the caller manages the charge.
  std::shared_ptr<broker::TenantLimiter::Charge> charge = nullptr;
};

// Returns the error for an expired deadline.
broker::RequestError kv_timeout_error();

// Submits `command`. `done` runs once with one outcome per operation, a failed precondition, or an error
// response. It runs on a broker thread, or inline if the command is too large.
void run_kv(const SharedContext& context, const KvCaller& caller, machine::KvCommand command,
            UniqueFunction<void(tl::expected<machine::KvOutcome, http::Response>)> done);

}  // namespace queen::api
