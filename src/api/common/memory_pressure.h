// The errors for large requests and responses while the node is short of memory.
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

// Returns the 503 for a request that has changed nothing and whose response the ResponseBudget does not
// admit.
inline http::Response response_budget_error() {
  return request_error_response({"memory_pressure", ResponseBudget::kExhausted});
}

}  // namespace queen::api
