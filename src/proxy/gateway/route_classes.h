// The class of each route of the broker, which decides who may call it through the proxy.
#pragma once

#include <optional>
#include <span>
#include <string_view>

#include "proxy/gateway/caller.h"
#include "proxy/usage/meter.h"

namespace queen::proxy {

enum class RouteClass : std::uint8_t {
  produce,
  consume,
  queue_admin,
  read,
  state_read,   // reads of KV, timers and ephemeral queues
  state_write,  // their other operations, locks, streams and traces
  operator_only,
  blocked,
};

struct RouteRule {
  http::Method method;
  std::string_view pattern;
  RouteClass route_class;
  Operation operation = Operation::read;  // how it is metered
  std::optional<Feature> feature{};       // that the plan must have
  bool always_grows = false;              // a push block rejects it before its body is read
};

// Lists every route of the broker. A route that is missing is blocked.
std::span<const RouteRule> route_rules();
// Returns null if the route is blocked.
const RouteRule* find_open_rule(http::Method method, std::string_view pattern);

bool permits(const Caller& caller, RouteClass route_class);
// Returns the text of the 403 for a caller that permits() rejects.
std::string_view requirement_of(RouteClass route_class);

}  // namespace queen::proxy
