#include "broker/leader/sweeps.h"

#include <algorithm>

#include "base/invariant.h"
#include "machine/apply/apply.h"
#include "store/schema/keys.h"

namespace queen::broker {
namespace {

constexpr std::int64_t kSweepIntervalUs = 1'000'000;
constexpr std::int64_t kSweepPauseUs = 5'000;  // leaves most of the pipeline to clients

template <class Outcome>
bool reports_more(const machine::Outcome& outcome) {
  const auto* body = std::get_if<Outcome>(&outcome.body);
  return body != nullptr && body->more;
}

bool has_expired_kv_row(const store::Store& store) {
  bool found = false;
  const auto store_lock = store.read_lock();
  const std::int64_t now = machine::safe_time_us(store);
  store.scan(store::Keyspace::kv_expiry, {}, {}, [&](BytesView key, BytesView) {
    const auto first = store::parse_kv_expiry_key(key);
    INVARIANT(first.has_value(), "malformed kv_expiry key");
    found = first->expires_at <= now;
    return false;
  });
  return found;
}

}  // namespace

template <class Body, class HasMore>
void Sweeps::schedule(Body body, HasMore has_more, std::int64_t interval_us, std::int64_t delay_us) {
  executor_.post_after(delay_us, [=, this] {
    submit_(internal_command(body, executor_.clock(), random_),
            [=, this](const RequestResult<machine::Outcome>& outcome) {
              const bool more = outcome && has_more(*outcome);
              schedule(body, has_more, interval_us,
                       more ? std::min(kSweepPauseUs, interval_us) : interval_us);
            });
  });
}

void Sweeps::start() {
  const auto more_kv = [this](const machine::Outcome&) { return has_expired_kv_row(store_); };
  schedule(machine::KvSweepCommand{settings_.kv_sweep_limit}, more_kv, settings_.kv_sweep_us,
           settings_.kv_sweep_us);
  schedule(machine::GarbageCommand{}, reports_more<machine::GarbageOutcome>, kSweepIntervalUs,
           kSweepIntervalUs);
  schedule(machine::TraceExpireCommand{settings_.traces.retention_us, settings_.traces.trim_limit},
           reports_more<machine::TraceExpireOutcome>, kSweepIntervalUs, kSweepIntervalUs);
}

}  // namespace queen::broker
