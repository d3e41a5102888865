#include "proxy/gateway/gateway.h"

#include "broker/broker.h"
#include "proxy/gateway/rule_subjects.h"

namespace queen::proxy {
namespace {

constexpr std::int64_t kCountedBytesMin = 64 << 10;  // of an unsent response

http::Response route_blocked() {
  return error_response(ErrorCode::route_blocked, "this route is not available through the proxy");
}

std::string_view requirement_of(auth::Scope scope) {
  switch (scope) {
    case auth::Scope::produce:
      return "this request needs the produce scope, or the producer or admin role";
    case auth::Scope::consume:
      return "this request needs the consume scope, or the consumer or admin role";
    case auth::Scope::queue_admin:
      return "this request needs the admin scope or role";
    case auth::Scope::read:
      return "this request needs the read or admin scope";
    default:
      return "this request needs the produce or consume scope, or a role other than viewer";
  }
}

// The server rejects a large body in plain text.
void use_json_for_413(http::Response& response, std::uint64_t bytes_max) {
  if (response.status != 413 || response.content_type == "application/json") return;
  response.content_type = "application/json";
  response.body =
      error_response(ErrorCode::payload_too_large,
                     fmt::format("the body may have at most {} bytes; split the request", bytes_max))
          .body;
}

bool is_suspended(const Ref<Account>& account) {
  return !account || account->status >= AccountStatus::suspended;
}

}  // namespace

TenantRequest::TenantRequest(const Services& services, const auth::RouteAccess& route, Caller caller)
    : services_(services),
      route_(route),
      caller_(std::move(caller)),
      entry_(services.limiter.entry_of(account())) {
  CallerPrincipal sender = caller_.principal();
  rule_subject_ = std::move(sender.name);
  auth::Principal::operator=(sender);
  tenant = broker_tenant_of(services.context.settings, account());
  decompressed_bytes_max = services.context.settings.gateway.body_bytes_max;
  list_elements_max = static_cast<std::size_t>(
      account().limits.max_batch_items.value_or(services.context.settings.gateway.batch_items_max));
  if (const Limit queues = account().limits.max_queues) queues_max = static_cast<std::uint64_t>(*queues);
  if (const Limit partitions = account().limits.max_partitions_per_queue)
    partitions_max = static_cast<std::uint64_t>(*partitions);
}

std::optional<http::Response> TenantRequest::check_head() const {
  if (is_suspended(caller_.account)) return workspace_suspended();
  if (auto gated = permission().feature ? check_feature(*permission().feature) : std::nullopt) return gated;
  if (auto blocked =
          permission().always_grows ? services_.limiter.push_block(account(), *entry_) : std::nullopt)
    return blocked;
  if (auto forbidden = check_scope(permission().scope)) return forbidden;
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

// The body may have taken long to arrive, and nothing may be written after a purge or a revocation.
void TenantRequest::check_again_and_run(const http::Handler& handler, http::Request request,
                                        http::Responder responder) const {
  if (auto stale = check_directory_fresh(services_.context)) return responder.send(*std::move(stale));
  if (is_suspended(services_.context.directory().account(account().workspace->id)))
    return responder.send(workspace_suspended());
  const auto now = current_rights();
  if (!now) return responder.send(api::error_response(now.error()));
  if (*now != rights)
    return responder.send(error_response(ErrorCode::retry, "the key's grants have changed; retry"));
  body_bytes_ = std::ssize(request.body);
  if (route_.method == http::Method::del && route_.pattern == "/api/v1/resources/queues/:queue")
    deleted_queue_ = request.params.at(0);
  if (entry_->limiter.is_measured(account().limits)) return handler(std::move(request), std::move(responder));
  // `request` keeps this object alive.
  start(measure(), [&handler, request = std::move(request), responder = std::move(responder)]() mutable {
    handler(std::move(request), std::move(responder));
  });
}

std::optional<http::Response> TenantRequest::check(const request::RequestSummary& summary) const {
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
  // Check the unsent responses again, because requests that were admitted together all passed check_head()
  // before any of them had a response.
  const bool only_reads = permission().access == auth::Access::read_only;
  if (auto backlog = only_reads ? check_unsent() : std::nullopt) response = *std::move(backlog);
  // The client of a write needs its result, so that is dropped only at twice the limit. The result of a pop
  // is never dropped: its size was limited before its messages were read.
  if (!only_reads && permission().operation != Operation::delivery &&
      std::ssize(response.body) >= kCountedBytesMin && entry_->unsent_bytes > 2 * unsent_bytes_max() &&
      check_unsent()) {
    const std::size_t items = response.items;
    response = error_response(ErrorCode::outcome_unknown,
                              "the result was dropped; read the earlier responses first");
    response.items = items;
  }
  if (deleted_queue_ && response.status < 300) entry_->limiter.queue_deleted(*deleted_queue_);
  const auto unsent =
      meter({static_cast<std::int64_t>(response.items), body_bytes_, std::ssize(response.body)});
  if (!unsent) return;
  // Keep `unsent` alive in the response's callback, which is destroyed whether the response is written or
  // dropped.
  if (!response.undelivered) response.undelivered = std::make_shared<http::Undelivered>([] {});
  response.undelivered->run = [unsent, run = std::move(response.undelivered->run)]() mutable { run(); };
}

Task<void> TenantRequest::measure() const {
  if (entry_->limiter.is_measured(account().limits)) co_return;
  const auto replica = services_.context.replicas.of_tenant(tenant);
  if (!replica) co_return;  // the node that serves the request measures
  co_await resume_on(replica->admin());
  if (!entry_->limiter.is_measured(account().limits)) services_.limiter.measure(account(), *entry_, *replica);
}

std::shared_ptr<void> TenantRequest::meter(const request::Usage& usage) const {
  workspace_slot_.reset();
  node_slot_.reset();
  if (permission().operation == Operation::delivery)
    entry_->limiter.charge_delivered(usage.messages, account().limits, services_.context.clock.mono_us());
  services_.meter.record(account().workspace->id, caller_.key ? std::string_view(caller_.key->id) : "",
                         permission().operation,
                         {1, usage.messages, usage.request_bytes, usage.response_bytes});
  if (usage.response_bytes < kCountedBytesMin) return nullptr;
  entry_->unsent_bytes += usage.response_bytes;
  return {entry_.get(),
          [entry = entry_, bytes = usage.response_bytes](void*) { entry->unsent_bytes -= bytes; }};
}

RequestResult<auth::Rights> TenantRequest::current_rights() const {
  const auto now = current_caller(services_.context, caller_);
  if (!now) return now.error();
  if (!now->may(permission().scope))
    return RequestError{ErrorCode::forbidden, std::string(requirement_of(permission().scope))};
  return now->rights();
}

std::shared_ptr<const auth::Principal> TenantRequest::find_other(std::string_view name) const {
  const Directory& directory = services_.context.directory();
  const std::string_view id = name.substr(name.find(':') + 1), workspace_id = account().workspace->id;
  const Ref<ApiKey> key = name.starts_with("key:") ? directory.key(id) : nullptr;
  if (key && key->cluster_id == workspace_id) {
    auto holder = std::make_shared<CallerPrincipal>(Caller{caller_.account, key, std::nullopt}.principal());
    if (key->revoked_at_us) holder->rights.from(auth::GrantSource::credential) = StoredGrants().parsed;
    return holder;
  }
  Session session;
  session.user = name.starts_with("user:") ? directory.user_by_email(id) : nullptr;
  const auto role = session.user ? directory.role(workspace_id, session.user->id) : std::nullopt;
  if (!role) return nullptr;
  session.is_operator = is_operator(services_.context.settings.users, *session.user);
  return std::make_shared<CallerPrincipal>(Caller{caller_.account, nullptr, session, *role}.principal());
}

std::optional<RequestError> TenantRequest::check_rule_subject(std::string_view name) const {
  return proxy::check_rule_subject(services_.context, account().workspace->id, name);
}

std::optional<http::Response> TenantRequest::check_feature(Feature feature) const {
  if (std::ranges::count(account().plan->features, feature) > 0) return std::nullopt;
  return error_response(ErrorCode::feature_gated, fmt::format("the plan {} lacks the feature {}",
                                                              account().plan->code, name_of(feature)));
}

std::optional<http::Response> TenantRequest::check_scope(auth::Scope scope) const {
  if (caller_.may(scope)) return std::nullopt;
  if (scope == auth::Scope::node) return route_blocked();
  return error_response(ErrorCode::forbidden, requirement_of(scope));
}

// Each part of a request needs what its own route would need.
std::optional<http::Response> TenantRequest::check_permissions(const request::RequestSummary& summary) const {
  if (summary.uses_sink_state)
    return error_response(ErrorCode::forbidden,
                          "the namespace queen-s3 holds the state of the S3 sink; use another");
  if (auto gated = summary.uses_kv ? check_feature(Feature::kv) : std::nullopt) return gated;
  if (auto gated = summary.uses_timers ? check_feature(Feature::timers) : std::nullopt) return gated;
  if (auto forbidden = summary.consumes ? check_scope(auth::Scope::consume) : std::nullopt) return forbidden;
  // A replay moves a message that the workspace already has, which is an administrator's task.
  const bool produces = summary.produces && permission().scope != auth::Scope::queue_admin;
  return produces ? check_scope(auth::Scope::produce) : std::nullopt;
}

std::int64_t TenantRequest::unsent_bytes_max() const {
  constexpr std::uint64_t kBodiesMax = 8;
  return static_cast<std::int64_t>(std::min(kBodiesMax * decompressed_bytes_max,
                                            services_.context.settings.gateway.response_budget_bytes / 2));
}

std::optional<http::Response> TenantRequest::check_unsent() const {
  const std::int64_t bytes_max = unsent_bytes_max();
  if (entry_->unsent_bytes <= bytes_max) return std::nullopt;
  return report(Violation{LimitKind::unsent_bytes, bytes_max, "read the earlier responses first", 1});
}

bool TenantRequest::adds_rows(const request::RequestSummary& summary) const {
  if (summary.needs_storage) return true;
  if (!summary.group) return false;
  const auto replica = services_.context.replicas.of_tenant(tenant);
  return !replica ||
         !broker::has_group(replica->queries().state(), tenant, summary.group->queue, summary.group->name);
}

std::optional<Violation> TenantRequest::park() const {
  constexpr std::int64_t kRetryAfterSeconds = 5;
  constexpr std::string_view kRemedy = "run fewer long polls at once";
  const Limit workspace_max = account().limits.max_parked_pops;
  const std::int64_t node_max = services_.context.settings.gateway.parked_pops_max;
  workspace_slot_.emplace(entry_->limiter.parked_pops());
  node_slot_.emplace(services_.limiter.parked_pops());
  if (workspace_slot_->exceeds(workspace_max))
    return Violation{LimitKind::parked_pops, *workspace_max, kRemedy, kRetryAfterSeconds};
  if (node_slot_->exceeds(node_max))
    return Violation{LimitKind::node_parked_pops, node_max, kRemedy, kRetryAfterSeconds};
  return std::nullopt;
}

std::optional<http::Response> TenantRequest::report(const std::optional<Violation>& violation) const {
  return services_.limiter.report(account(), *entry_, violation);
}

void hide_node_details(http::Response& response) {
  using Field = std::pair<std::string, JsonValue>;
  if (response.status < 500) return;
  auto fields = wire::from_json<std::vector<Field>>(response.body, "the response");
  if (!fields) return;
  // Errors of the KV and timer routes have their code in `error`.
  const std::string_view hidden = std::ranges::count(*fields, "code", &Field::first) > 0 ? "error" : "detail";
  for (auto& [name, value] : *fields)
    if (name == hidden)
      value = wire::raw(R"("the broker could not complete the request; a write may still take effect")");
  response.body = wire::to_json(*fields);
}

http::Handler Gateway::forward_to(const http::Handler& of_broker) {
  return [&of_broker](http::Request request, http::Responder responder) {
    const auto admitted = std::static_pointer_cast<const TenantRequest>(request.principal);
    admitted->forward(of_broker, std::move(request), std::move(responder));
  };
}

http::Verdict Gateway::guard(const auth::RouteAccess* route, http::Request& head, bool retried) {
  const bool open = route != nullptr && (route->permission.scope != auth::Scope::node ||
                                         services_.context.settings.users.operator_enabled);
  http::Verdict verdict = open ? decide(*route, head, retried) : http::Verdict{.rejection = route_blocked()};
  if (verdict.rejection) count(*verdict.rejection);
  return verdict;
}

http::Verdict Gateway::decide(const auth::RouteAccess& route, http::Request& head, bool retried) {
  const Context& context = services_.context;
  auto caller = resolve_caller(context, services_.sessions, head, retried);
  http::ResponseFilter audit;
  if (route.permission.audited() || route.permission.scope == auth::Scope::queue_admin) {
    const auth::AuditLog log =
        caller ? context.audit.with_field({"cluster", caller->account->workspace->slug}) : context.audit;
    audit = log.call(head, caller ? caller->actor() : "anonymous");
  }
  if (!caller) {
    caller.error().filter = std::move(audit);
    return std::move(caller).error();
  }
  auto request = std::make_shared<const TenantRequest>(services_, route, *std::move(caller));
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

Task<RequestResult<request::Admission>> Gateway::admit(std::string key, auth::Permission permission) const {
  const Context& context = services_.context;
  auto caller = caller_of_key(context, key);
  // The key may have just been created or revoked on another node.
  const auto is_stale = [&] { return check_directory_fresh(context).has_value(); };
  if (!caller || is_stale()) {
    co_await completion<void>([&](Completer<void> done) { context.store->catch_up_then(std::move(done)); });
    if (const auto stale = check_directory_fresh(context)) co_return request::error_of_rejection(*stale);
    caller = caller_of_key(context, key);
    if (const auto behind = caller ? std::nullopt : check_caught_up(context))
      co_return request::error_of_rejection(*behind);
  }
  if (!caller) co_return caller.error();
  const auto request = std::make_shared<const TenantRequest>(
      services_, auth::RouteAccess{http::Method::other, "", permission}, *caller);
  if (const auto rejection = request->check_head()) co_return request::error_of_rejection(*rejection);
  co_await request->measure();
  co_return request::Admission{request, caller->actor(),
                               caller->token ? std::optional(caller->token->expires_at_us) : std::nullopt,
                               std::bind_front(&TenantRequest::meter, request)};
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
