// POST /api/v1/locks: locks and semaphores, as leases with a fencing token (api-state.md 2). They are
// key/value rows and nothing else: this node turns each operation into reads and writes of rows in
// `queen-locks`.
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

// Errors: what the contract's table names, the first in its order.
tl::expected<std::vector<broker::LockOp>, KvFault> parse_locks(std::string_view body);

void handle_locks(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
