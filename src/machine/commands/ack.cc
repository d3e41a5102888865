// Plans an ack: validates leases, emits cursor updates and dead letters, and sets each item's outcome.
#include "machine/commands/ack.h"

#include <algorithm>
#include <map>
#include <set>

#include "machine/model/lease_expiry.h"
#include "machine/model/lease_group.h"
#include "machine/plan/consume/ack.h"
#include "machine/plan/cycle.h"

namespace queen::machine {
namespace detail {
namespace {

constexpr std::string_view kBadLease = "invalid or expired lease";
constexpr std::string_view kUnresolvable =
    "transaction is unresolvable, already committed, or acknowledgment is stale";
constexpr std::string_view kNoPayload =
    "the queue's options or the lease changed while the dead letter was prepared; repeat the acknowledgment";
constexpr std::string_view kSearchTooLong =
    "the request names too many messages that are far from their cursors; send this one in a smaller request";
constexpr std::string_view kNoError = "Retries exhausted";
// Leases held longer than this are excluded from the autopilot's throughput estimate.
constexpr std::int64_t kSampleLeaseUs = 300 * kSecondUs;
// Limits the cold messages searched ahead of the cursor for an ack without a lease.
constexpr std::int64_t kColdAheadMessages = 65'536;
// Limits the cursors that one command searches for the leases of retried acks that name no group.
constexpr std::size_t kCursorsSearchedMax = 4'096;

struct AckContext {
  Cycle& cycle;
  const Command& command;
  const AckCommand& ack;
  AckRetries retries;
  AckOutcome& out;
  std::string_view default_error = common_error(ack);
  mutable std::size_t cursors_searched = 0;

