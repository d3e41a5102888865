// The KV operations behind acquire, renew, release and get.
#include "broker/locks/lock_protocol.h"

#include <algorithm>

#include "base/strings.h"
#include "base/text.h"
#include "json/reader.h"
#include "json/writer.h"
#include "machine/model/system_namespaces.h"

namespace queen::broker {
namespace {

using machine::KvFound;
using machine::KvKind;
using machine::KvOp;
using machine::KvOpOutcome;

constexpr std::uint32_t kAcquireTries = 4;
constexpr std::uint32_t kRenewTries = 2;
constexpr std::uint32_t kPageRows = 1000;

// Parses the slot number after the `#` in the KV key of a lock. Returns nullopt unless it is in range and has
// no leading zero.
std::optional<std::uint32_t> slot_of(std::string_view key) {
  const std::string_view digits = key.substr(key.find('#') + 1);
  const auto slot = to_number<std::uint32_t>(digits);
  if (!slot || *slot >= kLockSlotsMax) return std::nullopt;
  if (digits.size() > 1 && digits[0] == '0') return std::nullopt;
  return slot;
}

// The parsed value of the KV row for one slot (one holder) of a lock. A value in any other format still
// occupies the slot, with no owner.
struct SlotValue {
  std::optional<std::string> owner;
  std::optional<std::int64_t> since;
  bool is_object = false;
};
SlotValue value_of(const KvFound& row) {
  SlotValue out;
  JsonValue value;
  if (!JsonScanner(row.value).value(value)) return out;
  const auto fields = JsonFields::of(value);
  out.is_object = fields.has_value();
  if (!fields) return out;
  if (const JsonValue* owner = fields->find("owner")) out.owner = string_of(*owner);
  const JsonValue* since = fields->find("since");
  const auto text = since != nullptr ? string_of(*since) : std::nullopt;
  if (text) out.since = parse_iso_micros(*text);
  return out;
}

LockPermit permit_of(std::uint32_t slot, const KvFound& row) {
  SlotValue parsed = value_of(row);
  return {slot,           std::move(parsed.owner), row.version, parsed.since.value_or(row.updated_at),
          row.updated_at, row.expires_at};
}

// Returns the KV value that the renewal of a lock writes: the row's current value, to which the first renewal
// adds the time of acquisition as `since`.
std::string renewed_value(const KvFound& row) {
  const SlotValue parsed = value_of(row);
  if (parsed.since || !parsed.is_object) return row.value;
  std::string out = row.value;
  const std::size_t end = out.rfind('}');
  const bool empty = out[out.find_last_not_of(" \t\r\n", end - 1)] == '{';
  out.insert(end,
             std::string(empty ? "" : ",") + R"("since":)" + json_string(iso_trimmed_offset(row.updated_at)));
  return out;
}

std::string owner_value(const std::optional<std::string>& owner) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("owner").text_or_null(owner).close('}');
  return text;
}

KvOp slot_op(KvKind kind, const LockOp& lock, std::uint32_t slot) {
  KvOp op;
  op.kind = kind;
  op.ns = machine::kLocksNamespace;
  op.key = lock_key(lock.name, slot);
  return op;
}

Task<KvOpOutcome> run_in_batch(LockBatch::Request& request, KvOp op) {
  const bool writes = op.kind == KvKind::put || op.kind == KvKind::put_if_absent || op.kind == KvKind::del;
  co_return co_await completion<KvOpOutcome>(
      [&](auto done) { request = {std::move(op), writes, std::move(done)}; });
}

bool has_same_owner(const LockOp& lock, const LockPermit& permit) {
  return lock.owner && permit.owner == lock.owner;
}

LockResult granted(std::uint32_t slot, const KvOpOutcome& write) {
  return {.success = true, .slot = slot, .token = write.row ? write.row->version : 0};
}

LockResult already_held(const LockPermit& permit) {
  return {.success = true, .already = true, .slot = permit.slot, .token = permit.token};
}

LockResult refused(std::string reason, std::uint32_t slot, const std::optional<KvFound>& holder) {
  LockResult result{.slot = slot, .reason = std::move(reason)};
  if (holder) result.holders.push_back(permit_of(slot, *holder));
  return result;
}

Task<LockResult> acquire_slot(LockBatch::Request& kv, const LockOp& lock, std::uint32_t slot) {
  KvOp put = slot_op(KvKind::put_if_absent, lock, slot);
  put.value = owner_value(lock.owner);
  put.ttl_seconds = lock.ttl_seconds;
  const KvOpOutcome written = co_await run_in_batch(kv, std::move(put));
  if (written.applied) co_return granted(slot, written);
  const LockPermit winner = permit_of(slot, *written.row);
  co_return has_same_owner(lock, winner) ? already_held(winner) : refused("held", slot, written.row);
}

Task<LockResult> acquire_any_slot(LockBatch::Request& kv, const LockOp& lock, Random& random) {
  KvOp get_slots = slot_op(KvKind::get_many, lock, 0);
  for (std::uint32_t slot = 0; slot < lock.limit; ++slot) get_slots.keys.push_back(lock_key(lock.name, slot));

  for (std::uint32_t tries = 1;; ++tries) {
    const KvOpOutcome read = co_await run_in_batch(kv, get_slots);
    // The holder of each slot of the semaphore, or nullopt if the slot is free. A slot that a truncated KV
    // read leaves out counts as held.
    std::vector<std::optional<LockPermit>> slots;
    for (std::uint32_t slot = 0; slot < lock.limit; ++slot) slots.emplace_back(std::in_place)->slot = slot;
    for (const std::string& missing : read.missing) slots.at(*slot_of(missing)).reset();
    for (const KvFound& row : read.rows) slots.at(*slot_of(row.key)) = permit_of(*slot_of(row.key), row);

    LockResult refusal{.reason = read.missing.empty() ? "held" : "contended"};
    for (const auto& permit : slots) {
      if (permit && has_same_owner(lock, *permit)) co_return already_held(*permit);
      if (permit) refusal.holders.push_back(*permit);
    }
    if (read.missing.empty()) co_return refusal;

    const std::uint32_t free_slot = *slot_of(read.missing[random.next() % read.missing.size()]);
    LockResult result = co_await acquire_slot(kv, lock, free_slot);
    if (result.success) co_return result;
    if (tries == kAcquireTries) co_return refusal;
  }
}

Task<LockResult> renew_lock(LockBatch::Request& kv, const LockOp& lock) {
  for (std::uint32_t tries = 1;; ++tries) {
    const KvOpOutcome read = co_await run_in_batch(kv, slot_op(KvKind::get, lock, lock.slot));
    const bool owned = read.row && (read.row->version == lock.token ||
                                    has_same_owner(lock, permit_of(lock.slot, *read.row)));
    if (!owned) co_return refused("lost", lock.slot, read.row);

    KvOp put = slot_op(KvKind::put, lock, lock.slot);
    put.value = renewed_value(*read.row);
    put.expect = read.row->version;
    put.ttl_seconds = lock.ttl_seconds;
    const KvOpOutcome written = co_await run_in_batch(kv, std::move(put));
    if (written.applied) co_return granted(lock.slot, written);
    if (tries == kRenewTries) co_return refused("lost", lock.slot, written.row);
  }
}

Task<LockResult> release_lock(LockBatch::Request& kv, const LockOp& lock) {
  KvOp remove = slot_op(KvKind::del, lock, lock.slot);
  remove.expect = lock.token;
  const KvOpOutcome written = co_await run_in_batch(kv, std::move(remove));
  co_return written.applied ? granted(lock.slot, written) : refused("lost", lock.slot, written.row);
}

Task<LockResult> list_holders(LockBatch::Request& kv, const LockOp& lock) {
  LockResult result;
  KvOp get_page = slot_op(KvKind::get_prefix, lock, 0);
  get_page.prefix = lock.name + '#';
  get_page.limit = kPageRows;
  for (bool more = true; more;) {
    const KvOpOutcome page = co_await run_in_batch(kv, get_page);
    for (const KvFound& row : page.rows)
      if (const auto slot = slot_of(row.key)) result.holders.push_back(permit_of(*slot, row));
    get_page.after = page.next_after.value_or("");
    more = page.truncated;
  }
  std::ranges::sort(result.holders, {}, &LockPermit::slot);
  co_return result;
}

Task<LockResult> run_lock_op(LockBatch::Request& kv, const LockOp& lock, Random& random) {
  if (lock.kind == LockKind::get) return list_holders(kv, lock);
  if (lock.kind == LockKind::renew) return renew_lock(kv, lock);
  if (lock.kind == LockKind::release) return release_lock(kv, lock);
  // A lock with one slot is acquired without a read, by a conditional write. A semaphore first reads its
  // slots to find a free one.
  return lock.limit == 1 ? acquire_slot(kv, lock, 0) : acquire_any_slot(kv, lock, random);
}

}  // namespace

