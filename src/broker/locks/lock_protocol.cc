// The KV operations behind acquire, renew, release and get.
#include "broker/locks/lock_protocol.h"

#include <algorithm>
#include <charconv>

#include "base/text.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::broker {
namespace {

using machine::KvFound;
using machine::KvKind;
using machine::KvOp;
using machine::KvOpOutcome;

constexpr std::uint32_t kAcquireTries = 4;
constexpr std::uint32_t kRenewTries = 2;
constexpr std::uint32_t kPageRows = 1000;

// Parses the slot number after the `#` of a key. Returns nullopt unless it is in canonical form.
std::optional<std::uint32_t> slot_of(std::string_view key) {
  const std::string_view digits = key.substr(key.find('#') + 1);
  std::uint32_t slot = 0;
  const auto read = std::from_chars(digits.data(), digits.data() + digits.size(), slot);
  if (read.ec != std::errc{} || read.ptr != digits.data() + digits.size() || slot >= kLockSlotsMax)
    return std::nullopt;
  if (digits.size() > 1 && digits[0] == '0') return std::nullopt;
  return slot;
}

// The parsed value of a slot's row. A value in any other format still occupies the slot, with no owner.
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

// Returns the row's value; the first renewal adds the time of acquisition as `since`.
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

}  // namespace

LockStep::LockStep(LockOp op) : op_(std::move(op)) {
  result_.slot = op_.slot;
  // A release and a single-slot acquire need no read: the conditional write decides them.
  const bool writes = op_.kind == LockKind::release || (op_.kind == LockKind::acquire && op_.limit == 1);
  phase_ = writes ? Phase::write : Phase::read;
  if (writes) free_ = {0};
}

std::string LockStep::key(std::uint32_t slot) const {
  return op_.name + '#' + std::to_string(slot);
}

KvOp LockStep::next_op(Random& random) {
  KvOp out;
  out.ns = kLocksNamespace;
  if (phase_ == Phase::write && op_.kind == LockKind::acquire)
    result_.slot = free_.at(random.next() % free_.size());
  out.key = key(result_.slot);
  switch (op_.kind) {
    case LockKind::acquire:
      out.kind = phase_ == Phase::read ? KvKind::get_many : KvKind::put_if_absent;
      out.value = owner_value(op_.owner);
      out.ttl_seconds = op_.ttl_seconds;
      if (phase_ == Phase::read)
        for (std::uint32_t slot = 0; slot < op_.limit; ++slot) out.keys.push_back(key(slot));
      break;
    case LockKind::renew:
      out.kind = phase_ == Phase::read ? KvKind::get : KvKind::put;
      if (phase_ == Phase::read) break;
      out.value = renewed_value(*read_);
      out.expect = read_->version;
      out.ttl_seconds = op_.ttl_seconds;
      break;
    case LockKind::release:
      out.kind = KvKind::del;
      out.expect = op_.token;
      break;
    case LockKind::get:
      out.kind = KvKind::get_prefix;
      out.prefix = op_.name + '#';
      out.after = after_;
      out.limit = kPageRows;
      break;
  }
  return out;
}

void LockStep::on_outcome(const KvOpOutcome& outcome) {
  switch (op_.kind) {
    case LockKind::acquire:
      return phase_ == Phase::read ? on_acquire_read(outcome) : on_acquire_write(outcome);
    case LockKind::renew:
      return phase_ == Phase::read ? on_renew_read(outcome) : on_write(outcome);
    case LockKind::release:
      return on_write(outcome);
    case LockKind::get:
      return on_page(outcome);
  }
}

bool LockStep::has_same_owner(const LockPermit& permit) const {
  return op_.owner && permit.owner == op_.owner;
}

void LockStep::grant(std::uint32_t slot, std::uint64_t token) {
  result_.slot = slot;
  result_.token = token;
  result_.success = true;
  phase_ = Phase::done;
}

void LockStep::fail(std::string_view reason) {
  result_.reason = reason;
  phase_ = Phase::done;
}

void LockStep::set_holder(const std::optional<KvFound>& row) {
  result_.holders.clear();
  if (row) result_.holders.push_back(permit_of(result_.slot, *row));
}

void LockStep::on_acquire_read(const KvOpOutcome& outcome) {
  std::vector<std::optional<LockPermit>> slots(op_.limit);
  for (std::uint32_t slot = 0; slot < op_.limit; ++slot) slots[slot] = LockPermit{slot, {}, 0, 0, 0, {}};
  for (const std::string& missing : outcome.missing) slots.at(*slot_of(missing)).reset();
  for (const KvFound& row : outcome.rows) {
    const std::uint32_t slot = *slot_of(row.key);
    slots.at(slot) = permit_of(slot, row);
  }
  result_.holders.clear();
  free_.clear();
  for (std::uint32_t slot = 0; slot < op_.limit; ++slot) {
    if (!slots[slot]) {
      free_.push_back(slot);
      continue;
    }
    if (!result_.success && has_same_owner(*slots[slot])) {
      result_.already = true;
      grant(slot, slots[slot]->token);
    }
    result_.holders.push_back(*std::move(slots[slot]));
  }
  if (result_.success) return;
  if (free_.empty()) return fail("held");
  phase_ = Phase::write;
}

void LockStep::on_acquire_write(const KvOpOutcome& outcome) {
  if (outcome.applied) return grant(result_.slot, outcome.row->version);
  const LockPermit winner = permit_of(result_.slot, *outcome.row);
  if (has_same_owner(winner)) {
    result_.already = true;
    return grant(winner.slot, winner.token);
  }
  if (op_.limit == 1) {
    set_holder(outcome.row);
    return fail("held");
  }
  if (++tries_ == kAcquireTries) return fail("contended");
  phase_ = Phase::read;
}

void LockStep::on_renew_read(const KvOpOutcome& outcome) {
  read_ = outcome.row;
  set_holder(read_);
  const bool owned = read_ && (read_->version == op_.token || has_same_owner(result_.holders[0]));
  if (!owned) return fail("lost");
  phase_ = Phase::write;
}

// Handles the write of a renew or a release.
void LockStep::on_write(const KvOpOutcome& outcome) {
  if (outcome.applied) return grant(result_.slot, outcome.row ? outcome.row->version : 0);
  if (op_.kind == LockKind::renew && ++tries_ < kRenewTries) {
    phase_ = Phase::read;
    return;
  }
  set_holder(outcome.row);
  fail("lost");
}

void LockStep::on_page(const KvOpOutcome& outcome) {
  for (const KvFound& row : outcome.rows)
    if (const auto slot = slot_of(row.key)) result_.holders.push_back(permit_of(*slot, row));
  after_ = outcome.next_after.value_or("");
  if (outcome.truncated) return;
  std::sort(result_.holders.begin(), result_.holders.end(),
            [](const LockPermit& a, const LockPermit& b) { return a.slot < b.slot; });
  phase_ = Phase::done;
}

}  // namespace queen::broker
