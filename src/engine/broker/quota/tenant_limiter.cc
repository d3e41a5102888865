#include "broker/quota/tenant_limiter.h"

#include <fmt/format.h>

#include <algorithm>
#include <unordered_map>

#include "base/mutex.h"
#include "broker/quota/token_bucket.h"
#include "query/store_scan.h"

namespace queen::broker {
namespace {

// How long the operator's feature switches and the tenants' quotas are cached.
constexpr std::int64_t kCacheTtlUs = 1'000'000;
constexpr std::int64_t kCountEveryUs = 10'000'000;
constexpr std::int64_t kCountHotUs = 1'000'000;
// After a scan that measures a tenant's usage, the next one waits at least this many times the scan's
// duration.
constexpr std::int64_t kCountShare = 20;

struct Quotas {
  std::optional<store::QuotaRow> kv, ephemeral;
  std::int64_t read_at = 0;
  std::uint64_t epoch = 0;  // State::epoch when the quotas were read; they are stale once it changes
};

struct Tenant {
  Quotas quotas;
  TokenBucket kv_reads, kv_writes, messages;
  QuotaUsage rows, bytes, timers;
  bool counting = false;
  std::optional<std::int64_t> counted_at;
  std::int64_t count_at = 0;  // when the tenant's usage is next measured, in monotonic µs

