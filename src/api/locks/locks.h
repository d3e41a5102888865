// POST /api/v1/locks: locks and semaphores, implemented as leases with a fencing token. They are stored as KV
// rows in the `queen-locks` namespace. The protocol is in broker/locks.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "api/kv/kv.h"
#include "broker/locks/lock_protocol.h"
#include "json/writer.h"

namespace queen::api {

// Parses the operations in order and returns the first validation error.
tl::expected<std::vector<broker::LockOp>, KvError> parse_locks(std::string_view body);

void handle_locks(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
