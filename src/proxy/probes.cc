#include "proxy/probes.h"

#include "proxy/control/control.h"
#include "proxy/gateway/gateway.h"

namespace queen::proxy {
namespace {

// The broker's report describes the node, so only the control plane sees more than its status.
void respond_with_health(const Context& context, const http::Handler& of_broker, http::Request request,
                         http::Responder responder) {
  const bool detailed = !check_control_token(context, request);
  const bool loaded = !check_directory_loaded(context);
  responder.add_filter([detailed, loaded](http::Response& response) {
    if (detailed && (loaded || response.status != 200)) return;
    if (!loaded) response.status = 503;
    response.body = fmt::format(R"({{"status":"{}"}})", response.status == 200 ? "healthy" : "settling");
  });
  of_broker(std::move(request), std::move(responder));
}

}  // namespace

void add_probe_routes(http::Routes& routes, const Context& context) {
  for (const http::Method method : {http::Method::get, http::Method::head}) {
    routes.add(method, "/healthz", [&context](const http::Request&, http::Responder responder) {
      http::Response response;
      response.body = fmt::format(R"({{"status":"ok","enforce":{}}})", context.settings.gateway.enforce);
      responder.send(std::move(response));
    });
    const http::Handler& health = broker_handler(context, method, "/health");
    routes.add(method, "/health", [&context, &health](http::Request request, http::Responder responder) {
      respond_with_health(context, health, std::move(request), std::move(responder));
    });
    for (const std::string_view pattern : {"/metrics", "/metrics/prometheus"})
      routes.add(method, pattern, std::cref(broker_handler(context, method, pattern)));
  }
}

bool is_probe_route(std::string_view pattern) {
  return pattern.starts_with("/health") || pattern.starts_with("/metrics");
}

http::Verdict guard_probe_route(const Context& context, const http::Request& head) {
  return {.rejection = head.route.starts_with("/metrics") ? check_control_token(context, head) : std::nullopt,
          .body_bytes_max = 0};
}

}  // namespace queen::proxy
