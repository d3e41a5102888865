#include "sim/models/kv_model.h"

#include <algorithm>
#include <limits>

namespace queen::sim {
namespace {

constexpr std::size_t kSearchStepsMax = 100'000;  // a history that needs a longer search is accepted

std::optional<KvKind> kind_of(machine::KvKind kind) {
  switch (kind) {
    case machine::KvKind::put:
      return KvKind::put;
    case machine::KvKind::put_if_absent:
      return KvKind::put_if_absent;
    case machine::KvKind::del:
      return KvKind::del;
    case machine::KvKind::incr:
      return KvKind::incr;
    default:
      return std::nullopt;
  }
}

KvRow row_of(const std::optional<machine::KvFound>& row) {
  return row ? KvRow{row->value, row->version} : KvRow{};
}

// Leaves the times and the response unset.
KvCall call_of(const machine::KvOp& op, KvKind kind) {
  KvCall call;
  call.kind = kind;
  call.value = op.value;
  if (kind == KvKind::incr) call.delta = std::stoll(op.delta);
  call.expect = op.expect;
  return call;
}

}  // namespace

void KvModel::completed(const std::vector<machine::KvOp>& ops, const machine::KvOutcome& outcome,
                        std::int64_t called_us, std::int64_t returned_us) {
  if (outcome.failed_index) {  // no effect, but the response shows one row
    return read(ops.at(*outcome.failed_index).key,
                outcome.failed_row && outcome.failed_row->version != 0 ? outcome.failed_row : std::nullopt,
                called_us, returned_us);
  }
  if (outcome.ops.size() != ops.size())
    return trace_.violate("each operation has a result", "{} of {}", outcome.ops.size(), ops.size());
  for (std::size_t i = 0; i < ops.size(); ++i) completed_op(ops[i], outcome.ops[i], called_us, returned_us);
  check_own_writes(ops, outcome);
}

void KvModel::completed_op(const machine::KvOp& op, const machine::KvOpOutcome& outcome,
                           std::int64_t called_us, std::int64_t returned_us) {
  if (op.kind == machine::KvKind::get_many) {
    for (const auto& row : outcome.rows) read(row.key, row, called_us, returned_us);
    for (const auto& key : outcome.missing) read(key, std::nullopt, called_us, returned_us);
    if (outcome.rows.size() + outcome.missing.size() != op.keys.size())
      trace_.violate("each key has a result", "{} and {} of {}", outcome.rows.size(), outcome.missing.size(),
                     op.keys.size());
    return;
  }
  const auto kind = kind_of(op.kind);
  if (!kind) {  // a get or a check
    const std::uint64_t version = outcome.row ? outcome.row->version : 0;
    if (op.kind == machine::KvKind::check && outcome.applied != (version == op.expect))
      trace_.violate("check compares versions", "{} at {}", op.key, version);
    return read(op.key, outcome.row, called_us, returned_us);
  }
  Operation operation{call_of(op, *kind), std::nullopt, false};
  operation.call.called = called_us;
  operation.call.returned = returned_us;
  operation.call.response.applied = outcome.applied;
  operation.call.response.row = row_of(outcome.row);
  if (outcome.applied && *kind == KvKind::del && !outcome.row) operation.call.response.row.reset();
  if (outcome.applied && *kind != KvKind::del) {
    wrote(op.key, *outcome.row, called_us, returned_us);
    if (op.ttl_seconds) operation.expires_at = outcome.row->updated_at + *op.ttl_seconds * kSecondUs;
    if (*kind != KvKind::incr && outcome.row->expires_at != operation.expires_at)
      trace_.violate("a put sets its own TTL", "{} version {}", op.key, outcome.row->version);
  }
  keys_[op.key].operations.push_back(std::move(operation));
}

// Versions must be unique and increase over time.
void KvModel::wrote(const std::string& key, const machine::KvFound& row, std::int64_t called_us,
                    std::int64_t returned_us) {
  if (!issued_versions_.insert(row.version).second)
    trace_.violate("versions are unique", "{} at {}", row.version, key);
  for (const auto& [by, version] : versions_[key])
    if (by < called_us && version >= row.version)
      trace_.violate("versions grow", "{}: {} by {}, {} called at {}", key, version, by, row.version,
                     called_us);
  versions_[key].emplace_back(returned_us, row.version);
}

void KvModel::read(const std::string& key, const std::optional<machine::KvFound>& row, std::int64_t called_us,
                   std::int64_t returned_us) {
  Operation operation;
  operation.call.kind = KvKind::get;
  operation.call.called = called_us;
  operation.call.returned = returned_us;
  operation.call.response.row = row_of(row);
  keys_[key].operations.push_back(std::move(operation));
  keys_[key].last = row;
}

// A get_many runs after the writes of its call and must see them.
void KvModel::check_own_writes(const std::vector<machine::KvOp>& ops, const machine::KvOutcome& outcome) {
  for (std::size_t many = 0; many < ops.size(); ++many) {
    if (ops[many].kind != machine::KvKind::get_many) continue;
    for (std::size_t i = 0; i < ops.size(); ++i) {
      if (i == many || !outcome.ops[i].applied || !kind_of(ops[i].kind)) continue;
      if (std::ranges::count(ops[many].keys, ops[i].key) == 0) continue;
      const auto& rows = outcome.ops[many].rows;
      const auto seen = std::ranges::find(rows, ops[i].key, &machine::KvFound::key);
      const bool deleted = ops[i].kind == machine::KvKind::del;
      if (deleted != (seen == rows.end()) || (!deleted && seen->version != outcome.ops[i].row->version))
        trace_.violate("a call sees its own writes", "{}", ops[i].key);
    }
  }
}

void KvModel::unknown(const std::vector<machine::KvOp>& ops, std::int64_t called_us,
                      std::int64_t timestamp_us) {
  for (const auto& op : ops) {
    const auto kind = kind_of(op.kind);
    if (!kind) continue;
    Operation operation{call_of(op, *kind), std::nullopt, true};
    operation.call.called = called_us;
    if (op.ttl_seconds) operation.expires_at = timestamp_us + *op.ttl_seconds * kSecondUs;
    keys_[op.key].operations.push_back(std::move(operation));
  }
}

std::vector<KvCall> KvModel::history_of(const Key& key) const {
  std::vector<KvCall> history;
  for (const Operation& operation : key.operations) {
    history.push_back(operation.call);
    if (!operation.expires_at) continue;
    constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::max();
    history.back().lifetime =
        KvLifetime{time_.not_before(*operation.expires_at),
                   operation.expires_from ? kNever : time_.surely_by(*operation.expires_at),
                   time_.set_back_by(*operation.expires_at)};
  }
  return history;
}

void KvModel::check(const std::map<std::string, machine::KvFound>& rows, std::int64_t timestamp_us) {
  for (const auto& [name, key] : keys_) {
    const auto explanation = check_linearizable(history_of(key), kSearchStepsMax);
    if (explanation.linearizable == Linearizability::no)
      trace_.violate("keys are linearizable", "{}:\n{}", name, explanation.text);
    check_row(name, key, rows, timestamp_us);
  }
  for (const auto& [name, row] : rows)
    if (!keys_.contains(name)) trace_.violate("no phantom data", "key {}", name);
}

// The final row must match the last read, unless it has expired.
void KvModel::check_row(const std::string& name, const Key& key,
                        const std::map<std::string, machine::KvFound>& rows, std::int64_t timestamp_us) {
  const auto at = rows.find(name);
  if (at == rows.end()) {
    if (key.last && (!key.last->expires_at || *key.last->expires_at > timestamp_us))
      trace_.violate("acknowledged writes are durable", "{}: version {} is gone", name, key.last->version);
    return;
  }
  const auto& row = at->second;
  const bool swept = row.expires_at.has_value();  // expired, and not removed yet
  if (!key.last && !swept)
    trace_.violate("deleted data stays deleted", "{}: version {} is back", name, row.version);
  if (key.last && (key.last->version != row.version || key.last->value != row.value))
    trace_.violate("rows stay as they were read", "{}: {} at version {}, read as {} at {}", name, row.value,
                   row.version, key.last->value, key.last->version);
}

}  // namespace queen::sim
