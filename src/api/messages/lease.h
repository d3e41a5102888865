// POST /api/v1/lease/:leaseId/extend.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "api/common/context.h"

namespace queen::api {

// Never fails. A missing or invalid `seconds` means 60, and an invalid one is added to `ignored`.
std::int64_t parse_renewal_seconds(std::string_view body, IgnoredInput& ignored);
std::string render_renewal(std::string_view lease_id, const machine::RenewOutcome& outcome);

void handle_lease_extend(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
