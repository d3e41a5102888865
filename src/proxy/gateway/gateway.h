// The proxy's data plane: the broker's routes, for tenants. See docs/reference/proxy.md.
#pragma once

#include <array>
#include <atomic>

#include "base/metrics_page.h"
#include "proxy/gateway/tenant_request.h"

namespace queen::proxy {

// Thread-safe. Must outlive the requests.
class Gateway {
 public:
  explicit Gateway(GatewayServices services) : services_(services) {}

  // Adds the routes that are not blocked.
  void add_routes(http::Routes& routes) const;
  // Must decide on every request for those routes. Rejects a request for any other route.
  http::Verdict guard(http::Request& head, bool retried);
  void write_metrics(MetricsPage& out) const;

 private:
  http::Verdict decide(const RouteRule& rule, http::Request& head, bool retried);
  void count(const http::Response& response);

  const GatewayServices services_;
  std::array<std::atomic<std::uint64_t>, 6> responses_{};  // by the first digit of the status
};

// Returns the broker's handler of a route that must exist. It lives as long as the context.
const http::Handler& broker_handler(const Context& context, http::Method method, std::string_view pattern);

// Replaces the text of a 5xx response, which may name the node's files or peers. Keeps its codes.
void hide_node_details(http::Response& response);

}  // namespace queen::proxy