  bool hot(std::int64_t percent) const {
    if (!quotas.kv) return false;
    return rows.above(quotas.kv->max_rows, percent) || bytes.above(quotas.kv->max_bytes, percent) ||
           timers.above(quotas.kv->max_timers, percent);
  }
};

bool has_usage_limit(const store::QuotaRow& row) {
  return row.max_rows > 0 || row.max_bytes > 0 || row.max_timers > 0;
}

// Returns the tenant's own rate limit `own`, with a burst of two seconds' worth, or the default limit if it
// has none.
QuotaSettings::Rate rate_of(std::int64_t own, const QuotaSettings::Rate& otherwise) {
  if (own <= 0) return otherwise;
  return {own, own > INT64_MAX / 2 ? own : 2 * own};
}

// Measures a tenant's KV and timer usage by scanning its rows.
TenantUsage count_usage(const query::StateReads& state, const std::string& tenant, UsageKind what) {
  TenantUsage out;
  if (what != UsageKind::timers) {
    query::each_row(state.rows(), store::kKv, store::kKv.prefix(tenant), [&](const store::KvRow& row) {
      ++out.kv_rows;
      out.kv_bytes += std::ssize(row.value);
    });
  }
  if (what != UsageKind::kv)
    query::each_row(state.rows(), store::kTimers, store::kTimers.prefix(tenant), [&] { ++out.timers; });
  return out;
}

Denied unavailable(std::string_view feature, std::string detail) {
  return {Denied::unavailable, std::string(feature) + "_unavailable", std::move(detail), 1};
}

Denied switched_off(std::string_view feature, Denied::Kind kind = Denied::unavailable) {
  return {kind, std::string(feature) + "_disabled", "an operator has paused this feature",
          kind == Denied::unavailable ? 1 : 0};
}

}  // namespace

struct TenantLimiter::State {
  Mutex mutex;  // the store is never read while this is held
  std::unordered_map<std::string, Tenant> tenants GUARDED_BY(mutex);
  // invalidate_cache() increments it, which makes all cached quotas and switches stale.
  std::uint64_t epoch GUARDED_BY(mutex) = 1;
  Switches switches GUARDED_BY(mutex);
  std::int64_t switches_read_at GUARDED_BY(mutex) = 0;
  std::uint64_t switches_epoch GUARDED_BY(mutex) = 0;
};

TenantLimiter::Sources TenantLimiter::sources_of(const query::StateReads& state) {
  const query::StateReads* from = &state;
  return {[from](std::string_view name) { return from->on(name); },
          [from](store::QuotaKind kind, const std::string& tenant) { return from->quota(kind, tenant); },
          [from] { return from->quotas(store::QuotaKind::kv); },
          [from](const std::string& tenant, UsageKind what) { return count_usage(*from, tenant, what); }};
}

TenantLimiter::TenantLimiter(Sources sources, Clock& clock, const QuotaSettings& settings)
    : sources_(std::move(sources)), clock_(clock), settings_(settings), state_(std::make_shared<State>()) {}

void TenantLimiter::Charge::settle(bool spent) {
  const auto state = std::exchange(state_, nullptr);
  if (!state) return;
  const MutexLock lock(state->mutex);
  Tenant& tenant = state->tenants.at(tenant_);
  tenant.rows.settle(taken_.rows, spent);
  tenant.bytes.settle(taken_.bytes, spent);
  tenant.timers.settle(taken_.timers, spent);
}

TenantLimiter::Switches TenantLimiter::switches() {
  MutexLock lock(state_->mutex);
  const std::uint64_t epoch = state_->epoch;
  if (state_->switches_epoch == epoch && clock_.mono_us() - state_->switches_read_at < kCacheTtlUs)
    return state_->switches;
  lock.unlock();

  const Switches read{sources_.on(query::kKvSwitch), sources_.on(query::kTimersScheduleSwitch),
                      sources_.on(query::kTimersFireSwitch), sources_.on(query::kEphemeralSwitch)};
  lock.lock();
  state_->switches = read;
  state_->switches_read_at = clock_.mono_us();
  state_->switches_epoch = epoch;
  return read;
}

// Checks that the tenant is allowed to use the feature. On success the tenant is in State::tenants and its
// cached quotas are fresh.
std::optional<Denied> TenantLimiter::check_grant(const std::string& tenant, store::QuotaKind kind,
                                                 std::string_view feature) {
  Quotas quotas;
  bool known = false;
  {
    const MutexLock lock(state_->mutex);
    const auto at = state_->tenants.find(tenant);
    if (at != state_->tenants.end()) {
      quotas = at->second.quotas;
      known = quotas.epoch == state_->epoch && clock_.mono_us() - quotas.read_at < kCacheTtlUs;
    }
    quotas.epoch = state_->epoch;
  }

  if (!known) {
    quotas.kv = sources_.quota(store::QuotaKind::kv, tenant);
    quotas.ephemeral = sources_.quota(store::QuotaKind::ephemeral, tenant);
    quotas.read_at = clock_.mono_us();
  }

  const bool of_kv = kind == store::QuotaKind::kv;
  const auto& row = of_kv ? quotas.kv : quotas.ephemeral;
  const bool needed = of_kv ? settings_.kv_require_grant : settings_.ephemeral_require_grant;
  // A tenant whose quota row is disabled is denied even if tenants without a quota row are allowed.
  if (tenant != kDefaultTenant && !(row ? row->enabled : !needed))
    return Denied{Denied::forbidden, "feature_gated", "this tenant has no grant for this feature", 0};

  const MutexLock lock(state_->mutex);
  auto at = state_->tenants.find(tenant);
  if (at == state_->tenants.end()) {
    if (state_->tenants.size() >= settings_.tenants_max)
      return unavailable(feature,
                         fmt::format("this node has reached its limit of {} tenants", settings_.tenants_max));
    at = state_->tenants.try_emplace(tenant).first;
  }
  if (!known) at->second.quotas = std::move(quotas);
  return std::nullopt;
}

std::optional<Denied> TenantLimiter::check_kv_rate(const std::string& tenant, bool writes,
                                                   std::string_view feature) {
  if (auto denied = check_grant(tenant, store::QuotaKind::kv, feature)) return denied;

  const MutexLock lock(state_->mutex);
  Tenant& entry = state_->tenants.at(tenant);
  const store::QuotaRow none;
  const store::QuotaRow& row = entry.quotas.kv ? *entry.quotas.kv : none;
  const auto rate = writes ? rate_of(row.max_writes_per_s, settings_.kv_writes)
                           : rate_of(row.max_reads_per_s, settings_.kv_reads);
  if (!rate.limits_default_tenant && tenant == kDefaultTenant) return std::nullopt;

  auto& bucket = writes ? entry.kv_writes : entry.kv_reads;
  const auto wait = bucket.take(clock_.mono_us(), 1, rate.per_second, rate.burst);
  if (!wait) return std::nullopt;
  return Denied{
      Denied::rate_limited, "rate_limited",
      fmt::format("this tenant may make {} {} calls per second", rate.per_second, writes ? "write" : "read"),
      *wait};
}

TenantLimiter::ChargeResult TenantLimiter::charge(const std::string& tenant, const UsageDelta& adds,
                                                  std::string_view feature) {
  const MutexLock lock(state_->mutex);
  Tenant& entry = state_->tenants.at(tenant);
  if (entry.quotas.kv && has_usage_limit(*entry.quotas.kv)) {
    const store::QuotaRow& row = *entry.quotas.kv;
    const bool rows_unknown = (row.max_rows > 0 || row.max_bytes > 0) && !entry.rows.counted();
    if (rows_unknown || (row.max_timers > 0 && !entry.timers.counted()))
      return std::unexpected(unavailable(feature, "the tenant's usage has not been counted yet; retry"));

    const std::int64_t release = settings_.kv_quota_release_percent;
    // Check all three quotas without short-circuiting, because fits() also records whether the tenant is
    // blocked.
    const bool rows = entry.rows.fits(adds.rows, row.max_rows, release);
    const bool bytes = entry.bytes.fits(adds.bytes, row.max_bytes, release);
    const bool timers = entry.timers.fits(adds.timers, row.max_timers, release);
    if (!rows || !bytes || !timers) {
      entry.count_at = std::min(entry.count_at, entry.counted_at.value_or(0) + kCountHotUs);
      return std::unexpected(
          Denied{Denied::forbidden, std::string(feature) + "_quota_exceeded",
                 fmt::format("the tenant's quota of {} is exhausted", !rows    ? "rows"
                                                                      : !bytes ? "bytes"
                                                                               : "pending timers"),
                 0});
    }
  }

  entry.rows.take(adds.rows);
  entry.bytes.take(adds.bytes);
  entry.timers.take(adds.timers);
  return Charge(state_, tenant, adds);
}

TenantLimiter::ChargeResult TenantLimiter::kv(const std::string& tenant, bool writes,
                                              const UsageDelta& adds) {
  if (!switches().kv) return std::unexpected(switched_off("kv"));
  if (auto denied = check_kv_rate(tenant, writes, "kv")) return std::unexpected(*std::move(denied));
  return charge(tenant, adds, "kv");
}

std::optional<Denied> TenantLimiter::kv_console(const std::string& tenant) {
  return check_kv_rate(tenant, false, "kv");
}

TenantLimiter::ChargeResult TenantLimiter::kv_in_transaction(const std::string& tenant,
                                                             const UsageDelta& adds) {
  if (!switches().kv) return std::unexpected(switched_off("kv", Denied::forbidden));
  if (auto denied = check_grant(tenant, store::QuotaKind::kv, "kv"))
    return std::unexpected(*std::move(denied));
  return charge(tenant, adds, "kv");
}

TenantLimiter::ChargeResult TenantLimiter::charge_timers(const std::string& tenant, const UsageDelta& adds,
                                                         std::int64_t delay_us_max) {
  std::int64_t horizon_s = 0;
  {
    const MutexLock lock(state_->mutex);
    const auto& row = state_->tenants.at(tenant).quotas.kv;
    horizon_s = row ? row->max_timer_horizon_s : 0;
  }
  if (horizon_s > 0 && delay_us_max > 0 && (delay_us_max - 1) / 1'000'000 >= horizon_s)
    return std::unexpected(Denied{
        Denied::invalid, "timer_horizon_exceeded",
        fmt::format("this tenant may schedule timers at most {} s ahead, and none that repeats", horizon_s),
        0});
  return charge(tenant, adds, "timers");
}

TenantLimiter::ChargeResult TenantLimiter::timers(const std::string& tenant, const UsageDelta& adds,
                                                  std::int64_t delay_us_max) {
  if (!switches().timers_schedule) return std::unexpected(switched_off("timers"));
  if (auto denied = check_kv_rate(tenant, true, "timers")) return std::unexpected(*std::move(denied));
  return charge_timers(tenant, adds, delay_us_max);
}

TenantLimiter::ChargeResult TenantLimiter::timers_in_transaction(const std::string& tenant,
                                                                 const UsageDelta& adds,
                                                                 std::int64_t delay_us_max) {
  if (!switches().timers_schedule) return std::unexpected(switched_off("timers", Denied::forbidden));
  if (auto denied = check_grant(tenant, store::QuotaKind::kv, "timers"))
    return std::unexpected(*std::move(denied));
  return charge_timers(tenant, adds, delay_us_max);
}

std::optional<Denied> TenantLimiter::ephemeral(const std::string& tenant, std::int64_t messages) {
  if (!switches().ephemeral) return switched_off("ephemeral");
  if (auto denied = check_grant(tenant, store::QuotaKind::ephemeral, "ephemeral")) return denied;
  if (messages == 0) return std::nullopt;

  const MutexLock lock(state_->mutex);
  Tenant& entry = state_->tenants.at(tenant);
  const auto rate = rate_of(entry.quotas.ephemeral ? entry.quotas.ephemeral->max_msgs_per_s : 0,
                            settings_.ephemeral_messages);
  if (!rate.limits_default_tenant && tenant == kDefaultTenant) return std::nullopt;

  const auto wait = entry.messages.take(clock_.mono_us(), messages, rate.per_second, rate.burst);
  if (!wait) return std::nullopt;
  return Denied{Denied::rate_limited, "rate_limited",
                fmt::format("this tenant may push {} messages per second", rate.per_second), *wait};
}

std::optional<store::QuotaRow> TenantLimiter::quota(store::QuotaKind kind, const std::string& tenant) {
  {
    const MutexLock lock(state_->mutex);
    const auto at = state_->tenants.find(tenant);
    if (kind != store::QuotaKind::streams && at != state_->tenants.end()) {
      const Quotas& quotas = at->second.quotas;
      if (quotas.epoch == state_->epoch && clock_.mono_us() - quotas.read_at < kCacheTtlUs)
        return kind == store::QuotaKind::kv ? quotas.kv : quotas.ephemeral;
    }
  }
  return sources_.quota(kind, tenant);
}

TenantLimiter::Snapshot TenantLimiter::snapshot() {
  Snapshot out{switches()};
  const std::int64_t now = clock_.mono_us();
  const MutexLock lock(state_->mutex);
  for (const auto& [name, tenant] : state_->tenants) {
    if (!tenant.quotas.kv || !has_usage_limit(*tenant.quotas.kv) || !tenant.counted_at) continue;
    ++out.quota_tenants;
    out.quota_age_us = std::max(out.quota_age_us, now - *tenant.counted_at);
    out.quota_hot = out.quota_hot || tenant.hot(settings_.kv_quota_hot_percent);
  }
  return out;
}

void TenantLimiter::invalidate_cache() {
  const MutexLock lock(state_->mutex);
  ++state_->epoch;
}

void TenantLimiter::count(const std::string& name, const store::QuotaRow& row, bool at_once) {
  {
    const MutexLock lock(state_->mutex);
    const std::int64_t now = clock_.mono_us();
    auto at = state_->tenants.find(name);
    if (at == state_->tenants.end()) {
      if (state_->tenants.size() >= settings_.tenants_max) return;
      at = state_->tenants.try_emplace(name).first;
    }
    Tenant& tenant = at->second;
    if (tenant.counting || (!at_once && tenant.counted_at && now < tenant.count_at)) return;
    tenant.counting = true;
    for (QuotaUsage* one : {&tenant.rows, &tenant.bytes, &tenant.timers}) one->begin_count();
  }

  const bool of_kv = row.max_rows > 0 || row.max_bytes > 0;
  const auto what = row.max_timers == 0 ? UsageKind::kv : of_kv ? UsageKind::both : UsageKind::timers;
  const std::int64_t began = clock_.mono_us();
  const TenantUsage use = sources_.use(name, what);

  const MutexLock lock(state_->mutex);
  Tenant& tenant = state_->tenants.at(name);
  const std::int64_t release = settings_.kv_quota_release_percent;
  // Update the tenant's cached KV quota, against which hot() below judges whether the tenant is near its
  // limit. The cache's expiry time stays, because the other quotas were not reread.
  tenant.quotas.kv = row;
  if (what != UsageKind::timers) {
    tenant.rows.end_count(use.kv_rows, row.max_rows, release);
    tenant.bytes.end_count(use.kv_bytes, row.max_bytes, release);
  }
  if (what != UsageKind::kv) tenant.timers.end_count(use.timers, row.max_timers, release);

  const std::int64_t now = clock_.mono_us();
  const std::int64_t every = tenant.hot(settings_.kv_quota_hot_percent) ? kCountHotUs : kCountEveryUs;
  tenant.counting = false;
  tenant.counted_at = now;
  tenant.count_at = now + std::max(every, kCountShare * (now - began));
}

bool TenantLimiter::has_usage_limits() const {
  return std::ranges::any_of(sources_.kv_quotas(),
                             [](const auto& quota) { return has_usage_limit(quota.second); });
}

void TenantLimiter::count_due() {
  for (const auto& [tenant, row] : sources_.kv_quotas())
    if (has_usage_limit(row)) count(tenant, row, false);
}

void TenantLimiter::count_now(const std::string& tenant) {
  const auto row = sources_.quota(store::QuotaKind::kv, tenant);
  if (row && has_usage_limit(*row)) count(tenant, *row, true);
}

}  // namespace queen::broker
