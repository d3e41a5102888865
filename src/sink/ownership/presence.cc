#include "sink/ownership/presence.h"

#include <algorithm>
#include <utility>

#include "sink/format/documents.h"
#include "sink/format/layout.h"
#include "sink/ownership/lease.h"

namespace queen::sink {
namespace {

constexpr std::uint32_t kPresencePageRows = 1000;
constexpr std::int64_t kPresenceWarnEveryUs = 30 * kSecondUs;

machine::KvOp page_op(const std::string& sink, std::string after) {
  machine::KvOp op;
  op.kind = machine::KvKind::get_prefix;
  op.ns = kKvNamespace;
  op.prefix = presence_prefix(sink);
  op.after = std::move(after);
  op.limit = kPresencePageRows;
  op.keys_only = true;
  return op;
}

bool page_contains(const machine::KvOpOutcome& page, const std::string& key) {
  return std::any_of(page.rows.begin(), page.rows.end(), [&](const auto& row) { return row.key == key; });
}

// Returns the cursor for the next page, or nullopt if there is none or it does not advance.
std::optional<std::string> next_page(const machine::KvOpOutcome& page, const std::string& after) {
  if (!page.truncated || !page.next_after || *page.next_after <= after) return std::nullopt;
  return page.next_after;
}

}  // namespace

Presence::Presence(BrokerCalls& calls, Names names, std::int64_t lease_ttl_us, Random& random, Logger log)
    : calls_(calls),
      names_(std::move(names)),
      lease_ttl_us_(lease_ttl_us),
      random_(random),
      log_(std::move(log)) {}

Task<CallOutcome<std::size_t>> Presence::heartbeat() {
  const std::string key = presence_key(names_.sink, names_.instance);
  const LeaseRow row{.instance = names_.instance, .incarnation = names_.incarnation, .since_ms = since_ms_};
  std::vector<machine::KvOp> ops{kv_put(key, encode(row), ttl_seconds_of(lease_ttl_us_)),
                                 page_op(names_.sink, "")};
  wrote_ = true;  // even a failed call may have written the row
  auto done = co_await calls_.kv(std::move(ops));
  if (!done) co_return tl::unexpected(done.error());
  if (done->ops.size() != 2)
    co_return tl::unexpected(make_call_error(CallClass::body, 0, "the heartbeat returned no scan result"));
  const machine::KvOpOutcome& page = done->ops[1];
  const bool own_seen = page_contains(page, key);
  std::optional<std::string> next = next_page(page, "");
  const std::size_t counted = page.rows.size();
  if (!next) co_return std::max<std::size_t>(1, counted + (own_seen ? 0 : 1));
  co_return co_await count_remaining_pages(std::move(*next), counted, own_seen);
}

Task<CallOutcome<std::size_t>> Presence::count_remaining_pages(std::string after, std::size_t counted,
                                                               bool own_seen) {
  const std::string key = presence_key(names_.sink, names_.instance);
  while (true) {
    std::vector<machine::KvOp> ops{page_op(names_.sink, after)};
    auto done = co_await calls_.kv(std::move(ops));
    if (!done) co_return tl::unexpected(done.error());
    if (done->ops.empty())
      co_return tl::unexpected(make_call_error(CallClass::body, 0, "the KV scan returned no result"));
    const machine::KvOpOutcome& page = done->ops[0];
    counted += page.rows.size();
    own_seen = own_seen || page_contains(page, key);
    std::optional<std::string> next = next_page(page, after);
    if (!next) co_return counted + (own_seen ? 0 : 1);
    after = std::move(*next);
  }
}

Task<void> Presence::run(Interrupt& interrupt) {
  since_ms_ = calls_.executor().clock().wall_us() / 1000;
  const std::int64_t cadence = refresh_interval_us(lease_ttl_us_);
  Backoff backoff;
  while (!interrupt.stopping()) {
    if (withdrawn_) {
      co_await leave();
      co_await interrupt.pause(cadence);
      continue;
    }
    auto counted = co_await heartbeat();
    if (counted) {
      nodes_ = *counted;
      if (on_counted_) on_counted_(nodes_);
      backoff = Backoff();
      co_await interrupt.pause(cadence);
      continue;
    }
    const std::int64_t now = calls_.executor().clock().mono_us();
    if (const auto suppressed = limit_.allow("presence", now, kPresenceWarnEveryUs))
      log_.warn("presence_write_failed",
                {{"error", format_error("presence", counted.error())}, {"suppressed", *suppressed}});
    const std::int64_t wait = backoff.next_us(random_, counted.error().retry_after_us);
    co_await interrupt.pause(std::min(wait, cadence));
  }
}

Task<void> Presence::leave() {
  if (!std::exchange(wrote_, false)) co_return;
  co_await delete_own_row(calls_, presence_key(names_.sink, names_.instance), names_.incarnation, log_);
}

}  // namespace queen::sink
