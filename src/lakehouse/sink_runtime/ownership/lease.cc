#include "sink_runtime/ownership/lease.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/backoff.h"
#include "base/invariant.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kReleaseFirstWaitUs = 100'000;
constexpr std::int64_t kReleaseLongestWaitUs = 1'000'000;
constexpr std::int64_t kReleaseGiveUpUs = 10'000'000;

enum class DeleteResult : std::uint8_t { done, repeat };

Task<DeleteResult> try_delete_own_row(BrokerCalls& calls, const std::string& key,
                                      const std::string& incarnation) {
  auto found = co_await calls.kv_one(kv_get(key));
  if (!found) co_return found.error().retriable() ? DeleteResult::repeat : DeleteResult::done;
  if (!found->row) co_return DeleteResult::done;
  const auto row = parse_lease_row(found->row->value);
  if (!row || row->incarnation != incarnation) co_return DeleteResult::done;

  auto removed = co_await calls.kv_one(kv_delete(key, found->row->version));
  const bool repeat = !removed && removed.error().retriable();
  co_return repeat ? DeleteResult::repeat : DeleteResult::done;
}

// Returns the version that a KV put gave its row, or 0 if the row was not written.
std::uint64_t written_version(const machine::KvOpOutcome& put) {
  return put.applied && put.row ? put.row->version : 0;
}

CallError lost_error(std::string text) {
  return CallError{CallFailure::precondition, std::move(text)};
}

CallError changed_error(std::string_view key, std::string_view reason) {
  return lost_error(fmt::format("the row {} has changed since this node last saw it ({})", key, reason));
}

}  // namespace

std::int64_t ttl_seconds_of(std::int64_t lease_ttl_us) {
  return std::max<std::int64_t>(1, lease_ttl_us / 1'000'000);
}

