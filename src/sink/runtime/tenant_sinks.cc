#include "sink/runtime/tenant_sinks.h"

#include <algorithm>
#include <utility>

#include "base/core_scrub.h"
#include "sink/config/tenant_document.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kReconcileIntervalUs = 2 * kSecondUs;  // a change must take effect within 5 s
constexpr std::int64_t kFirstReadRetryUs = 100'000;           // readers of tables wait for the first read
constexpr std::int64_t kWarnEveryUs = 60 * kSecondUs;

// A sink runs as long as both its cluster and the cluster's owner have read access.
bool may_run(const ClusterStatus& cluster_status) {
  const AccountStatus worse = std::max(cluster_status.cluster, cluster_status.owner);
  return worse == AccountStatus::active || worse == AccountStatus::push_blocked;
}

}  // namespace

TenantSinks::TenantSinks(const SupervisorParts& parts, ControlPlanePort& rows,
                         const crypto::PayloadCipher* cipher)
    : parts_(parts),
      rows_(rows),
      cipher_(cipher),
      log_(parts.log),
      interrupt_(parts.executor),
      supervisors_(parts.executor) {}

void TenantSinks::stop() {
  interrupt_.stop();
  for (auto& [tenant, slot] : slots_) {
    if (slot.unit) slot.unit->stop();
  }
}

std::string TenantSinks::error() const {
  const std::lock_guard lock(mutex_);
  return error_;
}

void TenantSinks::set_error(std::string error) {
  const std::lock_guard lock(mutex_);
  error_ = std::move(error);
}

bool TenantSinks::loading(const std::string& tenant) const {
  if (!loaded_) return true;
  const std::lock_guard lock(mutex_);
  const auto slot = slots_.find(tenant);
  return slot != slots_.end() && !slot->second.unit;
}

void TenantSinks::visit(const std::function<void(const SinkSupervisor&)>& visitor) const {
  const std::lock_guard lock(mutex_);
  for (const auto& [tenant, slot] : slots_) {
    if (slot.unit) visitor(*slot.unit);
  }
}

Task<void> TenantSinks::run() {
  while (!interrupt_.stopping()) {
    co_await reconcile();
    co_await interrupt_.pause(loaded_ ? kReconcileIntervalUs : kFirstReadRetryUs);
  }
  co_await supervisors_.join();
}

// If the read fails, the sinks keep their current configuration.
Task<void> TenantSinks::reconcile() {
  auto definitions = co_await read();
  if (interrupt_.stopping()) co_return;
  if (definitions) {
    set_error("");
    apply(std::move(definitions->desired));
    if (!definitions->provisional) loaded_ = true;
    co_return;
  }
  const std::string why = format_error("read tenant sinks", definitions.error());
  set_error(why);
  if (const auto suppressed = limit_.allow("rows", parts_.executor.clock().mono_us(), kWarnEveryUs))
    log_.warn("control_plane_unreadable", {{"error", why}, {"suppressed", *suppressed}});
}

Task<CallOutcome<TenantSinks::Definitions>> TenantSinks::read() {
  Definitions out;
  std::string after;
  while (true) {
    auto page = co_await rows_.page(after);
    if (!page) co_return tl::unexpected(page.error());
    for (const SinkRow& row : page->rows) {
      add_row(row, out.desired);
      out.provisional = out.provisional || row.cluster_status.provisional;
    }
    if (!page->next || *page->next <= after) co_return out;
    after = std::move(*page->next);
  }
}

