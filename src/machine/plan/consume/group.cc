// Registers consumer groups and determines their conflation policy and starting offsets.
#include <algorithm>

#include "machine/plan/consume/pop.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {
namespace {

// Returns the group row that this pop would register. Queue mode never conflates.
store::GroupRow registration(const Cycle& cycle, const PopTarget& target) {
  const PopCommand& pop = target.pop;
  // A discovery pop carries one id but may register on many queues.
  const Uuid uuid = pop.labels ? derived_uuid(pop.group_uuid, target.name, 0) : pop.group_uuid;
  store::GroupRow row = new_group(cycle, pop.group, uuid, pop.subscription);
  row.conflation = pop.group != kQueueMode && pop.conflation.value_or(false);
  return row;
}

bool register_target(Cycle& cycle, const PopTarget& target) {
  return register_group(
      cycle, {std::string(target.tenant), std::string(target.name), target.pop.group, *target.group});
}

// A conflating pinned pop registers its group and creates a cursor in every existing partition. It emits
// nothing if any partition needs a cold read.
void register_pinned(Cycle& cycle, PopTarget& target, PopOutcome& out) {
  target.group = registration(cycle, target);
  target.group->seeded = true;
  std::vector<Pid> pids;
  cycle.view.scan(Keyspace::queue_partitions, store::queue_partitions_prefix(target.tenant, target.name), {},
                  [&](BytesView key, BytesView) {
                    if (const auto pid = store::parse_queue_partition_key(key)) pids.push_back(*pid);
                    return true;
                  });
  std::vector<CursorSet> cursors;
  for (const Pid pid : pids) {
    if (must(cursor_row(cycle.view, pid, target.pop.group))) continue;
    const auto partition = must(partition_row(cycle.view, pid));
    INVARIANT(partition.has_value(), "partition {} of queue {} has no row", pid.value, target.name);
    ColdRead cold_read;
    const auto cursor = first_cursor(cycle, target, pid, *partition, cold_read);
    if (cursor)
      cursors.push_back({pid, target.pop.group, *cursor, 0, target.queue_id});
    else
      out.cold_reads.push_back(cold_read);
  }
  if (!out.cold_reads.empty()) return target.group.reset();
  if (!register_target(cycle, target)) return;
  for (CursorSet& cursor : cursors) cycle.emit(std::move(cursor));
}

bool pinned_registers(const Cycle& cycle, const PopTarget& target) {
  const PopCommand& pop = target.pop;
  if (target.group || !target.queue || pop.group == kQueueMode || !pop.conflation.value_or(false))
    return false;
  return !target.pinned || !must(cursor_row(cycle.view, *target.pinned, pop.group));
}

void decide_policy(PopTarget& target, PopOutcome& out) {
  const bool named = target.pop.group != kQueueMode;
  const bool requested = target.pop.conflation.value_or(false);
  // If the queue does not exist, report the setting that registration would store.
  const bool effective = target.group ? target.group->conflation : requested && !target.queue;
  target.conflation = named && effective;
  out.conflation = out.conflation || target.conflation;
  const bool conflict = target.pop.conflation.has_value() && requested != target.conflation;
  out.conflation_conflict = out.conflation_conflict || conflict;
}

}  // namespace

store::GroupRow new_group(const Cycle& cycle, std::string_view group, const Uuid& uuid,
                          const Subscription& subscription) {
  store::GroupRow row;
  row.uuid = uuid;
  row.registered_at = cycle.now;
  if (group == kQueueMode) return row;
  row.mode = static_cast<store::GroupMode>(subscription.mode);
  if (row.mode == store::GroupMode::timestamp)
    row.subscription_ts = subscription.from_now ? cycle.now : subscription.from_us;
  return row;
}

// The group may get a pending row for every partition at once, so their memory is checked beforehand.
bool register_group(Cycle& cycle, GroupUpsert group) {
  if (cycle.rejection) return false;
  const std::size_t groups_max = cycle.budget->groups_max();
  const Bytes queue = store::queue_key(group.tenant, group.queue);
  if (count_rows(cycle.view, Keyspace::groups, queue, groups_max) >= groups_max)
    return !cycle.reject(
        RequestError{ErrorCode::too_many_groups,
                     fmt::format("queue {} has reached QUEEN_GROUPS_PER_QUEUE_MAX ({}); use one of its "
                                 "consumer groups, or delete one",
                                 group.queue, groups_max)});
  if (cycle.reject(cycle.budget->reserve_group(count_rows(cycle.view, Keyspace::queue_partitions, queue))))
    return false;
  cycle.emit(std::move(group));
  return true;
}

void prepare_target(Cycle& cycle, PopTarget& target, PopOutcome& out) {
  const PopCommand& pop = target.pop;
  target.queue = must(queue_row(cycle.view, target.tenant, target.name));
  target.group = must(group_row(cycle.view, target.tenant, target.name, pop.group));
  if (pop.partition) {
    target.pinned = must(pid_of(cycle.view, target.tenant, target.name, *pop.partition));
    if (pinned_registers(cycle, target)) register_pinned(cycle, target, out);
  } else {
    if (!target.queue) {
      target.queue = implicit_queue(pop.queue, pop.queue_uuid, cycle.now);
      cycle.emit(QueueUpsert{std::string(target.tenant), pop.queue, *target.queue});
    }
    if (!target.group) {
      target.group = registration(cycle, target);
      register_target(cycle, target);
    }
  }
  decide_policy(target, out);
}

std::optional<store::CursorRow> first_cursor(const Cycle& cycle, const PopTarget& target, Pid pid,
                                             const store::PartitionRow& partition, ColdRead& cold_read) {
  store::CursorRow row;
  row.created_at = cycle.now;
  const store::GroupRow group = target.group ? *target.group : registration(cycle, target);
  row.committed = partition.log_start - 1;
  if (target.pop.group == kQueueMode || group.mode == store::GroupMode::all) return row;
  row.committed = partition.last_offset;
  if (!target.group && group.mode == store::GroupMode::from_now) return row;
  const auto first = first_retained_since(cycle.view, target.pop.cold, {pid, target.queue_id, partition},
                                          subscription_start_us(group), cold_read);
  if (!first) return std::nullopt;
  row.committed = *first - 1;
  return row;
}

std::optional<std::int64_t> first_retained_since(const View& view, const ColdData& known,
                                                 const PartitionAt& at, std::int64_t since,
                                                 ColdRead& cold_read) {
  const store::PartitionRow& partition = at.row;
  const TimestampSearch found = search_timestamp(view, at.pid, partition, partition.log_start, since);
  if (!found.cold) return found.offset;
  cold_read = {
      ColdRead::Kind::start, at.pid, at.queue_id, partition.log_start, partition.rows_start - 1, since, 0};
  for (const ColdStart& start : known.starts) {
    if (start.cold_read.kind != cold_read.kind || start.cold_read.pid != at.pid ||
        start.cold_read.since_us != since)
      continue;
    // The earlier read found no match, and more rows have been evicted since.
    if (start.offset > start.cold_read.to && start.cold_read.to < cold_read.to) continue;
    return std::max(start.offset, partition.log_start);
  }
  return std::nullopt;
}

}  // namespace queen::machine::detail
