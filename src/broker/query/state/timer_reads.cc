#include "broker/query/state/timer_reads.h"

#include "broker/query/store_scan.h"

namespace queen::broker {
namespace {

using store::Keyspace;

constexpr std::size_t kTimerPageBytesMax = 8ULL << 20;  // of names, ids and errors
// Steps are small because a row may hold a payload of 1 MB.
constexpr std::size_t kTimersPerStep = 64;

std::string key_of(BytesView key) {
  return intact(store::kTimers.parse(key)).timer;
}

}  // namespace

std::optional<TimerView> TimerReads::peek(std::string_view tenant, std::string_view queue,
                                          std::string_view key) const {
  const auto store_lock = store_.read_lock();
  const auto row = store_.get(Keyspace::timers, store::kTimers.key(tenant, queue, key));
  if (!row) return std::nullopt;
  return TimerView{std::string(key), decode_row<store::TimerRow>(*row)};
}

TimerPage TimerReads::page(std::string_view tenant, std::string_view queue, std::string_view after,
                           std::size_t limit) const {
  TimerPage out;
  std::size_t bytes = 0;
  RowScan scan(store_, Keyspace::timers, store::kTimers.prefix(tenant, queue), kTimersPerStep);
  const Bytes passed = store::kTimers.key(tenant, queue, after);
  if (!after.empty()) scan.start_at(passed);
  const auto take = [&](BytesView key, BytesView value) {
    if (!after.empty() && key == passed) return true;
    out.truncated = out.timers.size() >= limit || bytes > kTimerPageBytesMax;
    if (out.truncated) return false;
    TimerView& timer = out.timers.emplace_back(key_of(key), decode_row<store::TimerRow>(value));
    timer.row.payload = Bytes();
    bytes += timer.key.size() + timer.row.transaction_id.size() +
             timer.row.last_error.value_or(std::string()).size();
    return true;
  };
  while (scan.step(take)) {
  }
  return out;
}

std::uint64_t TimerReads::count(std::string_view tenant, std::string_view queue,
                                std::string_view prefix) const {
  Bytes keys = store::kTimers.prefix(tenant, queue);
  keys.append(prefix);
  std::uint64_t count = 0;
  each_row(store_, Keyspace::timers, keys, [&](BytesView, BytesView) {
    ++count;
    return true;
  });
  return count;
}

}  // namespace queen::broker