std::int64_t refresh_interval_us(std::int64_t lease_ttl_us) {
  return std::max<std::int64_t>(100'000, ttl_seconds_of(lease_ttl_us) * 1000 / 3 * 1000);
}

std::string make_incarnation(Random& random) {
  return fmt::format("{:016x}", random.next());
}

Task<void> delete_own_row(BrokerCalls& calls, std::string key, std::string incarnation, Logger log) {
  const std::int64_t give_up = calls.executor().clock().mono_us() + kReleaseGiveUpUs;
  for (Backoff backoff(kReleaseFirstWaitUs, kReleaseLongestWaitUs);;) {
    const DeleteResult end = co_await try_delete_own_row(calls, key, incarnation);
    if (end == DeleteResult::done) co_return;

    const std::int64_t wait = backoff.next();
    if (calls.executor().clock().mono_us() + wait > give_up) break;
    co_await sleep_for(calls.executor(), wait);
  }
  log.warn("row_release_failed", {{"key", key}});
}

Lease::Lease(BrokerCalls& calls, Names names, std::int64_t lease_ttl_us, Logger log)
    : calls_(calls),
      names_(std::move(names)),
      lease_ttl_us_(lease_ttl_us),
      log_(std::move(log)),
      writer_(calls.executor(), 1) {}

std::string Lease::row() const {
  return encode(
      LeaseRow{.instance = names_.instance, .incarnation = names_.incarnation, .since_ms = since_ms_});
}

machine::KvOp Lease::refresh_op() const {
  INVARIANT(held(), "a write expects a version of {}, which is not held", names_.key);
  return kv_put_required(names_.key, row(), ttl_seconds_of(lease_ttl_us_), version_);
}

void Lease::mark_lost() {
  if (lost_) return;
  lost_ = true;
  if (on_lost_) on_lost_();
}

Task<CallOutcome<LeasePollResult>> Lease::poll() {
  auto found = co_await calls_.kv_one(kv_get(names_.key));
  if (!found) co_return std::unexpected(found.error());
  LeasePollResult out;
  if (!found->row) co_return out;
  const auto row = parse_lease_row(found->row->value);
  // A corrupt lease row that never expires would block the queue for good, so the lease counts as free.
  if (!row && !found->row->expires_at) co_return out;
  out.holder = row ? row->instance : "unknown";
  out.row =
      row && names_.has_instance(row->instance) ? LeasePollResult::Row::mine : LeasePollResult::Row::other;
  co_return out;
}

Task<CallOutcome<ClaimResult>> Lease::claim() {
  const AsyncSemaphore::Permit permit = co_await writer_.acquire();
  written_at_us_ = calls_.executor().clock().mono_us();
  since_ms_ = calls_.executor().clock().wall_us() / 1000;
  machine::KvOp op = kv_put(names_.key, row(), ttl_seconds_of(lease_ttl_us_));
  op.kind = machine::KvKind::put_if_absent;
  auto put = co_await calls_.kv_one(std::move(op));
  if (!put) co_return std::unexpected(put.error());

  const machine::KvOpOutcome& result = *put;
  if (written_version(result) != 0) {
    version_ = result.row->version;
    co_return ClaimResult{.taken = true, .holder = {}};
  }
  if (!result.row)
    co_return std::unexpected(
        CallError{CallFailure::bad_response, "the failed lease claim returned no holder"});

  const auto winner = parse_lease_row(result.row->value);
  if (!winner && result.row->expires_at) co_return ClaimResult{.taken = false, .holder = "unknown"};
  if (winner && !names_.has_instance(winner->instance))
    co_return ClaimResult{.taken = false, .holder = winner->instance};

  // Take the lease by overwriting its KV row, which is either left from this node's own earlier claim, or is
  // corrupt and would never expire. The row gets a new version, so any write still made under the earlier
  // claim fails.
  co_return co_await take_over(result.row->version);
}

Task<CallOutcome<ClaimResult>> Lease::take_over(std::uint64_t version) {
  std::vector<machine::KvOp> ops{kv_put_required(names_.key, row(), ttl_seconds_of(lease_ttl_us_), version)};
  auto put = co_await calls_.kv(std::move(ops));
  if (!put) co_return std::unexpected(put.error());
  if (!put->failed_index && !put->ops.empty() && put->ops[0].applied && put->ops[0].row) {
    version_ = put->ops[0].row->version;
    co_return ClaimResult{.taken = version_ != 0, .holder = names_.instance};
  }

  std::string holder = names_.instance;
  if (put->failed_row) {
    const auto row = parse_lease_row(put->failed_row->value);
    holder = row ? row->instance : "unknown";
  }
  co_return ClaimResult{.taken = false, .holder = std::move(holder)};
}

Task<CallOutcome<machine::Nothing>> Lease::refresh() {
  std::vector<machine::KvOp> none;
  auto done = co_await write_fenced(std::move(none));
  if (done) co_return machine::Nothing{};
  if (!done.error().retriable()) mark_lost();
  co_return std::unexpected(done.error());
}

Task<CallOutcome<std::vector<machine::KvOpOutcome>>> Lease::write_fenced(std::vector<machine::KvOp> ops) {
  const AsyncSemaphore::Permit permit = co_await writer_.acquire();
  if (!held()) co_return std::unexpected(lost_error("the lease is not held"));

  ops.insert(ops.begin(), refresh_op());
  const std::vector<machine::KvOp> sent = ops;
  const std::int64_t sent_at_us = calls_.executor().clock().mono_us();
  auto written = co_await calls_.kv(std::move(ops));
  if (!written) co_return std::unexpected(written.error());

  if (written->failed_index) {
    const std::uint32_t index = *written->failed_index;
    if (sent.size() > 1) ++batches_rolled_back_;
    if (index == 0) mark_lost();
    const std::string key = index < sent.size() ? sent[index].key : "";
    co_return std::unexpected(changed_error(key, written->failed_reason));
  }

  const std::uint64_t version = written->ops.empty() ? 0 : written_version(written->ops[0]);
  if (version == 0) {
    mark_lost();
    co_return std::unexpected(lost_error("the lease row was not written"));
  }
  version_ = version;
  written_at_us_ = sent_at_us;
  written->ops.erase(written->ops.begin());
  co_return std::move(written->ops);
}

void Lease::refreshed(const machine::KvOpOutcome& put, std::int64_t sent_at_us) {
  if (written_version(put) == 0) return lose(changed_error(names_.key, put.reason));
  version_ = written_version(put);
  written_at_us_ = sent_at_us;
}

void Lease::lose(const CallError& error) {
  log_.error("lease_lost", {{"error", format_error("lease refresh", error)}});
  mark_lost();
}

Task<void> Lease::release() {
  if (version_ == 0) co_return;
  const AsyncSemaphore::Permit permit = co_await writer_.acquire();
  co_await delete_own_row(calls_, names_.key, names_.incarnation, log_);
  version_ = 0;
}

}  // namespace queen::sink
