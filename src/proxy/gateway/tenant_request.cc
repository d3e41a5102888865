#include "proxy/gateway/tenant_request.h"

#include "broker/broker.h"
#include "proxy/directory/row_json.h"

namespace queen::proxy {
namespace {

bool is_suspended(const Ref<Account>& account) {
  return !account || account->status >= AccountStatus::suspended;
}

// Counts the response's bytes until it has been written or dropped. Both destroy the callback.
void count_until_sent(http::Response& response, const std::shared_ptr<NodeLimiter::Entry>& entry) {
  constexpr std::int64_t kCountedBytesMin = 64 << 10;
  const std::int64_t bytes = std::ssize(response.body);
  if (bytes < kCountedBytesMin) return;
  entry->unsent_bytes += bytes;
  const std::shared_ptr<void> count(nullptr, [entry, bytes](void*) { entry->unsent_bytes -= bytes; });
  if (!response.undelivered) response.undelivered = std::make_shared<http::Undelivered>([] {});
  response.undelivered->run = [count, run = std::move(response.undelivered->run)]() mutable { run(); };
}

}  // namespace

http::Response route_blocked() {
  return error_response(404, "route_blocked", "this route is not available through the proxy");
}

TenantRequest::TenantRequest(const GatewayServices& services, const RouteRule& rule, Caller caller)
    : services_(services),
      rule_(rule),
      caller_(std::move(caller)),
      entry_(services.limiter.entry_of(account())) {
  tenant = broker_tenant_of(services.context.settings, account());
  decompressed_bytes_max = services.context.settings.gateway.body_bytes_max;
  list_elements_max = static_cast<std::size_t>(
      account().limits.max_batch_items.value_or(services.context.settings.gateway.batch_items_max));
  if (const Limit queues = account().limits.max_queues) queues_max = static_cast<std::uint64_t>(*queues);
}

std::optional<http::Response> TenantRequest::check_head() const {
  if (is_suspended(caller_.account)) return cluster_suspended();
  if (auto gated = rule_.feature ? check_feature(*rule_.feature) : std::nullopt) return gated;
  if (auto blocked = rule_.always_grows ? services_.limiter.push_block(account(), *entry_) : std::nullopt)
    return blocked;
  if (auto forbidden = check_scope(rule_.route_class)) return forbidden;
  if (auto backlog = check_unsent()) return backlog;
  return report(entry_->limiter.take_request(account().limits, services_.context.clock.mono_us()));
}

void TenantRequest::forward(const http::Handler& handler, http::Request request,
                            http::Responder responder) const {
  DirectoryStore& store = *services_.context.store;
  if (store.is_fresh()) return check_again_and_run(handler, std::move(request), std::move(responder));
  // `request` keeps this object alive.
  store.catch_up_then(
      [this, &handler, request = std::move(request), responder = std::move(responder)]() mutable {
        check_again_and_run(handler, std::move(request), std::move(responder));
      });
}

// The body may have taken long to arrive, and nothing may be written after a purge has begun.
void TenantRequest::check_again_and_run(const http::Handler& handler, http::Request request,
                                        http::Responder responder) const {
  if (auto stale = check_directory_fresh(services_.context)) return responder.send(*std::move(stale));
  if (is_suspended(services_.context.directory().account(account().cluster->id)))
    return responder.send(cluster_suspended());
  body_bytes_ = std::ssize(request.body);
  if (rule_.method == http::Method::del && rule_.pattern == "/api/v1/resources/queues/:queue")
    deleted_queue_ = request.params.at(0);
  if (entry_->limiter.is_measured(account().limits)) return handler(std::move(request), std::move(responder));
  // `request` keeps this object alive.
  services_.context.broker_of(tenant).admin().post(
      [this, &handler, request = std::move(request), responder = std::move(responder)]() mutable {
        if (!entry_->limiter.is_measured(account().limits)) services_.limiter.measure(account(), *entry_);
        handler(std::move(request), std::move(responder));
      });
}

std::optional<http::Response> TenantRequest::check(const api::RequestSummary& summary) const {
  const Limits& limits = account().limits;
  if (auto forbidden = check_permissions(summary)) return forbidden;
  const bool blockable = summary.grows || (entry_->limiter.is_over_storage(limits) && adds_rows(summary));
  if (auto blocked = blockable ? services_.limiter.push_block(account(), *entry_) : std::nullopt)
    return blocked;
  if (auto too_large =
          report(check_sizes(summary, limits, services_.context.settings.gateway.batch_items_max)))
    return too_large;
  if (auto full = summary.waits ? report(park()) : std::nullopt) return full;
  return report(entry_->limiter.admit(summary, limits, services_.context.clock.mono_us()));
}

void TenantRequest::finish(http::Response& response) const {
  // Requests that were admitted together all passed the check in check_head().
  const bool only_reads = rule_.operation == Operation::read || rule_.pattern == "/api/v1/fetch";
  if (auto backlog = only_reads ? check_unsent() : std::nullopt) response = *std::move(backlog);
  count_until_sent(response, entry_);
  cluster_slot_.reset();
  node_slot_.reset();
  const auto messages = static_cast<std::int64_t>(response.items);
  if (rule_.operation == Operation::delivery)
    entry_->limiter.charge_delivered(messages, account().limits, services_.context.clock.mono_us());
  if (deleted_queue_ && response.status < 300) entry_->limiter.queue_deleted(*deleted_queue_);
  services_.meter.record(account().cluster->id, caller_.key ? std::string_view(caller_.key->id) : "",
                         rule_.operation, {1, messages, body_bytes_, std::ssize(response.body)});
}

std::optional<http::Response> TenantRequest::check_feature(Feature feature) const {
  if (std::ranges::count(account().plan->features, feature) > 0) return std::nullopt;
  return error_response(
      403, "feature_gated",
      fmt::format("the plan {} lacks the feature {}", account().plan->code, name_of(feature)));
}

std::optional<http::Response> TenantRequest::check_scope(RouteClass route_class) const {
  if (permits(caller_, route_class)) return std::nullopt;
  if (route_class == RouteClass::operator_only) return route_blocked();
  return error_response(403, "forbidden", requirement_of(route_class));
}

// Each part of a request needs what its own route would need.
std::optional<http::Response> TenantRequest::check_permissions(const api::RequestSummary& summary) const {
  if (summary.uses_sink_state)
    return error_response(403, "forbidden",
                          "the namespace queen-s3 holds the state of the S3 sink; use another");
  if (auto gated = summary.uses_kv ? check_feature(Feature::kv) : std::nullopt) return gated;
  if (auto gated = summary.uses_timers ? check_feature(Feature::timers) : std::nullopt) return gated;
  if (auto forbidden = summary.consumes ? check_scope(RouteClass::consume) : std::nullopt) return forbidden;
  // A replay moves a message that the cluster already has, which is an administrator's task.
  const bool produces = summary.produces && rule_.route_class != RouteClass::queue_admin;
  return produces ? check_scope(RouteClass::produce) : std::nullopt;
}

std::optional<http::Response> TenantRequest::check_unsent() const {
  constexpr std::int64_t kBodiesMax = 8;
  const std::int64_t bytes_max = kBodiesMax * static_cast<std::int64_t>(decompressed_bytes_max);
  if (entry_->unsent_bytes <= bytes_max) return std::nullopt;
  return report(Violation{LimitKind::unsent_bytes, bytes_max, "read the earlier responses first", 1});
}

bool TenantRequest::adds_rows(const api::RequestSummary& summary) const {
  if (summary.needs_storage) return true;
  const broker::StateReads& state = services_.context.broker_of(tenant).queries().state();
  return summary.group && !broker::has_group(state, tenant, summary.group->queue, summary.group->name);
}

std::optional<Violation> TenantRequest::park() const {
  constexpr std::int64_t kRetryAfterSeconds = 5;
  constexpr std::string_view kRemedy = "run fewer long polls at once";
  const Limit cluster_max = account().limits.max_parked_pops;
  const std::int64_t node_max = services_.context.settings.gateway.parked_pops_max;
  cluster_slot_.emplace(entry_->limiter.parked_pops());
  node_slot_.emplace(services_.limiter.parked_pops());
  if (cluster_slot_->exceeds(cluster_max))
    return Violation{LimitKind::parked_pops, *cluster_max, kRemedy, kRetryAfterSeconds};
  if (node_slot_->exceeds(node_max))
    return Violation{LimitKind::node_parked_pops, node_max, kRemedy, kRetryAfterSeconds};
  return std::nullopt;
}

std::optional<http::Response> TenantRequest::report(const std::optional<Violation>& violation) const {
  return services_.limiter.report(account(), *entry_, violation);
}

}  // namespace queen::proxy