std::string lock_key(std::string_view name, std::uint32_t slot) {
  return std::string(name) + '#' + std::to_string(slot);
}

LockBatch::LockBatch(std::vector<LockOp> ops, Random& random)
    : ops_(std::move(ops)), results_(ops_.size()), requests_(ops_.size()) {
  for (std::size_t i = 0; i < ops_.size(); ++i)
    start(run_lock_op(requests_[i], ops_[i], random),
          [this, i](LockResult result) { results_[i] = std::move(result); });
}

// Builds the next KV command for the batch's lock operations, or returns nullopt if none needs one. While any
// of them needs a read, the command has only reads. The writes wait, so that they can share one command with
// the writes that follow from those reads.
std::optional<machine::KvCommand> LockBatch::next_command() {
  const bool writes =
      std::ranges::none_of(requests_, [](const Request& one) { return one.done && !one.writes; });
  machine::KvCommand command;
  sent_.clear();
  for (std::size_t i = 0; i < requests_.size(); ++i) {
    if (!requests_[i].done || requests_[i].writes != writes) continue;
    sent_.push_back(i);
    command.ops.push_back(std::move(requests_[i].op));
  }
  if (sent_.empty()) return std::nullopt;

  // Renewals and releases add no row, so they are marked as the broker's own writes, which are exempt from
  // the disk and memory limits. A command that acquires a lock is not exempt, because clients can create any
  // number of locks.
  command.by_broker = writes && std::ranges::count(command.ops, KvKind::put_if_absent, &KvOp::kind) == 0;
  return command;
}

void LockBatch::on_outcome(const machine::KvOutcome& outcome) {
  for (std::size_t i = 0; i < sent_.size(); ++i) requests_[sent_[i]].done(outcome.ops[i]);
}

bool LockBatch::added_row() const {
  for (std::size_t i = 0; i < ops_.size(); ++i)
    if (ops_[i].kind == LockKind::acquire && results_[i].success && !results_[i].already) return true;
  return false;
}

}  // namespace queen::broker
