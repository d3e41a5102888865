#include "proxy/gateway/gateway.h"

#include <boost/json.hpp>

#include "auth/audit.h"
#include "base/invariant.h"

namespace queen::proxy {
namespace {

// The server rejects a large body in plain text.
void use_json_for_413(http::Response& response, std::uint64_t bytes_max) {
  if (response.status != 413 || response.content_type == "application/json") return;
  response.content_type = "application/json";
  response.body =
      error_response(413, "payload_too_large",
                     fmt::format("the body may have at most {} bytes; split the request", bytes_max))
          .body;
}

bool is_audited(const RouteRule& rule) {
  return rule.route_class == RouteClass::queue_admin || rule.operation == Operation::configure;
}

}  // namespace

const http::Handler& broker_handler(const Context& context, http::Method method, std::string_view pattern) {
  http::Request request;
  request.method = method;
  request.path = pattern;
  const http::Handler* handler = context.broker_routes->match(request);
  INVARIANT(request.route == pattern, "the broker has no route {}", pattern);
  return *handler;
}

void hide_node_details(http::Response& response) {
  if (response.status < 500) return;
  boost::system::error_code error;
  boost::json::value body = boost::json::parse(response.body, error);
  boost::json::object* fields = body.if_object();
  if (fields == nullptr) return;
  // Errors of the KV and timer routes have their code in `error`.
  if (boost::json::value* text = fields->if_contains(fields->contains("code") ? "error" : "detail"))
    *text = "the broker could not complete the request; a write may still take effect";
  response.body = boost::json::serialize(body);
}

void Gateway::add_routes(http::Routes& routes) const {
  for (const RouteRule& rule : route_rules()) {
    if (rule.route_class == RouteClass::blocked) continue;
    const http::Handler& handler = broker_handler(services_.context, rule.method, rule.pattern);
    routes.add(rule.method, rule.pattern, [&handler](http::Request request, http::Responder responder) {
      const auto admitted = std::static_pointer_cast<const TenantRequest>(request.principal);
      admitted->forward(handler, std::move(request), std::move(responder));
    });
  }
}

http::Verdict Gateway::guard(http::Request& head, bool retried) {
  const RouteRule* rule = find_open_rule(head.method, head.route);
  const bool open = rule != nullptr && (rule->route_class != RouteClass::operator_only ||
                                        services_.context.settings.users.operator_enabled);
  http::Verdict verdict = open ? decide(*rule, head, retried) : http::Verdict{.rejection = route_blocked()};
  if (verdict.rejection) count(*verdict.rejection);
  return verdict;
}

http::Verdict Gateway::decide(const RouteRule& rule, http::Request& head, bool retried) {
  const Context& context = services_.context;
  auto caller = resolve_caller(context, services_.sessions, head, retried);
  http::ResponseFilter audit;
  if (is_audited(rule)) {
    const auth::AuditLog log =
        caller ? context.audit.with_field({"cluster", caller->account->cluster->slug}) : context.audit;
    audit = log.call(head, caller ? caller->actor() : "anonymous");
  }
  if (!caller) {
    caller.error().filter = std::move(audit);
    return std::move(caller).error();
  }
  auto request = std::make_shared<const TenantRequest>(services_, rule, *std::move(caller));
  if (auto rejection = request->check_head())
    return {.rejection = std::move(rejection), .filter = std::move(audit)};
  head.principal = request;
  head.tenant_header.clear();
  const std::uint64_t bytes_max = context.settings.gateway.body_bytes_max;
  return {.body_bytes_max = bytes_max,
          .filter = [this, bytes_max, request = std::move(request),
                     audit = std::move(audit)](http::Response& response) mutable {
            use_json_for_413(response, bytes_max);
            hide_node_details(response);
            request->finish(response);
            count(response);
            if (audit) audit(response);
          }};
}

void Gateway::count(const http::Response& response) {
  ++responses_.at(static_cast<std::size_t>(response.status / 100));
}

void Gateway::write_metrics(MetricsPage& out) const {
  out.family("queen_proxy_responses_total", MetricsPage::Type::Counter,
             "Responses of the proxy's data plane.");
  for (const std::size_t digit : {2U, 4U, 5U})
    out.sample({{"status", fmt::format("{}xx", digit)}}, static_cast<double>(responses_.at(digit)));
}

}  // namespace queen::proxy
