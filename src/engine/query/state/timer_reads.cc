#include "query/state/timer_reads.h"

#include "query/store_scan.h"

namespace queen::query {
namespace {

// Limits the keys, ids and error texts in a page of timers.
constexpr std::size_t kTimerPageBytesMax = 8ULL << 20;
// A scan holds the store's lock for only this many rows, because a timer may have a payload of 1 MB.
constexpr std::size_t kTimersPerStep = 64;

}  // namespace

std::optional<TimerView> TimerReads::peek(std::string_view tenant, std::string_view queue,
                                          std::string_view key) const {
  auto row = store::kTimers.get(store_.read(), {tenant, queue, key});
  if (!row) return std::nullopt;
  return TimerView{std::string(key), *std::move(row)};
}

TimerPage TimerReads::page(std::string_view tenant, std::string_view queue, std::string_view after,
                           std::size_t limit, const std::function<bool(std::string_view)>& keep) const {
  TimerPage out;
  std::size_t bytes = 0;
  RowScan scan(store_, store::kTimers, store::kTimers.prefix(tenant, queue), kTimersPerStep);
  if (!after.empty()) scan.start_at(store::kTimers.key(tenant, queue, after));

  scan.run([&](store::TimerKey key, store::TimerRow row) {
    if ((!after.empty() && key.timer == after) || (keep && !keep(key.timer))) return true;
    out.truncated = out.timers.size() >= limit || bytes > kTimerPageBytesMax;
    if (out.truncated) return false;

    TimerView& timer = out.timers.emplace_back(std::move(key.timer), std::move(row));
    timer.row.payload = Bytes();
    bytes += timer.key.size() + timer.row.transaction_id.size() +
             timer.row.last_error.value_or(std::string()).size();
    return true;
  });
  return out;
}

std::uint64_t TimerReads::count(std::string_view tenant, std::string_view queue,
                                std::string_view prefix) const {
  Bytes keys = store::kTimers.prefix(tenant, queue);
  keys.append(prefix);
  std::uint64_t count = 0;
  each_row(store_, store::kTimers, keys, [&] { ++count; });
  return count;
}

}  // namespace queen::query
