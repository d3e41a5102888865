#include "sim/mixed/limits.h"

#include <algorithm>

#include "machine/apply/apply.h"
#include "machine/plan/planner.h"
#include "store/schema/tables.h"
#include "store/typed/backlog.h"
#include "store/typed/lookups.h"

namespace queen::sim {
namespace {

store::DeliveryLimits limits_in_force(const store::QueueRow& queue, std::string_view group) {
  store::DeliveryLimits out{queue.max_concurrency, queue.rate_limit, queue.partition_rate_limit};
  for (const store::GroupLimits& own : queue.group_limits) {
    if (own.group != group) continue;
    if (own.max_concurrency) out.max_concurrency = *own.max_concurrency;
    if (own.rate_limit) out.rate_limit = *own.rate_limit;
    if (own.partition_rate_limit) out.partition_rate_limit = *own.partition_rate_limit;
  }
  return out;
}

bool is_leased(const std::optional<store::CursorRow>& cursor, std::int64_t now_us) {
  return cursor && cursor->worker && cursor->lease_expires > now_us;
}

template <class Kind>
bool has_effect(std::span<const machine::Effect> effects) {
  return std::ranges::any_of(effects, [](const auto& one) { return std::holds_alternative<Kind>(one); });
}

// Returns where a group without a cursor starts, or nullopt if only evicted appends could tell.
std::optional<std::int64_t> start_of_subscription(const store::View& rows, Pid pid,
                                                  const store::GroupRow& group) {
  const store::Partition partition = rows.partition(pid).value();
  const std::int64_t since_us = store::subscription_start_us(group);
  if (since_us <= partition.oldest_live_at.value_or(INT64_MAX)) return partition.log_start;
  std::int64_t first = partition.last_offset + 1;
  if (partition.last_created_at < since_us) return first;
  store::each_append(rows, pid, partition.log_start, [&](const store::AppendView& append) {
    if (append.created_at >= since_us) first = append.base;
    return append.created_at < since_us;
  });
  if (first <= partition.rows_start && partition.rows_start > partition.log_start) return std::nullopt;
  return first;
}

// Follows docs/reference/queue-options.md#bounded-backlog, without the staged records.
std::optional<std::int64_t> slowest_backlog(const store::View& rows, const store::Queue& queue) {
  std::map<std::string, std::int64_t> totals;  // by registered group; "" for all others
  bool known = true;
  store::each_pid(rows, queue.id, {}, [&](Pid pid) {
    const store::Partition partition = rows.partition(pid).value();
    const auto retained_from = [&](std::int64_t offset) {
      return std::max<std::int64_t>(partition.last_offset + 1 - std::max(offset, partition.log_start), 0);
    };
    std::optional<std::int64_t> unregistered;
    bool any_registered = false;
    for (const char* name : kGroups) {
      const store::Group* group = rows.find_group(queue.id, name);
      const auto cursor = group != nullptr ? rows.cursor(pid, group->id) : std::nullopt;
      if (!cursor && (group == nullptr || !group->row)) continue;
      const auto next = cursor ? cursor->committed + 1 : start_of_subscription(rows, pid, *group->row);
      known = known && next;
      const std::size_t redriven = store::kRedriven.count(rows, store::kRedriven.prefix(pid, name));
      const std::int64_t owed = retained_from(next.value_or(0)) + static_cast<std::int64_t>(redriven);
      any_registered = any_registered || group->row;
      if (group->row)
        totals[name] += owed;
      else
        unregistered = std::max(unregistered.value_or(0), owed);
    }
    totals[""] += unregistered.value_or(any_registered ? 0 : retained_from(0));
    return true;
  });
  std::int64_t most = 0;
  for (const auto& total : totals) most = std::max(most, total.second);
  return known ? std::optional(most) : std::nullopt;
}

std::int64_t records_staged_for(const store::View& rows, const Uuid& topic_id) {
  std::int64_t records = 0;
  rows.scan(store::Keyspace::staged, {}, {}, [&](BytesView, BytesView value) {
    const auto row = store::decode_row<store::StagedRow>(value).value();
    for (const store::StagedAppend& append : row.appends)
      if (row.topic_id == topic_id) records += static_cast<std::int64_t>(AppendIds{append.hashes}.count());
    return true;
  });
  return records;
}

// Returns whether nothing could keep a pop of the group from claiming one of the queue's partitions.
bool is_surely_ready(const store::View& rows, const store::Queue& queue, std::string_view name,
                     std::int64_t now_us) {
  const store::Group* group = rows.find_group(queue.id, name);
  if (group == nullptr || !group->row || group->row->mode != store::GroupMode::all ||
      group->commits_offsets())
    return false;
  const store::QueueRow& options = *queue.row;
  const bool may_wait = options.delayed_processing > 0 || options.window_buffer > 0 ||
                        options.pauses != store::Pauses() || limits_in_force(options, name).any();
  if (may_wait || options.read_beyond_retention) return false;

  bool ready = false;
  store::each_pid(rows, queue.id, {}, [&](Pid pid) {
    const store::Partition partition = rows.partition(pid).value();
    const store::CursorRow cursor = rows.cursor(pid, group->id).value_or(store::CursorRow());
    ready = !is_leased(cursor, now_us) && cursor.retry_at <= now_us && !cursor.redrive &&
            cursor.committed + 1 >= std::max(partition.log_start, partition.rows_start) &&
            cursor.committed < partition.last_offset;
    return !ready;
  });
  return ready;
}

}  // namespace

void LimitChecker::check(const store::View& rows, const machine::Entry& entry) {
  const std::uint64_t index = machine::applied_index(rows).value + 1;
  if (index <= index_) return;
  // A boot has replayed entries that no node had applied. They may have changed a limit and changed it back.
  if (std::exchange(index_, index) + 1 != index) {
    deliveries_.clear();
    model_.leases_by_label.clear();
  }
  now_us_ = entry.now_us;
  store::Overlay overlay(rows);
  overlay.set_epoch(index);
  for (const machine::EntryCommand& command : entry.commands) check_command(overlay, entry, command);
}

void LimitChecker::check_command(store::Overlay& rows, const machine::Entry& entry,
                                 const machine::EntryCommand& command) {
  const auto effects = std::span(entry.effects).subspan(command.first_effect, command.effect_count);
  std::map<std::string, std::optional<std::int64_t>> backlogs;
  for (const auto& queue : model_.state().queues) backlogs[queue.first] = check_backlog(rows, queue.first);
  const auto* counts = std::get_if<machine::CountsAdd>(&effects.back());
  const bool trims = counts != nullptr && counts->removed_dead_letters > 0;
  if (trims && counts->removed_dead_letters + 1 != effects.size())
    harness_.trace.violate("removed dead letters are counted", "{} of {}", counts->removed_dead_letters,
                           effects.size() - 1);

  std::vector<const machine::CursorSet*> claims;
  for (std::uint32_t ordinal = command.first_effect; const machine::Effect& effect : effects) {
    if (const auto* set = std::get_if<machine::CursorSet>(&effect); set != nullptr && check_claim(rows, *set))
      claims.push_back(set);
    if (const auto* upsert = std::get_if<machine::QueueUpsert>(&effect)) forget_changed(*upsert);
    forget_deleted(effect);
    if (const auto* added = std::get_if<machine::CountsAdd>(&effect)) check_dropped(rows, *added);
    if (const auto* insert = std::get_if<machine::DlqInsert>(&effect)) check_dead_letter(rows, *insert);
    if (const auto* removal = std::get_if<machine::DlqDelete>(&effect); removal != nullptr && trims)
      check_trimmed(rows, *removal);
    if (const Status ran = machine::run_effect(rows, effect, EntryIndex{index_}, ordinal++, now_us_); !ran)
      return harness_.trace.violate("entries can be applied", "{}", ran.error().what);
  }

  if (!claims.empty() && model_.leases_by_label.erase(claims.front()->row.worker->uuid) > 0)
    for (const machine::CursorSet* claim : claims) check_priority(rows, *claim);
  for (const auto& [name, before] : backlogs)
    if (const auto after = check_backlog(rows, name); before && after)
      check_admission(rows, *rows.find_queue(kDefaultTenant, name), effects, *before, *after);
}

// Returns whether the effect begins a lease.
bool LimitChecker::check_claim(const store::View& rows, const machine::CursorSet& set) {
  const store::CursorRow& row = set.row;
  if (!row.worker || row.lease_acquired != now_us_) return false;
  const std::string group = set.group.str();
  const auto old = store::cursor_of(rows, set.pid, group);
  if (old && old->worker == row.worker && old->lease_acquired == now_us_) return false;
  const store::Partition partition = rows.partition(set.pid).value();
  const store::Queue& queue = *rows.queue(partition.queue);
  const std::int64_t last = row.on_redriven() ? row.redrive->batch_end : row.batch_end.value();
  const bool is_empty =
      !row.on_redriven() && last == row.committed;  // a streams runner holds an idle partition
  const std::int64_t first = is_empty ? last + 1 : row.attempt_offset.value();
  const bool is_filtered = row.matches && !row.on_redriven();
  const std::int64_t leased =
      is_filtered ? static_cast<std::int64_t>(row.matches->count(first, last)) : last - first + 1;
  const std::int64_t messages = row.lease_conflated ? 1 : leased;
  const std::string what = fmt::format("{} claims {}/{} offsets {} to {} at {}", group, queue.name,
                                       rows.partition_name(set.pid), first, last, now_us_);
  Trace& trace = harness_.trace;
  trace.note("model", "{}", what);
  if (old && old->held()) trace.violate("a held partition delivers nothing", "{}", what);
  if (is_leased(old, now_us_)) trace.violate("leases are exclusive", "{}", what);
  if (queue.row->pauses.stops(group) || queue.row->pauses.stops(set.pid))
    trace.violate("a pause stops deliveries", "{}", what);
  if (!is_empty && !row.on_redriven() &&
      is_delayed({queue.name, std::string(rows.partition_name(set.pid))}, *queue.row, last))
    trace.violate("no message is delivered before its delay", "{}", what);
  // The actor of a filtered group checks what that passes.
  if (old && !row.on_redriven() && !is_filtered && first > std::max(old->committed + 1, partition.log_start))
    trace.violate("delivered in order", "{}, after offset {}", what, old->committed);

  const store::DeliveryLimits limits = limits_in_force(*queue.row, group);
  if (!check_rate({queue.name, group, Pid{}}, limits.rate_limit, messages))
    trace.violate("no interval has more deliveries than rateLimit allows", "{}", what);
  if (!check_rate({queue.name, group, set.pid}, limits.partition_rate_limit, messages))
    trace.violate("no interval has more deliveries than partitionRateLimit allows", "{}", what);
  if (limits.max_concurrency == 0) return true;
  std::int32_t leases = 1;
  store::each_pid(rows, queue.id, {}, [&](Pid pid) {
    leases += is_leased(store::cursor_of(rows, pid, group), now_us_) ? 1 : 0;
    return true;
  });
  if (leases > limits.max_concurrency)
    trace.violate("maxConcurrency is never exceeded", "{}, and then has {} leases", what, leases);
  if (leases == limits.max_concurrency) count(MixedEvent::concurrency_reached);
  return true;
}

bool LimitChecker::is_delayed(const PartitionName& where, const store::QueueRow& options,
                              std::int64_t offset) const {
  if (options.delayed_processing == 0) return false;
  const auto message = model_.messages(where).find(offset);
  return message != model_.messages(where).end() &&
         message->second.ts_us + options.delayed_processing * kSecondUs > now_us_;
}

// Adds a claim, and returns whether every interval that ends with it is within the limit.
bool LimitChecker::check_rate(const Scope& scope, const store::RateLimit& limit, std::int64_t messages) {
  if (!limit.on() || messages == 0) return true;
  auto& claims = deliveries_.try_emplace(scope, Deliveries{limit, {}}).first->second.claims;
  claims.emplace_back(now_us_, messages);
  bool reached = false;
  std::int64_t beyond_burst = -limit.burst;
  for (auto claim = claims.rbegin(); claim != claims.rend(); ++claim) {
    beyond_burst += claim->second;
    const std::int64_t allowed = (now_us_ - claim->first) * limit.messages / (limit.period_ms * kMsUs);
    if (beyond_burst > allowed) return false;
    reached = reached || (beyond_burst == allowed && allowed > 0);
  }
  if (reached)
    count(std::get<Pid>(scope) == Pid{} ? MixedEvent::rate_reached : MixedEvent::partition_rate_reached);
  return true;
}

void LimitChecker::forget_changed(const machine::QueueUpsert& upsert) {
  std::erase_if(deliveries_, [&](const auto& one) {
    const auto& [queue, group, pid] = one.first;
    const store::DeliveryLimits limits = limits_in_force(upsert.row, group);
    return queue == upsert.queue &&
           one.second.limit != (pid == Pid{} ? limits.rate_limit : limits.partition_rate_limit);
  });
}

// A group or queue that takes a deleted one's name starts with all its tokens.
void LimitChecker::forget_deleted(const machine::Effect& effect) {
  const auto* queue = std::get_if<machine::QueueDelete>(&effect);
  const auto* rate = std::get_if<machine::GroupRateSet>(&effect);
  const auto* cursor = std::get_if<machine::CursorDelete>(&effect);
  std::erase_if(deliveries_, [&](const auto& one) {
    const auto& [name, group, pid] = one.first;
    if (queue != nullptr) return queue->queue == name;
    if (rate != nullptr)
      return !rate->empty_at && rate->key.queue == name && rate->key.group == group && pid == Pid{};
    return cursor != nullptr && cursor->pid == pid && cursor->group == group;
  });
}

void LimitChecker::check_dropped(const store::View& rows, const machine::CountsAdd& counts) {
  const store::QueueRow& options = *rows.find_queue(counts.tenant, counts.queue)->row;
  const bool keeps_failures = options.dead_letter_queue || options.dlq_after_max_retries ||
                              options.on_exhausted == store::OnExhausted::hold;
  if (counts.dropped > 0 && keeps_failures && !model_.has_had_history(counts.queue))
    harness_.trace.violate("a failed message is dropped only without dead letters", "{}", counts.queue);
}

// `rows` is the state after the pop.
void LimitChecker::check_priority(const store::View& rows, const machine::CursorSet& claim) {
  const store::Queue& served = *rows.queue(rows.partition(claim.pid).value().queue);
  for (const auto& queue : model_.state().queues) {
    const store::Queue* found = rows.find_queue(kDefaultTenant, queue.first);
    if (found == nullptr || !found->row || found->row->namespace_name != served.row->namespace_name) continue;
    if (model_.has_had_history(queue.first)) continue;  // it is served last after a failed read of the lake
    const store::Queue& other = *found;
    if (other.row->priority < served.row->priority && is_surely_ready(rows, other, claim.group, now_us_))
      count(MixedEvent::priority_preferred);
    if (other.row->priority > served.row->priority && is_surely_ready(rows, other, claim.group, now_us_))
      harness_.trace.violate("a queue of higher priority is served first", "{} got {} before {}",
                             claim.group.view(), served.name, other.name);
  }
}

// A consumer and an operator can still ask for a dead letter.
void LimitChecker::check_dead_letter(const store::View& rows, const machine::DlqInsert& insert) {
  const std::string& error = insert.row.error;
  if (rows.find_queue(insert.tenant, insert.queue)->row->on_exhausted == store::OnExhausted::hold &&
      insert.row.failed_at == now_us_ && !error.starts_with("rejected") &&
      !error.starts_with("dead-lettered by an operator"))
    harness_.trace.violate("a queue that holds passes no failed message", "{} offset {}: {}", insert.queue,
                           insert.row.offset, error);
}

void LimitChecker::check_trimmed(const store::View& rows, const machine::DlqDelete& removal) {
  const store::QueueRow& options = *rows.find_queue(removal.tenant, removal.queue)->row;
  const std::size_t kept = store::kDlq.count(rows, store::kDlq.prefix(removal.tenant, removal.queue));
  const std::int64_t age_us =
      now_us_ - store::kDlq.get(rows, {removal.tenant, removal.queue, removal.dlq_id}).value().failed_at;
  if (options.max_dead_letters > 0 && std::cmp_greater(kept, options.max_dead_letters))
    return count(MixedEvent::dead_letter_over_count);
  if (const std::int64_t seconds = options.dead_letter_retention_seconds;
      seconds > 0 && age_us >= seconds * kSecondUs)
    return count(MixedEvent::dead_letter_expired);
  harness_.trace.violate("only dead letters beyond a bound are removed", "one of {} in {}, after {} us", kept,
                         removal.queue, age_us);
}

// Returns the backlog, or nullopt if the queue has no maxSize or the rows do not tell.
std::optional<std::int64_t> LimitChecker::check_backlog(const store::View& rows, const std::string& name) {
  const store::Queue* queue = rows.find_queue(kDefaultTenant, name);
  if (queue == nullptr || !queue->row || queue->row->max_size == 0) return std::nullopt;
  store::Overlay complete(rows);
  if (const auto* kept = rows.backlog_counters(queue->id);
      kept != nullptr && kept->counted_end() != store::kPidEnd) {
    store::BacklogCounters counters = *kept;
    store::continue_count(rows, queue->id, counters);
    complete.put_backlog_counters(queue->id, counters);
  }
  const auto slowest = slowest_backlog(rows, *queue);
  if (!slowest) return std::nullopt;
  const std::int64_t backlog = *slowest + records_staged_for(rows, queue->row->uuid);
  if (const auto counted = store::bounded_backlog(complete, queue->id);
      !counted || counted->messages != backlog)
    harness_.trace.violate("backlog counters equal a recount", "{} counts {}, and has {}", name,
                           counted ? counted->messages : -1, backlog);
  return backlog;
}

// A Kafka batch needs room for one record, and anything else for its net change. A commit needs none.
void LimitChecker::check_admission(const store::View& rows, const store::Queue& queue,
                                   std::span<const machine::Effect> effects, std::int64_t before,
                                   std::int64_t after) {
  const auto adds_messages = [&](const machine::Effect& effect) {
    if (const auto* staged = std::get_if<machine::StagedInsert>(&effect))
      return staged->row.topic == queue.name;
    const auto* append = std::get_if<machine::Append>(&effect);
    return append != nullptr && rows.partition(append->pid).value().queue == queue.id;
  };
  if (std::ranges::none_of(effects, adds_messages)) return;
  const std::int64_t max_size = queue.row->max_size;
  const bool stages = has_effect<machine::StagedInsert>(effects);
  const bool commits = !stages && has_effect<machine::TransactorSet>(effects);
  if (before >= max_size && after <= before && !stages)
    count(commits ? MixedEvent::committed_while_full : MixedEvent::transaction_while_full);
  if (!commits && after > before &&
      (has_effect<machine::SequenceSet>(effects) ? before >= max_size : after > max_size))
    harness_.trace.violate("a full queue admits nothing", "{} went from {} to {} with a maxSize of {}",
                           queue.name, before, after, max_size);
}

}  // namespace queen::sim
