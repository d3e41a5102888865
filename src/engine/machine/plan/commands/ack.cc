// Plans an ack: validates leases, emits cursor updates and dead letters, and sets each item's outcome.
// plan/consume/ack.h explains the rules.
#include "machine/commands/ack.h"

#include <algorithm>

#include "base/text.h"
#include "machine/model/lease_expiry.h"
#include "machine/model/upgrade.h"
#include "machine/plan/consume/ack.h"
#include "machine/plan/consume/redriven.h"
#include "machine/plan/cycle.h"

namespace queen::machine {
namespace detail {
namespace {

constexpr std::string_view kBadLease = "invalid or expired lease";
constexpr std::string_view kUnresolvable =
    "transaction is unresolvable, already committed, or acknowledgment is stale";
constexpr std::string_view kNotLeased =
    "the message has no live lease, so its failure is not counted and it gets no dead letter; it will be "
    "delivered again, and can fail under that lease";
constexpr std::string_view kNoCopy =
    "the dead letters were not all copied from the log or the lake; repeat the acknowledgment, with fewer "
    "messages";
constexpr std::string_view kSearchTooLong =
    "the request names too many messages that are far from their cursors; send this one in a smaller request";
constexpr std::string_view kTooManyFailures =
    "it would complete more than 10000 dead letters of the group; acknowledge an earlier message first";
constexpr std::string_view kPartitionHeld =
    "the partition is held after a message's last attempt; release it, or skip or dead-letter that message";
constexpr std::string_view kNoError = "Retries exhausted";
// Leases held longer than this are excluded from the estimate of a group's throughput, from which pops choose
// their batch size automatically.
constexpr std::int64_t kSampleLeaseUs = 300 * kSecondUs;
// A retried ack that names no consumer group is matched to its lease by searching the partition's cursors.
// This limits how many cursors one command searches.
constexpr std::size_t kCursorsSearchedMax = 4'096;

// Returns the error text for a dead letter whose ack item gives none: the first error of any item that is not
// `completed`, or a default. The result may point into `ack`.
std::string_view common_error(const AckCommand& ack) {
  for (const AckItem& other : ack.items)
    if (other.status != AckStatus::completed && other.error && !other.error->empty()) return *other.error;
  return kNoError;
}

struct AckContext {
  Cycle& cycle;
  const Command& command;
  const AckCommand& ack;
  AckRetries retries;
  AckOutcome& out;
  std::string_view default_error = common_error(ack);
  mutable std::size_t cursors_left = kCursorsSearchedMax;

