// A tenant's request that the guard has admitted, from its head to its response.
#pragma once

#include <memory>
#include <optional>

#include "api/common/request_policy.h"
#include "proxy/gateway/node_limiter.h"
#include "proxy/gateway/route_classes.h"

namespace queen::proxy {

// Everything here outlives the requests.
struct GatewayServices {
  Context& context;
  const Sessions& sessions;
  NodeLimiter& limiter;
  Meter& meter;
};

// The methods are called in the order of their declaration, on any thread but never concurrently.
class TenantRequest final : public api::RequestPolicy {
 public:
  TenantRequest(const GatewayServices& services, const RouteRule& rule, Caller caller);

  // Checks the status, feature, push block, scope and request rate. Returns the rejection, if any.
  std::optional<http::Response> check_head() const;
  // Runs the broker's handler, which must outlive the request, once the cluster has been measured.
  void forward(const http::Handler& handler, http::Request request, http::Responder responder) const;
  std::optional<http::Response> check(const api::RequestSummary& summary) const override;
  // Releases the parked slot and meters the request. Replaces the response to a read if too much is unsent.
  void finish(http::Response& response) const;

 private:
  void check_again_and_run(const http::Handler& handler, http::Request request,
                           http::Responder responder) const;
  std::optional<http::Response> check_feature(Feature feature) const;
  std::optional<http::Response> check_scope(RouteClass route_class) const;
  std::optional<http::Response> check_permissions(const api::RequestSummary& summary) const;
  std::optional<http::Response> check_unsent() const;
  bool adds_rows(const api::RequestSummary& summary) const;
  std::optional<Violation> park() const;
  std::optional<http::Response> report(const std::optional<Violation>& violation) const;
  const Account& account() const { return *caller_.account; }

  const GatewayServices& services_;
  const RouteRule& rule_;
  const Caller caller_;
  const std::shared_ptr<NodeLimiter::Entry> entry_;
  // These are mutable because http::Request shares its principal as const.
  mutable std::int64_t body_bytes_ = 0;
  mutable std::optional<std::string> deleted_queue_;
  mutable std::optional<ParkedSlot> cluster_slot_, node_slot_;
};

// Returns the response for a route that is blocked or does not exist.
http::Response route_blocked();

}  // namespace queen::proxy
