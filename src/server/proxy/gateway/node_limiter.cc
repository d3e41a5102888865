#include "proxy/gateway/node_limiter.h"

#include "broker/broker.h"
#include "broker/metrics.h"
#include "broker/quota/held_memory.h"
#include "broker/quota/tenant_memory.h"
#include "placement/relay.h"
#include "query/browse/dead_letters.h"
#include "wire/binary.h"

namespace queen::proxy {

NodeLimiter::NodeLimiter(Context& context, const Meter& meter)
    : context_(context), meter_(meter), log_(context.log.with_target("limits")) {}

std::shared_ptr<NodeLimiter::Entry> NodeLimiter::entry_of(const Account& account) const {
  using Mode = WorkspaceLimiter::Mode;
  const MutexLock lock(mutex_);
  std::shared_ptr<Entry>& entry = entries_[account.workspace->id];
  if (!entry)
    entry = std::make_shared<Entry>(context_.settings.gateway.enforce ? Mode::enforce : Mode::shadow);
  entry->idle_refreshes.store(0, std::memory_order_relaxed);
  return entry;
}

Task<std::optional<QuotaStatus>> NodeLimiter::status(Ref<Account> account) const {
  const std::string tenant = broker_tenant_of(context_.settings, *account);
  if (const auto node = context_.broker_of(tenant)) co_return local_status(*account, *node);
  placement::Relay::Call call{placement::RelayService::proxy, context_.replicas.tenants().group_of(tenant),
                              account->workspace->id, context_.clock.mono_us() + 5 * kSecondUs};
  const auto answer = co_await return_to(context_.executor, context_.relay->call(std::move(call)));
  QuotaStatus out;
  if (!answer || !wire::read_binary(answer->body, out)) co_return std::nullopt;
  co_return out;
}

void NodeLimiter::serve_status() const {
  if (context_.relay == nullptr) return;
  context_.relay->serve(placement::RelayService::proxy, [this](placement::Relay::Incoming in) {
    context_.executor.post([this, in = std::move(in)]() mutable {
      const Ref<Account> account = context_.directory().account(in.request);
      const auto node = context_.replicas.find(in.group);
      if (!account || !node) return in.respond(std::nullopt, nullptr);
      in.respond(wire::to_binary(local_status(*account, *node)), nullptr);
    });
  });
}

QuotaStatus NodeLimiter::local_status(const Account& account, broker::Broker& node) const {
  const auto entry = entry_of(account);
  QuotaStatus out{entry->limiter.retained_bytes(), entry->limiter.is_over_storage(account.limits),
                  is_over_monthly(account)};
  const std::string tenant = broker_tenant_of(context_.settings, account);
  const std::int64_t limit =
      broker::tenant_memory_limit(tenant, node.admin().metrics().gauges().tenant_limit_bytes);
  if (limit > 0) out.memory_bytes_max = limit;
  out.memory_bytes = node.admin().held_memory().total_of(tenant);
  return out;
}

bool NodeLimiter::is_over_monthly(const Account& account) const {
  const Limit quota = account.limits.monthly_msgs_quota;
  return quota && meter_.messages_this_month(account.workspace->id) >= *quota;
}

void NodeLimiter::measure(const Account& account, Entry& entry, broker::Broker& node) {
  const std::string tenant = broker_tenant_of(context_.settings, account);
  entry.limiter.measure(account.limits, context_.clock.mono_us(), [&] {
    auto footprint =
        broker::measure_footprint(node.queries().state(), tenant, name_detail_for(account.limits));
    footprint.bytes += static_cast<std::int64_t>(node.admin().dead_letters().pinned_bytes(tenant));
    return footprint;
  });
}

std::optional<http::Response> NodeLimiter::push_block(const Account& account, Entry& entry) {
  const Limits& limits = account.limits;
  if (entry.limiter.is_over_storage(limits))
    return report(account, entry,
                  Violation{LimitKind::storage, *limits.max_retained_bytes,
                            "delete data or shorten retention until at most 90% of it is used"});
  if (is_over_monthly(account))
    return report(
        account, entry,
        Violation{LimitKind::monthly, *limits.monthly_msgs_quota, "it resets with the next UTC month"});
  if (account.status == AccountStatus::active) return std::nullopt;
  return error_response(ErrorCode::push_blocked, "the operator has blocked new data for this cluster");
}

std::optional<http::Response> NodeLimiter::report(const Account& account, Entry& entry,
                                                  const std::optional<Violation>& violation) {
  if (!violation) return std::nullopt;
  const auto kind = static_cast<std::size_t>(violation->kind);
  const LimitRule& rule = kLimitRules.at(kind);
  const bool blocked = rule.always_enforced || context_.settings.gateway.enforce;
  ++violations_.at(kind);
  if (const std::uint32_t bit = 1U << kind; (entry.logged_kinds.fetch_or(bit) & bit) == 0)
    log_.warn("limit_exceeded", {{"cluster", account.workspace->slug},
                                 {"limit", rule.name},
                                 {"value", violation->limit},
                                 {blocked ? "blocked" : "would_block", true}});
  if (!blocked) return std::nullopt;
  const auto text = fmt::format("{} ({}) is exceeded; {}", rule.name, violation->limit, violation->remedy);
  return api::with_retry_after(error_response(rule.code, text), violation->retry_after_s);
}

Task<void> NodeLimiter::run(Job& job) {
  while (!context_.stopping) {
    refresh();
    co_await job.rest(context_.settings.gateway.storage_refresh_us);
  }
}

void NodeLimiter::refresh() {
  constexpr std::int64_t kIdleUsMax = 10 * kMinuteUs;
  MutexLock lock(mutex_);
  std::erase_if(entries_, [this](const auto& named) {
    const auto& entry = named.second;
    return entry.use_count() == 1 &&
           entry->idle_refreshes > 1 + kIdleUsMax / context_.settings.gateway.storage_refresh_us;
  });
  const std::vector<std::pair<std::string, std::shared_ptr<Entry>>> entries(entries_.begin(), entries_.end());
  lock.unlock();
  for (const auto& [workspace_id, entry] : entries) {
    entry->logged_kinds = 0;
    // The second refresh after a request sees the writes that were still in flight during the first.
    const bool idle = ++entry->idle_refreshes > 2;
    const Ref<Account> account = context_.directory().account(workspace_id);
    const auto node =
        account ? context_.replicas.of_tenant(broker_tenant_of(context_.settings, *account)) : nullptr;
    if (!node && !entry->refreshing) entry->limiter.forget_measurement();
    if (!node || (idle && !entry->limiter.is_over_storage(account->limits))) continue;
    warn_of_monthly_quota(*account, *entry);
    if (entry->refreshing.exchange(true)) continue;
    node->admin().post([this, account, node, due = entry] {
      measure(*account, *due, *node);
      due->refreshing = false;
    });
  }
}

void NodeLimiter::warn_of_monthly_quota(const Account& account, Entry& entry) {
  const Limit quota = account.limits.monthly_msgs_quota;
  if (!quota) return;
  const std::int64_t used = meter_.messages_this_month(account.workspace->id);
  const auto percent = static_cast<double>(context_.settings.gateway.quota_warn_percent);
  const bool near = 100.0 * static_cast<double>(used) >= percent * static_cast<double>(*quota);
  if (!entry.quota_warned.exchange(near) && near)
    log_.warn("monthly_quota_near",
              {{"cluster", account.workspace->slug}, {"used", used}, {"quota", *quota}});
}

void NodeLimiter::write_metrics(MetricsPage& out) const {
  out.family("queen_proxy_limit_exceeded_total", MetricsPage::Type::Counter,
             "Requests over a limit, whether they were rejected or let through.");
  for (std::size_t kind = 0; kind < kLimitRules.size(); ++kind)
    out.sample({{"limit", std::string(kLimitRules[kind].name)}}, static_cast<double>(violations_[kind]));
  out.gauge("queen_proxy_parked_pops", "Long polls of all tenants in flight.",
            static_cast<double>(parked_pops_));
}

}  // namespace queen::proxy
