// Rejects large writes early while the node is short of memory.
#pragma once

#include <fmt/format.h>

#include <optional>

#include "api/common/context.h"
#include "api/common/large_requests.h"
#include "broker/metrics/metrics.h"

namespace queen::api {

// Returns `memory_pressure` for a large request that adds messages. The broker would reject it too, but only
// after it has been copied several times. Thread-safe.
inline std::optional<broker::RequestError> check_memory_for(const Context& context, std::size_t body_bytes) {
  if (body_bytes < LargeRequests::kBytesMin) return std::nullopt;
  const broker::NodeGauges node = context.broker.admin().metrics().gauges();
  if (!node.memory_pressure) return std::nullopt;
  return broker::RequestError{
      "memory_pressure",
      fmt::format("this node uses {} MiB of its memory limit of {} MiB; retry later, or raise the "
                  "limit (the cgroup's, or QUEEN_MEMORY_LIMIT_MB)",
                  node.memory_used_bytes >> 20, node.memory_limit_bytes >> 20)};
}

}  // namespace queen::api