void TenantSinks::add_row(const SinkRow& row, DesiredSinks& desired) {
  auto sink = parse_sink_row(row.value);
  if (!sink) {
    if (const auto suppressed = limit_.allow("row", parts_.executor.clock().mono_us(), kWarnEveryUs))
      log_.warn("control_plane_row_skipped",
                {{"key", row.key}, {"error", sink.error().what}, {"suppressed", *suppressed}});
    return;
  }
  const bool reserved = sink->tenant == kDefaultTenant || sink->tenant == broker::kProxyTenant;
  if (reserved || !sink->enabled || !may_run(row.cluster_status)) return;
  const std::string tenant = sink->tenant;
  // `updated_at_us` is the wall clock of the node that received the definition, which may be ahead.
  const std::int64_t defined_at_us = std::min(sink->updated_at_us, row.stored_at_us);
  // A tenant has at most one sink. If several clusters define one, the lowest cluster id wins.
  const auto [existing, fresh] = desired.try_emplace(tenant, DesiredSink{.sink = std::move(*sink),
                                                                         .cluster = row.cluster_status.slug,
                                                                         .defined_at_us = defined_at_us});
  if (!fresh) {
    if (const auto suppressed = limit_.allow("second", parts_.executor.clock().mono_us(), kWarnEveryUs))
      log_.warn("duplicate_tenant_sink", {{"key", row.key},
                                          {"tenant", tenant},
                                          {"cluster_id", existing->second.sink.cluster_id},
                                          {"suppressed", *suppressed}});
  }
}

void TenantSinks::apply(DesiredSinks desired) {
  for (auto& [tenant, slot] : slots_) {
    const auto found = desired.find(tenant);
    const bool same = found != desired.end() && found->second.sink.updated_at_us == slot.built_from_us;
    if (found == desired.end()) {
      slot.desired.reset();
    } else {
      slot.desired = std::move(found->second);
      desired.erase(found);
    }
    if (!same && slot.unit) slot.unit->stop();
  }
  for (auto& [tenant, fresh] : desired) {
    {
      const std::lock_guard lock(mutex_);
      slots_[tenant].desired = std::move(fresh);
    }
    supervisors_.start(supervise(tenant));
  }
}

// Runs successive configurations of a tenant's sink until it is removed.
Task<void> TenantSinks::supervise(std::string tenant) {
  Slot& slot = slots_.at(tenant);
  while (slot.desired && !interrupt_.stopping()) {
    slot.built_from_us = slot.desired->sink.updated_at_us;
    auto next = make_unit(*slot.desired);
    {
      const std::lock_guard lock(mutex_);
      std::swap(slot.unit, next);
    }
    next.reset();
    co_await slot.unit->run();
  }
  if (interrupt_.stopping()) co_return;  // it stays in the status as stopped
  std::unique_ptr<SinkSupervisor> last;
  {
    const std::lock_guard lock(mutex_);
    last = std::move(slot.unit);
    slots_.erase(tenant);
  }
  last.reset();
  parts_.shared.metrics.forget(tenant);
}

std::unique_ptr<SinkSupervisor> TenantSinks::make_unit(const DesiredSink& desired) const {
  UnitOwner owner{
      .tenant = desired.sink.tenant,
      .source = "cp",
      .cluster = desired.cluster,
      .registration = {
          .enabled_at_us = desired.defined_at_us, .started_mono_us = std::nullopt, .on_attempted = nullptr}};
  return std::make_unique<SinkSupervisor>(parts_, std::move(owner), settings_of(desired.sink));
}

Result<UnitSettings> TenantSinks::settings_of(const StoredSink& sink) const {
  if (cipher_ == nullptr)
    return Error{
        Errc::invalid,
        "QUEEN_ENCRYPTION_KEY is not set on this node; it is needed to decrypt the sink's secret key"};
  auto secret = cipher_->decrypt({crypto::Purpose::sink_secret, sink.tenant}, sink.encrypted_secret_key);
  if (!secret)
    return Error{Errc::invalid,
                 "the secret key of the sink was not encrypted with the QUEEN_ENCRYPTION_KEY of this node"};
  register_transient_secret(*secret);  // here too, because an invalid document never reaches the S3 client
  auto settings = read_tenant_document(
      {.tenant = sink.tenant, .config = sink.config, .secret_key = std::string(*secret)});
  crypto::wipe(*secret);
  return settings;
}

}  // namespace queen::sink