  void fail(std::span<const std::size_t> items, std::string_view text) const {
    for (const std::size_t item : items) out.items[item].error = text;
  }
};

bool is_number(std::string_view text) {
  return !text.empty() && std::ranges::all_of(text, is_digit);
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

void request_read(const AckContext& context, const std::optional<ColdRead>& read) {
  if (read && !context.ack.cold.covers(read->pid, read->from, read->to))
    context.out.cold_reads.push_back(*read);
}

// Asks the broker to read from disk the transaction id hashes of leased messages, if they are no longer in
// memory. Messages that are already acked are left out, because cold_look_back() reads their hashes if an ack
// is repeated. It does not search below txns_start, the first offset whose id is remembered, so acked
// messages below that offset are included.
void request_leased_hashes(const AckContext& context, const AckTarget& target) {
  const store::CursorRow& cursor = target.cursor;
  if (has_own_hashes(cursor) || cursor.on_redriven()) return;

  const LeasedRange delivered = delivered_range(cursor);
  const std::int64_t last_forgotten = target.partition.txns_start - 1;
  request_read(context, target.read_evicted(delivered.first, std::min(cursor.committed, last_forgotten)));
  request_read(context, target.read_evicted(std::max(delivered.first, cursor.committed + 1), delivered.last));
}

// Asks the broker to read the payloads of leased messages that this ack may turn into dead letters, if they
// lie below the offset txns_start. The log may drop those records, so their dead letters must hold a copy
// instead of a reference.
void request_copies(const AckContext& context, const AckTarget& target) {
  const store::CursorRow& cursor = target.cursor;
  const LeasedRange delivered = delivered_range(cursor);
  const std::int64_t from = std::max(delivered.first, cursor.committed + 1);
  if (from > delivered.last || has_record(target.place(from))) return;

  const auto lacks_copy = [&](std::size_t index) {
    const AckItem& item = context.ack.items[index];
    return !item.payload && makes_dead_letter(target, item);
  };
  if (std::ranges::none_of(target.items, lacks_copy)) return;
  // A redriven message (a dead letter returned to its group) needs no payload read from disk, because the
  // store already keeps its log record alive or holds a copy. The exception is one that is only in the lake
  // and was redriven by release 0.1, which stored no copy.
  if (cursor.on_redriven() &&
      (!target.only_in_lake(from) ||
       has_redriven_copy(context.cycle.view, target.pid, target.group.name.view(), from)))
    return;

  ColdRead read = target.read_evicted(from, std::min(delivered.last, target.partition.txns_start - 1));
  read.since_us = ColdRead::kWithCopies;
  if (!context.ack.cold.copied(read)) context.out.cold_reads.push_back(read);
}

// Asks the broker for the reads from disk that ack_target() will need, unless the command already has their
// results.
void request_cold_reads(const AckContext& context, const AckTarget& target) {
  const store::CursorRow& cursor = target.cursor;
  const bool live = lease_live(cursor, context.cycle.now);
  if (target.fenced && !(live && *cursor.worker == target.lease)) {
    const auto& released = cursor.released;
    if (context.retries == AckRetries::accepted && released && released->worker == target.lease)
      request_read(context, cold_part(target, released->first, released->last));
    return;
  }

  if (live) {
    request_leased_hashes(context, target);
    return request_copies(context, target);
  }

  // A client can set the cursor beyond the end of the partition, up to the largest offset.
  if (cursor.on_redriven() || cursor.committed >= target.partition.last_offset) return;

  const std::int64_t from = cursor.committed + 1;
  const std::int64_t to = cursor.committed + context.cycle.bounds.ack_cold_messages;
  request_read(context,
               target.only_in_lake(from) ? target.read_evicted(from, to) : cold_part(target, from, to));
}

// Finds the offset of each acked message by its transaction id, searching only after the committed offset.
ItemOffsets resolve_ahead(const AckContext& context, const AckTarget& target, bool leased) {
  if (target.cursor.on_redriven()) return resolve_redriven(context.cycle, target);
  if (leased) return resolve_leased(context.cycle, target);
  return resolve_between(context.cycle, target, target.cursor.committed + 1, target.partition.last_offset);
}

// Returns one ResolvedAck for each distinct message that the ack's items name, sorted by offset.
PerItem<ResolvedAck> merge_by_offset(const AckContext& context, const AckTarget& target,
                                     const ItemOffsets& offsets) {
  PerItem<ResolvedAck> resolved;
  resolved.reserve(offsets.size());
  for (std::size_t i = 0; i < offsets.size(); ++i) {
    const AckItem& item = context.ack.items[target.items[i]];
    if (offsets[i]) resolved.push_back({*offsets[i], item.status, &item});
  }

  // If several items ack one message, the first with the strongest status (dlq, failed, retry, completed, in
  // that order) is kept.
  const auto order = [](const ResolvedAck& one) {
    return std::tuple(one.offset, -precedence(one.status), one.item);
  };
  if (!std::ranges::is_sorted(resolved, {}, order)) std::ranges::sort(resolved, {}, order);
  resolved.erase(std::ranges::unique(resolved, {}, &ResolvedAck::offset).begin(), resolved.end());
  return resolved;
}

// Returns whether a dead letter of the message must hold a copy (AckItem::payload), because it cannot refer
// to a record in the log.
bool takes_copy(const AckTarget& target, std::int64_t offset) {
  return target.cursor.on_redriven() ? target.only_in_lake(offset) : !has_record(target.place(offset));
}

void add_dead_letter(const AckContext& context, const AckTarget& target, const ResolvedAck& message) {
  if (context.cycle.rejection) return;
  DlqInsert effect;
  effect.dlq_id = message.item->dlq_id;
  effect.tenant = target.queue.tenant;
  effect.queue = target.queue.name;
  effect.row.pid = target.pid;
  effect.row.group = target.group.name;
  effect.row.offset = message.offset;
  effect.row.transaction_id = message.item->transaction_id;

  effect.row.in_log = !message.item->payload || !takes_copy(target, message.offset);
  if (!effect.row.in_log) {
    effect.row.message_id = message.item->message_id;
    effect.row.payload = *message.item->payload;
  }
  if (target.cursor.on_redriven()) keep_redriven_copy(context.cycle.view, effect.row);
  INVARIANT(!effect.row.in_log || target.cursor.on_redriven() || has_record(target.place(message.offset)),
            "a dead letter refers to offset {}, which the log may have lost", message.offset);

  const auto& own = message.item->error;
  effect.row.error = own && !own->empty() ? std::string_view(*own) : context.default_error;
  effect.row.retry_count =
      target.cursor.batch_retry_count + expired_leases(target.cursor, message.offset, context.cycle.now);
  effect.row.failed_at = context.cycle.now;

  const std::size_t bytes =
      effect.row.transaction_id.size() + effect.row.payload.size() + effect.row.error.size();
  if (!context.cycle.reject(context.cycle.budget->reserve_dead_letter(bytes)))
    context.cycle.emit(std::move(effect));
}

// Records how fast the group has acked the leased batch, so that pops can choose their batch size.
void sample_drain(const AckContext& context, const AckTarget& target, const Settlement& settlement) {
  const std::int64_t held = context.cycle.now - target.cursor.lease_acquired.value_or(context.cycle.now);
  const std::int64_t from = target.cursor.committed + 1, to = settlement.cursor.committed;
  const std::int64_t moved = target.cursor.matches
                                 ? static_cast<std::int64_t>(target.cursor.matches->count(from, to))
                                 : to - from + 1;
  if (!settlement.released || moved <= 0 || held <= 0 || held > kSampleLeaseUs) return;
  context.cycle.hints.of(target.group.id)
      .record_throughput(static_cast<double>(moved) * kSecondUs / static_cast<double>(held));
}

// Emits the dead letters and the new cursor that result from an ack.
void write(const AckContext& context, const AckTarget& target, const ItemOffsets& offsets,
           const PerItem<ResolvedAck>& resolved, const Settlement& settlement) {
  for (const ResolvedAck* message : settlement.dead_lettered) add_dead_letter(context, target, *message);
  if (!settlement.changed) return;

  CursorSet set{.pid = target.pid,
                .group = target.group.name,
                .row = settlement.cursor,
                .failed_delta = settlement.failed,
                .queue_id = target.queue.hash};
  // Whether the messages that the cursor moves past without an ack item of their own count as completed,
  // which deletes their earlier dead letters. They do not if the message of a nack was not found (it may have
  // just expired from the lake), because any of them could then be the failed one. Nor do they in a
  // filtered group without a lease, which would show which of them were delivered.
  bool completes_others = target.cursor.worker || !target.group.row || target.group.row->filter.empty();
  for (std::size_t i = 0; i < offsets.size(); ++i)
    if (!offsets[i] && context.ack.items[target.items[i]].status != AckStatus::completed)
      completes_others = false;
  forget_failures(context.cycle, target.queue, target.cursor, set, [&](std::int64_t offset) {
    const auto item = std::ranges::lower_bound(resolved, offset, {}, &ResolvedAck::offset);
    if (item == resolved.end() || item->offset != offset) return completes_others;
    return item->status == AckStatus::completed;
  });

  emit_head_cursor(context.cycle, std::move(set));
  if (settlement.dropped > 0)
    context.cycle.emit(
        CountsAdd{.tenant = target.queue.tenant, .queue = target.queue.name, .dropped = settlement.dropped});
}

// Sets the outcome of each ack item. An item succeeds if its message was found after the cursor, succeeds as
// a no-op if it completes a message again, and fails otherwise. Without a live lease a failure has no effect,
// so it fails too.
void set_item_outcomes(const AckContext& context, const AckTarget& target, const ItemOffsets& offsets,
                       const Settlement& settlement) {
  std::vector<std::size_t> unresolved;
  for (std::size_t i = 0; i < offsets.size(); ++i)
    if (!offsets[i]) unresolved.push_back(i);
  const std::vector<bool> finished =
      unresolved.empty() ? std::vector<bool>() : finished_before(context.cycle, target, unresolved);
  const bool leased = lease_live(target.cursor, context.cycle.now);

  for (std::size_t i = 0; i < offsets.size(); ++i) {
    const AckItem& item = context.ack.items[target.items[i]];
    AckItemOutcome& out = context.out.items[target.items[i]];
    out.lease_released = settlement.released;
    const bool is_failure = item.status == AckStatus::failed || item.status == AckStatus::dlq;
    out.success = offsets[i] && (leased || !is_failure);
    if (out.success)
      out.dlq = item.status != AckStatus::completed &&
                std::ranges::binary_search(settlement.dead_lettered, *offsets[i], {}, &ResolvedAck::offset);
    else if (offsets[i])
      out.error = kNotLeased;
    else if (!finished[i])
      out.error = kUnresolvable;
    else if (item.status == AckStatus::completed)
      out.success = out.noop = true;
    else
      out.error = kAlreadySettled;
  }

  // An ack item whose message was not found may repeat an earlier ack of a message whose transaction id is no
  // longer in memory. List such items in the outcome, so that the broker searches the log for their ids.
  const auto range = unresolved.empty() ? std::nullopt : cold_look_back(target);
  if (!range) return;
  AckOutcome::LookBack look_back{*range, {}};
  // An older follower would report every item that it finds there as a success, also a failure.
  const bool with_failures = upgrade_complete(context.cycle.view);
  for (const std::size_t i : unresolved)
    if (!finished[i] && (with_failures || context.ack.items[target.items[i]].status == AckStatus::completed))
      look_back.items.push_back(target.items[i]);
  if (!look_back.items.empty()) context.out.look_back.push_back(std::move(look_back));
}

// Returns the hashes of the transaction ids of the group's dead letters from a released lease, sorted.
std::vector<Bytes> dead_letters_of_lease(const AckContext& context, const AckTarget& target,
                                         const store::ReleasedLease& lease) {
  const View& view = context.cycle.view;
  std::vector<Bytes> hashes;
  const auto add = [&](const store::DlqByPosKey& at, const std::vector<Uuid>& ids) {
    if (at.offset > lease.last) return false;
    for (const Uuid& id : ids) {
      const auto found = store::kDlq.find(view, {target.queue.tenant, target.queue.name, id});
      if (!found) continue;
      const auto dead_letter = store::kDlq.row_of<store::DeadLetterHead>(*found);
      context.cycle.budget->add_searched_ids(1 + dead_letter.transaction_id.size() / kHashBytes);
      if (is_of_current_group(view, dead_letter))
        hashes.emplace_back(xxh3_128(dead_letter.transaction_id).view());
    }
    return true;
  };
  const std::string_view group = target.group.name.view();
  store::kDlqByPos.each(view, store::kDlqByPos.prefix(target.pid, group),
                        store::kDlqByPos.key(target.pid, group, lease.first), add);

  std::ranges::sort(hashes);
  return hashes;
}

// Handles an ack whose lease was released with all its messages committed, which is usually a client's retry.
// Its items succeed again, except for a failure that no dead letter shows: that message has been completed.
// Returns false if the lease is another, or `context.retries` forbids retries.
bool accept_retried_ack(const AckContext& context, const AckTarget& target) {
  const auto& released = target.cursor.released;
  if (context.retries == AckRetries::rejected || !released || released->worker != target.lease) return false;
  const auto offsets = resolve_between(context.cycle, target, released->first, released->last);
  std::optional<std::vector<Bytes>> dead_letters;  // read for the first failure
  for (std::size_t i = 0; i < offsets.size(); ++i) {
    const AckItem& item = context.ack.items[target.items[i]];
    AckItemOutcome& out = context.out.items[target.items[i]];
    // An item of a retried ack succeeds if its transaction id is in the batch that the first ack released. If
    // that batch begins before the oldest id that is still remembered, as returned dead letters can, the id
    // might not be found, so the matching lease id suffices.
    out.success = out.lease_released = offsets[i] || released->first < target.partition.txns_start;
    if (!out.success) out.error = kUnresolvable;
    if (!out.success || item.status == AckStatus::completed) continue;

    if (!dead_letters) dead_letters = dead_letters_of_lease(context, target, *released);
    out.success = out.dlq = std::ranges::binary_search(*dead_letters, Bytes(item.hash.view()));
    if (!out.success) out.error = kAlreadySettled;
  }
  return true;
}

// Drops the failed messages that have expired from the lake during their lease, because nothing is left to
// keep in a dead letter. Returns false if any other failed message lacks the copy that its dead letter needs.
bool prepare_dead_letters(const AckTarget& target, Settlement& settlement) {
  if (settlement.dead_lettered.empty() || target.cursor.on_redriven()) return true;

  const std::int64_t history_start = target.command.cold.history_start(target.pid);
  const auto is_gone = [&](const ResolvedAck* message) {
    return takes_copy(target, message->offset) && message->offset < history_start;
  };
  settlement.dropped += static_cast<std::uint32_t>(std::erase_if(settlement.dead_lettered, is_gone));

  return std::ranges::none_of(settlement.dead_lettered, [&target](const ResolvedAck* message) {
    return takes_copy(target, message->offset) && !message->item->payload;
  });
}

void ack_target(const AckContext& context, AckTarget& target) {
  if (context.cycle.budget->searched_ids() > CommandBudget::kSearchedIdsMax)
    return context.fail(target.items, kSearchTooLong);
  const bool live = lease_live(target.cursor, context.cycle.now);
  if (target.fenced && !(live && *target.cursor.worker == target.lease)) {
    if (!accept_retried_ack(context, target)) context.fail(target.items, kBadLease);
    return;
  }

  const auto offsets = resolve_ahead(context, target, live);
  const PerItem<ResolvedAck> resolved = merge_by_offset(context, target, offsets);
  // A partition that is held (blocked after a message's last attempt) is freed only by an operator. So a late
  // ack without a lease, of the blocking message or a later one, is refused.
  if (target.cursor.held() && !resolved.empty()) return context.fail(target.items, kPartitionHeld);

  Settlement settlement{.cursor = target.cursor, .dead_lettered = {}};
  if (!resolved.empty())
    settlement =
        live ? settle_leased(target, resolved, context.cycle.now) : settle_unleased(target, resolved);
  if (!prepare_dead_letters(target, settlement)) return context.fail(target.items, kNoCopy);
  if (!live && passes_too_many_failures(context.cycle, target.pid, target.group.name.view(),
                                        std::max(target.cursor.committed + 1,
                                                 store::first_readable(target.queue, target.partition)),
                                        settlement.cursor.committed))
    return context.fail(target.items, kTooManyFailures);

  set_item_outcomes(context, target, offsets, settlement);
  if (live) sample_drain(context, target, settlement);
  write(context, target, offsets, resolved, settlement);
}

// For an ack that names no group: returns the group that holds the lease or, if the ack is a retry, the group
// that released it last.
const store::Group* group_of_lease(const AckContext& context, Pid pid, const store::LeaseId& lease) {
  const View& view = context.cycle.view;
  if (context.retries == AckRetries::rejected) return group_with_lease(view, pid, lease);
  return group_knowing_lease(view, pid, lease, context.cursors_left);
}

// Loads the partition, queue, group and cursor for each set of ack items that share a partition and lease. It
// looks up the queue and group, and parses the lease id, only when they differ from the previous set's.
class TargetLoader {
 public:
  explicit TargetLoader(const AckContext& context) : context_(context), view_(context.cycle.view) {}

  // Loads the rows for the ack items of one partition. If the partition or the cursor does not exist, fails
  // the items and returns nullopt.
  std::optional<AckTarget> load(Pid pid, std::span<const std::size_t> items) {
    const AckItem& first = context_.ack.items[items.front()];
    const auto partition = view_.partition(pid);
    if (!partition || !resolve_queue(partition->queue)) {
      context_.fail(items, "no partition " + first.partition_id.str());
      return std::nullopt;
    }

    if (std::exchange(lease_text_, first.lease_id.view()) != first.lease_id.view())
      lease_ = store::LeaseId::parse(lease_text_);
    const store::Group* group = group_;
    auto cursor = cursor_of(pid, group);
    if (context_.ack.group == kQueueMode && lease_ && !(cursor && knows_lease(*cursor, *lease_))) {
      group = group_of_lease(context_, pid, *lease_);
      cursor = cursor_of(pid, group);
    }
    if (!cursor) {
      context_.fail(items, lease_text_.empty() ? kUnresolvable : kBadLease);
      return std::nullopt;
    }

    return AckTarget{.command = context_.ack,
                     .pid = pid,
                     .items = items,
                     .fenced = !lease_text_.empty(),
                     .lease = lease_,
                     .partition = *partition,
                     .queue = *queue_,
                     .group = *group,
                     .cursor = std::move(*cursor)};
  }

 private:
  // Sets `queue_` and `group_`. Returns whether the queue exists and belongs to the command's tenant.
  bool resolve_queue(store::QueueId id) {
    if (queue_ == nullptr || queue_->id != id) {
      queue_ = view_.queue(id);
      group_ = view_.find_group(id, context_.ack.group);
    }
    return queue_->row && queue_->tenant == context_.command.tenant;
  }
  std::optional<store::CursorRow> cursor_of(Pid pid, const store::Group* group) const {
    return group != nullptr ? view_.cursor(pid, group->id) : std::nullopt;
  }

  const AckContext& context_;
  const View& view_;
  const store::Queue* queue_ = nullptr;
  const store::Group* group_ = nullptr;
  std::string_view lease_text_;
  std::optional<store::LeaseId> lease_;
};

struct ItemRun {
  Pid pid;
  std::span<const std::size_t> items;
};

// Groups the ack's items by partition and lease, in order of first appearance. The result borrows from
// `order`, which must be empty. Items with an invalid partition id are failed.
std::vector<ItemRun> group_items(const AckContext& context, std::vector<std::size_t>& order) {
  const std::vector<AckItem>& items = context.ack.items;
  PerItem<Pid> pids(items.size());
  order.reserve(items.size());
  for (std::size_t i = 0; i < items.size(); ++i) {
    if (!is_number(items[i].partition_id)) {
      context.out.items[i].error = "partitionId is not a partition id";
    } else if (const auto pid = parse_pid(items[i].partition_id)) {
      pids[i] = *pid;
      order.push_back(i);
    } else {
      context.out.items[i].error = "no partition " + items[i].partition_id.str();
    }
  }

  const auto key_of = [&](std::size_t i) { return std::pair(pids[i], items[i].lease_id.view()); };
  if (!std::ranges::is_sorted(order, {}, key_of)) std::ranges::stable_sort(order, {}, key_of);

  std::vector<ItemRun> runs;
  runs.reserve(order.size());
  for (auto begin = order.begin(); begin != order.end();) {
    const auto end =
        std::find_if(begin + 1, order.end(), [&](std::size_t i) { return key_of(i) != key_of(*begin); });
    runs.push_back({pids[*begin], {begin, end}});
    begin = end;
  }
  std::ranges::sort(runs, {}, [](const ItemRun& run) { return run.items.front(); });
  return runs;
}

}  // namespace

AckOutcome plan(Cycle& cycle, const Command& command, const AckCommand& ack, AckRetries retries) {
  AckOutcome out;
  out.items.resize(ack.items.size());
  const AckContext context{cycle, command, ack, retries, out};

  std::vector<AckTarget> targets;
  std::vector<std::size_t> order;
  const std::vector<ItemRun> runs = group_items(context, order);
  targets.reserve(runs.size());
  TargetLoader loader(context);
  for (const auto& [pid, items] : runs) {
    auto target = loader.load(pid, items);
    if (!target) continue;
    to_head_cursor(target->cursor);
    request_cold_reads(context, *target);
    targets.push_back(std::move(*target));
  }

  // If any partition needs data from disk, change nothing. The broker reads it and submits the ack again.
  if (!out.cold_reads.empty()) return out;

  const bool several_leases =
      std::ranges::adjacent_find(ack.items, std::not_equal_to(), &AckItem::lease_id) != ack.items.end();
  for (AckTarget& target : targets) {
    // Reload the cursor: earlier items of this ack, for another lease in the same partition, may have moved
    // it.
    if (several_leases) {
      target.cursor = cycle.view.cursor(target.pid, target.group.id).value();
      to_head_cursor(target.cursor);
    }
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
    // Each dead letter stores its transaction id and its error text.
    if (item.status == AckStatus::failed || item.status == AckStatus::dlq)
      bytes +=
          item.transaction_id.size() + (item.error && !item.error->empty() ? item.error->size() : common);
  }
  return bytes;
}

}  // namespace queen::machine
