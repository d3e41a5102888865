#include "sink_runtime/ownership/lease_renewer.h"

#include <utility>

#include "base/invariant.h"

namespace queen::sink {

LeaseRenewer::LeaseRenewer(BrokerCalls& calls, std::int64_t lease_ttl_us, Logger log)
    : state_(std::make_shared<State>(calls, refresh_interval_us(lease_ttl_us), std::move(log))) {}

void LeaseRenewer::add(Lease& lease, std::function<void()> before_renewal) {
  Held held{.lease = &lease, .before_renewal = std::move(before_renewal)};
  const bool is_new = state_->by_key.try_emplace(lease.names_.key, std::move(held)).second;
  INVARIANT(is_new, "{} is held twice", lease.names_.key);
  if (!state_->is_scheduled) schedule(state_);
}

Task<void> LeaseRenewer::remove(Lease& lease) {
  state_->by_key.erase(lease.names_.key);
  std::ignore = co_await lease.writer_.acquire();
}

void LeaseRenewer::schedule(const std::shared_ptr<State>& state) {
  state->is_scheduled = true;
  state->calls.executor().post_after(state->interval_us, [state] {
    state->is_scheduled = false;
    if (state->by_key.empty()) return;
    schedule(state);
    start(renew_all(state));
  });
}

// Takes only free permits, and so never suspends: no lease is removed in between.
Task<void> LeaseRenewer::renew_all(std::shared_ptr<State> state) {
  constexpr std::size_t kLeasesPerCall = 500;
  std::vector<Lease*> leases;
  std::vector<AsyncSemaphore::Permit> permits;
  const auto send = [&] {
    spawn(state->calls.executor(), renew(state, std::exchange(leases, {}), std::exchange(permits, {})));
  };

  for (const auto& [key, held] : state->by_key) {
    held.before_renewal();
    if (!held.lease->held() || !held.lease->writer_.available()) continue;
    permits.push_back(co_await held.lease->writer_.acquire());
    leases.push_back(held.lease);
    if (leases.size() == kLeasesPerCall) send();
  }
  if (!leases.empty()) send();
}

Task<void> LeaseRenewer::renew(std::shared_ptr<State> state, std::vector<Lease*> leases,
                               std::vector<AsyncSemaphore::Permit> permits) {
  constexpr std::int64_t kWarnEveryUs = 5 * kSecondUs;
  INVARIANT(permits.size() == leases.size(), "a lease is renewed without its permit");
  std::erase_if(leases, [](const Lease* lease) { return !lease->held(); });
  if (leases.empty()) co_return;

  std::vector<machine::KvOp> ops;
  ops.reserve(leases.size());
  for (const Lease* lease : leases) ops.emplace_back(lease->refresh_op()).required = false;
  const std::int64_t sent_at_us = state->calls.executor().clock().mono_us();
  const auto written = co_await state->calls.kv(std::move(ops));

  if (written) {
    for (std::size_t i = 0; i < leases.size(); ++i) leases[i]->refreshed(written->ops.at(i), sent_at_us);
  } else if (!written.error().retriable()) {
    for (Lease* lease : leases) lease->lose(written.error());
  } else if (const auto suppressed = state->limit.allow("refresh", sent_at_us, kWarnEveryUs)) {
    state->log.warn("lease_refresh_failed",
                    {{"error", format_error("lease refresh", written.error())}, {"suppressed", *suppressed}});
  }
}

}  // namespace queen::sink