  void fail(const std::vector<std::size_t>& items, std::string_view text) const {
    for (const std::size_t item : items) out.items[item].error = text;
  }
};

bool is_number(std::string_view text) {
  return !text.empty() && std::all_of(text.begin(), text.end(), [](char c) { return c >= '0' && c <= '9'; });
}

int precedence(AckStatus status) {
  switch (status) {
    case AckStatus::dlq:
      return 3;
    case AckStatus::failed:
      return 2;
    case AckStatus::retry:
      return 1;
    case AckStatus::completed:
      break;
  }
  return 0;
}

// Returns a read for the cold offsets that resolve_ahead() or accept_retried_ack() will search, if any.
std::optional<ColdRead> cold_ahead(const AckContext& context, const AckTarget& target) {
  const store::CursorRow& cursor = target.cursor;
  const bool live = lease_live(cursor, context.cycle.now);
  if (!target.lease_id.empty() && !(live && *cursor.worker == target.lease_id)) {
    const auto& released = cursor.released;
    if (context.retries == AckRetries::rejected || !released || released->worker != target.lease_id)
      return std::nullopt;
    return cold_part(target, released->first, released->last);
  }
  const std::int64_t from = cursor.committed + 1;
  if (from >= target.partition.rows_start) return std::nullopt;
  if (!live) return cold_part(target, from, from + kColdAheadMessages - 1);
  if (cursor.lease_conflated) return std::nullopt;
  return cold_part(target, from, *cursor.batch_end);
}

// Resolves the target's items to offsets above the committed offset.
std::vector<std::optional<std::int64_t>> resolve_ahead(const AckContext& context, const AckTarget& target,
                                                       bool leased) {
  const store::CursorRow& cursor = target.cursor;
  const std::int64_t from = cursor.committed + 1;
  if (!leased) return resolve_between(context.cycle, target, from, target.partition.last_offset);
  if (!cursor.lease_conflated) return resolve_between(context.cycle, target, from, *cursor.batch_end);
  // A conflated lease delivered only its last message.
  std::vector<std::optional<std::int64_t>> offsets(target.items.size());
  for (std::size_t i = 0; i < offsets.size(); ++i)
    if (std::find(cursor.delivered.begin(), cursor.delivered.end(),
                  context.ack.items[target.items[i]].hash) != cursor.delivered.end())
      offsets[i] = cursor.batch_end;
  return offsets;
}

std::vector<ResolvedAck> merge_by_offset(const AckContext& context, const AckTarget& target,
                                         const std::vector<std::optional<std::int64_t>>& offsets) {
  std::vector<ResolvedAck> resolved;
  resolved.reserve(offsets.size());
  for (std::size_t i = 0; i < offsets.size(); ++i) {
    const AckItem& item = context.ack.items[target.items[i]];
    if (offsets[i]) resolved.push_back({*offsets[i], item.status, &item});
  }
  // Of the items for one message, the first with the highest precedence is kept.
  const auto order = [](const ResolvedAck& one) {
    return std::tuple(one.offset, -precedence(one.status), one.item);
  };
  if (!std::ranges::is_sorted(resolved, {}, order)) std::ranges::sort(resolved, {}, order);
  resolved.erase(std::ranges::unique(resolved, {}, &ResolvedAck::offset).begin(), resolved.end());
  return resolved;
}

void add_dead_letter(const AckContext& context, const AckTarget& target, const ResolvedAck& message) {
  if (context.cycle.rejection) return;
  DlqInsert effect;
  effect.dlq_id = message.item->dlq_id;
  effect.tenant = target.partition.tenant;
  effect.queue = target.partition.queue;
  effect.row.pid = target.pid;
  effect.row.group = target.group;
  effect.row.offset = message.offset;
  effect.row.transaction_id = message.item->transaction_id;
  effect.row.in_log = data_version(context.cycle.view) >= kDeadLetterInLogVersion;
  if (!effect.row.in_log) {
    effect.row.message_id = message.item->message_id;
    effect.row.payload = *message.item->payload;
  }
  const auto& own = message.item->error;
  effect.row.error = own && !own->empty() ? std::string_view(*own) : context.default_error;
  effect.row.retry_count = target.cursor.batch_retry_count;
  effect.row.failed_at = context.cycle.now;
  const std::size_t bytes =
      effect.row.transaction_id.size() + effect.row.payload.size() + effect.row.error.size();
  if (!context.cycle.reject(context.cycle.budget->reserve_dead_letter(bytes)))
    context.cycle.emit(std::move(effect));
}

// Records the group's throughput for autopilot pops.
void sample_drain(const AckContext& context, const AckTarget& target, const Settlement& settlement) {
  const std::int64_t held = context.cycle.now - target.cursor.lease_acquired.value_or(context.cycle.now);
  const std::int64_t moved = settlement.cursor.committed - target.cursor.committed;
  if (!settlement.released || moved <= 0 || held <= 0 || held > kSampleLeaseUs) return;
  context.cycle.hints.record_throughput(target.tenant, target.partition.queue, target.group,
                                        static_cast<double>(moved) * kSecondUs / static_cast<double>(held));
}

void write(const AckContext& context, const AckTarget& target, const Settlement& settlement) {
  for (const ResolvedAck* message : settlement.dead_lettered) add_dead_letter(context, target, *message);
  if (settlement.changed)
    context.cycle.emit(CursorSet{target.pid, target.group, settlement.cursor, settlement.failed,
                                 queue_id(target.tenant, target.partition.queue)});
}

// Sets the item outcomes. Resolved items succeed, duplicates succeed as no-ops, and the rest fail.
void set_item_outcomes(const AckContext& context, const AckTarget& target,
                       const std::vector<std::optional<std::int64_t>>& offsets,
                       const Settlement& settlement) {
  const auto dead_lettered = [&](std::int64_t offset) {
    const auto at = std::lower_bound(
        settlement.dead_lettered.begin(), settlement.dead_lettered.end(), offset,
        [](const ResolvedAck* message, std::int64_t wanted) { return message->offset < wanted; });
    return at != settlement.dead_lettered.end() && (*at)->offset == offset;
  };
  std::vector<std::size_t> unresolved;
  for (std::size_t i = 0; i < offsets.size(); ++i)
    if (!offsets[i] && context.ack.items[target.items[i]].status == AckStatus::completed)
      unresolved.push_back(i);
  const std::vector<bool> finished = unresolved.empty() ? std::vector<bool>(offsets.size())
                                                        : finished_before(context.cycle, target, unresolved);
  for (std::size_t i = 0; i < offsets.size(); ++i) {
    const AckItem& item = context.ack.items[target.items[i]];
    AckItemOutcome& out = context.out.items[target.items[i]];
    out.lease_released = settlement.released;
    out.success = offsets[i].has_value();
    if (out.success)
      out.dlq = item.status != AckStatus::completed && dead_lettered(*offsets[i]);
    else if (finished[i])
      out.success = out.noop = true;
    if (!out.success) out.error = kUnresolvable;
  }
  const auto range = unresolved.empty() ? std::nullopt : cold_look_back(target);
  if (!range) return;
  AckOutcome::LookBack look_back{*range, {}};
  for (const std::size_t i : unresolved)
    if (!finished[i]) look_back.items.push_back(target.items[i]);
  if (!look_back.items.empty()) context.out.look_back.push_back(std::move(look_back));
}

// Handles a retry of the ack that completed the batch and released the lease: its items succeed again.
// Returns false if the ack is not such a retry, or retries are not accepted.
bool accept_retried_ack(const AckContext& context, const AckTarget& target) {
  const auto& released = target.cursor.released;
  if (context.retries == AckRetries::rejected || !released || released->worker != target.lease_id)
    return false;
  const auto offsets = resolve_between(context.cycle, target, released->first, released->last);
  for (std::size_t i = 0; i < offsets.size(); ++i) {
    AckItemOutcome& out = context.out.items[target.items[i]];
    out.success = out.lease_released = offsets[i].has_value();
    if (!out.success) out.error = kUnresolvable;
  }
  return true;
}

// Returns why the messages cannot become dead letters, or nothing.
std::string_view check_dead_letters(const AckContext& context, const AckTarget& target,
                                    const std::vector<const ResolvedAck*>& messages) {
  if (messages.empty()) return {};
  // Compaction may already have removed a record below txns_start.
  if (data_version(context.cycle.view) >= kDeadLetterInLogVersion)
    return messages.front()->offset < target.partition.txns_start ? kUnresolvable : std::string_view();
  // The broker attaches payloads before planning, and only where it expects a dead letter.
  const auto has_payload = [](const ResolvedAck* message) { return message->item->payload.has_value(); };
  return std::ranges::all_of(messages, has_payload) ? std::string_view() : kNoPayload;
}

void ack_target(const AckContext& context, AckTarget& target) {
  if (context.cycle.budget->searched_ids() > CommandBudget::kSearchedIdsMax)
    return context.fail(target.items, kSearchTooLong);
  const bool live = lease_live(target.cursor, context.cycle.now);
  const bool fenced = !target.lease_id.empty();
  if (fenced && !(live && *target.cursor.worker == target.lease_id)) {
    if (!accept_retried_ack(context, target)) context.fail(target.items, kBadLease);
    return;
  }
  const auto offsets = resolve_ahead(context, target, live);
  const std::vector<ResolvedAck> resolved = merge_by_offset(context, target, offsets);
  Settlement settlement{target.cursor, {}, false, false, 0};
  if (!resolved.empty())
    settlement =
        live ? settle_leased(target, resolved, context.cycle.now) : settle_unleased(target, resolved);
  if (const std::string_view error = check_dead_letters(context, target, settlement.dead_lettered);
      !error.empty())
    return context.fail(target.items, error);
  set_item_outcomes(context, target, offsets, settlement);
  if (live) sample_drain(context, target, settlement);
  write(context, target, settlement);
}

struct TargetKey {
  Pid pid;
  std::string_view lease_id;
  bool operator==(const TargetKey&) const = default;
};

bool knows_lease(const store::CursorRow& cursor, std::string_view lease_id) {
  return cursor.worker == lease_id || (cursor.released && cursor.released->worker == lease_id);
}

// Returns the group that holds the lease or, for a retried ack, released it last.
std::optional<std::string> group_of_lease(const AckContext& context, const TargetKey& key) {
  auto group = group_with_lease(context.cycle.view, key.pid, key.lease_id);
  if (group || context.retries == AckRetries::rejected) return group;
  context.cycle.view.scan(Keyspace::cursors, store::cursors_prefix(key.pid), {},
                          [&](BytesView name, BytesView row) {
                            if (++context.cursors_searched > kCursorsSearchedMax) return false;
                            if (knows_lease(must(store::CursorRow::decode(row)), key.lease_id))
                              group = store::parse_cursor_key(name).value().group;
                            return !group;
                          });
  return group;
}

// Loads the target's rows. If one is missing, fails the items and returns nullopt.
std::optional<AckTarget> load_target(const AckContext& context, const TargetKey& key,
                                     const std::vector<std::size_t>& items) {
  auto partition = must(partition_row(context.cycle.view, key.pid));
  std::optional<store::QueueRow> queue;
  if (partition && partition->tenant == context.command.tenant)
    queue = must(context.cycle.view.queue(partition->tenant, partition->queue))->row;
  if (!queue) {
    context.fail(items, "no partition " + context.ack.items[items.front()].partition_id);
    return std::nullopt;
  }
  std::string group = context.ack.group;
  auto cursor = must(cursor_row(context.cycle.view, key.pid, group));
  if (group == kQueueMode && !key.lease_id.empty() && !(cursor && knows_lease(*cursor, key.lease_id))) {
    group = group_of_lease(context, key).value_or(group);
    cursor = must(cursor_row(context.cycle.view, key.pid, group));
  }
  if (!cursor) {
    context.fail(items, key.lease_id.empty() ? kUnresolvable : kBadLease);
    return std::nullopt;
  }
  return AckTarget{context.ack,     context.command.tenant, key.pid,           key.lease_id,
                   items,           std::move(*partition),  std::move(*queue), std::move(*cursor),
                   std::move(group)};
}

// Groups the items by partition and lease, in order of first appearance. Fails items with an invalid id.
std::vector<std::pair<TargetKey, std::vector<std::size_t>>> group_items(const AckContext& context) {
  std::vector<std::pair<TargetKey, std::vector<std::size_t>>> targets;
  std::map<std::pair<std::uint64_t, std::string_view>, std::size_t> known;
  for (std::size_t i = 0; i < context.ack.items.size(); ++i) {
    const AckItem& item = context.ack.items[i];
    if (!is_number(item.partition_id)) {
      context.out.items[i].error = "partitionId is not a partition id";
      continue;
    }
    const auto pid = parse_pid(item.partition_id);
    if (!pid) {
      context.out.items[i].error = "no partition " + item.partition_id;
      continue;
    }
    if (!targets.empty() && targets.back().first == TargetKey{*pid, item.lease_id}) {
      targets.back().second.push_back(i);
      continue;
    }
    const auto [at, fresh] = known.try_emplace({pid->value, item.lease_id}, targets.size());
    if (fresh) targets.push_back({{*pid, item.lease_id}, {}});
    targets[at->second].second.push_back(i);
  }
  return targets;
}

}  // namespace

std::string_view common_error(const AckCommand& ack) {
  for (const AckItem& other : ack.items)
    if (other.status != AckStatus::completed && other.error && !other.error->empty()) return *other.error;
  return kNoError;
}

AckOutcome plan(Cycle& cycle, const Command& command, const AckCommand& ack, AckRetries retries) {
  AckOutcome out;
  out.items.resize(ack.items.size());
  const AckContext context{cycle, command, ack, retries, out};
  std::vector<AckTarget> targets;
  const auto groups = group_items(context);
  targets.reserve(groups.size());
  for (const auto& [key, items] : groups) {
    auto target = load_target(context, key, items);
    if (!target) continue;
    const auto range = cold_ahead(context, *target);
    if (range && !ack.cold.covers(range->pid, range->from, range->to)) out.cold_reads.push_back(*range);
    targets.push_back(std::move(*target));
  }
  // Change nothing until the cold data of every target is available.
  if (!out.cold_reads.empty()) return out;
  std::set<std::uint64_t> moved;
  for (AckTarget& target : targets) {
    // Reload the cursor if an earlier target in the same partition may have moved it.
    if (!moved.insert(target.pid.value).second)
      target.cursor = must(cursor_row(cycle.view, target.pid, target.group)).value();
    ack_target(context, target);
  }
  return out;
}

}  // namespace detail

std::uint64_t AckCommand::estimated_bytes() const {
  std::uint64_t bytes = kCommandBytes;
  const std::size_t common = detail::common_error(*this).size();
  for (const AckItem& item : items) {
    bytes += kItemBytes + (item.payload ? kCommandBytes + item.payload->size() : 0);
    // Every dead letter has its own copy of these.
    if (item.status == AckStatus::failed || item.status == AckStatus::dlq)
      bytes +=
          item.transaction_id.size() + (item.error && !item.error->empty() ? item.error->size() : common);
  }
  return bytes;
}

}  // namespace queen::machine
