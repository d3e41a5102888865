#include "proxy/gateway/connector_plans.h"

#include "proxy/gateway/gateway.h"

namespace queen::proxy {
namespace {

// Returns the route that a client would call to do the same. The creation of a topic is checked like a pop,
// which may create a queue too.
auth::RouteAccess route_like(const request::RequestSummary& summary) {
  constexpr auth::Permission kPush =
      auth::Permission(auth::Access::write_only, auth::Scope::produce, Operation::push).growing();
  constexpr auth::Permission kPop(auth::Access::read_write, auth::Scope::consume, Operation::delivery);
  return {.method = http::Method::other, .pattern = "", .permission = summary.produces ? kPush : kPop};
}

RequestError refusal_of(const http::Response& rejection) {
  RequestError error = request::error_of_rejection(rejection);
  if (error.code == ErrorCode::payload_too_large) error.code = ErrorCode::too_large;
  return error;
}

}  // namespace

Ref<ApiKey> ConnectorPlans::make_key() {
  auto key = std::make_shared<ApiKey>();
  key->scopes = {Scope::produce, Scope::consume};
  return key;
}

Task<RequestResult<void>> ConnectorPlans::admit(const std::string& tenant,
                                                const request::RequestSummary& summary) {
  const Context& context = services_.context;
  if (const auto stale = check_directory_fresh(context); stale || !context.directory().account_of(tenant)) {
    // The workspace may have just been created or suspended on another node.
    co_await completion<void>([&](Completer<void> done) { context.store->catch_up_then(std::move(done)); });
    if (const auto still_stale = check_directory_fresh(context)) co_return refusal_of(*still_stale);
  }

  Ref<Account> account = context.directory().account_of(tenant);
  if (!account) co_return RequestError{ErrorCode::cluster_suspended, "the operator has deleted this cluster"};

  const std::uint64_t bytes_max = context.settings.gateway.body_bytes_max;
  if (std::cmp_greater(summary.stored_bytes, bytes_max))
    co_return RequestError{ErrorCode::too_large,
                           fmt::format("QUEEN_PROXY_MAX_BODY_BYTES ({}) is exceeded", bytes_max)};

  const TenantRequest request(services_, route_like(summary), caller_for(std::move(account)));
  if (const auto rejection = request.check_head()) co_return refusal_of(*rejection);
  co_await request.measure();
  if (const auto rejection = request.check(summary)) co_return refusal_of(*rejection);
  co_return RequestResult<void>();
}

void ConnectorPlans::meter(const std::string& tenant, const request::RequestSummary& summary,
                           const request::Usage& usage) {
  Ref<Account> account = services_.context.directory().account_of(tenant);
  if (!account) return;

  // The result counts a response as unsent while it lives. No client has to read this one.
  TenantRequest(services_, route_like(summary), caller_for(std::move(account))).meter(usage);
}

std::uint64_t ConnectorPlans::partitions_max(const std::string& tenant) const {
  // Without QUEEN_PROXY_ENFORCE this limit is only logged.
  const Ref<Account> account = services_.context.directory().account_of(tenant);
  if (!account || !services_.context.settings.gateway.enforce) return UINT64_MAX;

  const Limit limit = account->limits.max_partitions_per_queue;
  return limit ? static_cast<std::uint64_t>(*limit) : UINT64_MAX;
}

}  // namespace queen::proxy
