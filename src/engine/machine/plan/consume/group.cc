// Registers consumer groups and determines their conflation policy and starting offsets.
#include <algorithm>

#include "base/strings.h"
#include "machine/model/erasures.h"
#include "machine/plan/consume/pop.h"
#include "machine/plan/cycle.h"
#include "machine/plan/implicit_queue.h"

namespace queen::machine::detail {
namespace {

// Returns the consumer group's row that this pop would register. The default group (kQueueMode) never
// conflates, that is, skips to the newest message.
store::GroupRow registration(const Cycle& cycle, const PopTarget& target) {
  const PopCommand& pop = target.pop;
  // A pop by namespace or task carries one group UUID but may register the group on many queues, so a UUID is
  // derived for each.
  const Uuid uuid = pop.labels ? derived_uuid(pop.group_uuid, target.name, 0) : pop.group_uuid;
  store::GroupRow row = new_group(cycle, pop.group, uuid, pop.subscription);
  row.conflation = pop.group != kQueueMode && pop.conflation.value_or(false);
  if (pop.share) row.kind = store::GroupKind::share;
  row.filter = pop.filter;
  return row;
}

void resolve_names(const View& view, PopTarget& target) {
  const store::Queue* queue = view.find_queue(target.tenant, target.name);
  if (queue == nullptr || !queue->row) return;
  target.queue = queue;
  target.group = view.find_group(queue->id, target.pop.group);
  if (target.group != nullptr && target.group->row) target.registration = &*target.group->row;
  if (target.pop.partition) target.pinned = view.find_partition(queue->id, *target.pop.partition);
}

// Checks the limits on a new consumer group of the queue, and returns the error if it exceeds one. The
// group's index of partitions with messages to deliver may get every partition at once, so the memory for
// that is reserved beforehand.
std::optional<RequestError> reserve_registration(Cycle& cycle, const store::Queue& queue,
                                                 std::string_view group) {
  const std::size_t key_bytes = store::kGroups.key(queue.tenant, queue.name, group).size();
  if (key_bytes > store::kKeyBytesMax) return key_too_long(Keyspace::groups, key_bytes);

  const std::size_t groups_max = cycle.budget->groups_max();
  const store::QueueCounters counters = cycle.view.counters(queue.id);
  if (std::cmp_greater_equal(counters.groups, groups_max))
    return RequestError{ErrorCode::too_many_groups,
                        fmt::format("queue {} has reached QUEEN_GROUPS_PER_QUEUE_MAX ({}); use one of its "
                                    "consumer groups, or delete one",
                                    queue.name, groups_max)};
  return cycle.budget->reserve_group(static_cast<std::size_t>(counters.partitions));
}

// Registers the pop's group with `row`, and creates the cursors that PopCommand::starts asks for. Returns
// false if the command is rejected.
bool register_target(Cycle& cycle, PopTarget& target, const store::GroupRow& row) {
  if (!register_group(cycle, {target.queue->tenant, target.queue->name, target.pop.group, row})) return false;
  resolve_names(cycle.view, target);

  const std::vector<std::int64_t>& starts = target.pop.starts;
  if (!starts.empty() && cycle.reject(cycle.budget->reserve_cursors(starts.size()))) return false;
  for (std::size_t number = 0; number < starts.size(); ++number) {
    const auto pid = cycle.view.find_partition(target.queue->id, std::to_string(number));
    if (!pid || cycle.view.cursor(*pid, target.group_id())) continue;
    const store::Partition partition = cycle.view.partition(*pid).value();
    const std::int64_t start = std::clamp(starts[number], store::first_readable(*target.queue, partition),
                                          partition.last_offset + 1);
    cycle.emit(target.set_cursor(*pid, moved_to(std::nullopt, start - 1, cycle.now)));
  }
  return true;
}

// Registers the consumer group of a pop that names a partition and wants only its newest message, and gives
// the group a cursor in every partition of the queue. It changes nothing if finding any cursor's offset needs
// a read from disk first. If there are too many partitions for one command, no cursors are created, and the
// group's registration says where it starts.
void register_pinned(Cycle& cycle, PopTarget& target, PopOutcome& out) {
  store::GroupRow row = registration(cycle, target);
  // Writing a cursor costs as much as indexing this many partitions.
  constexpr std::size_t kVisitsPerCursor = 4;
  row.seeded = std::cmp_less_equal(cycle.view.counters(target.queue->id).partitions,
                                   cycle.view.index_step() / kVisitsPerCursor);
  if (!row.seeded) {
    register_target(cycle, target, row);
    return;
  }

  PopTarget registered = target;
  registered.registration = &row;
  std::vector<std::pair<Pid, store::CursorRow>> cursors;
  store::each_pid(cycle.view, target.queue->id, {}, [&](Pid pid) {
    if (cycle.view.cursor(pid, target.group_id())) return true;
    ColdRead cold_read;
    if (const auto cursor =
            first_cursor(cycle, registered, pid, cycle.view.partition(pid).value(), cold_read))
      cursors.emplace_back(pid, *cursor);
    else
      out.cold_reads.push_back(cold_read);
    return true;
  });

  if (!out.cold_reads.empty() || cycle.reject(cycle.budget->reserve_cursors(cursors.size()))) return;
  if (!register_target(cycle, target, row)) return;
  for (const auto& [pid, cursor] : cursors) cycle.emit(target.set_cursor(pid, cursor));
}

bool pinned_registers(const Cycle& cycle, const PopTarget& target) {
  const PopCommand& pop = target.pop;
  if (target.registration || !target.queue || pop.group == kQueueMode || !pop.conflation.value_or(false))
    return false;
  return !target.pinned || !cycle.view.cursor(*target.pinned, target.group_id());
}

std::optional<RequestError> check_target(const PopTarget& target) {
  if (target.group != nullptr && target.group->commits_offsets())
    return RequestError{
        ErrorCode::conflict,
        fmt::format("group {} is a Kafka consumer group of {}, so it cannot lease messages; use "
                    "another name, or delete the group",
                    target.pop.group, target.name)};
  if (!target.pop.share) return std::nullopt;
  if (!target.queue || target.options().uuid != target.pop.queue_uuid)
    return RequestError{ErrorCode::not_found, fmt::format("topic {} has been deleted", target.name)};
  return std::nullopt;
}

// Returns an error if, in any partition, the group's next record has been through Kafka compaction, because
// pops cannot read such records. Every later pop of the group repeats the check, so the partition that failed
// it last is checked first.
std::optional<RequestError> check_bases(Cycle& cycle, const PopTarget& target) {
  const auto check = [&](Pid pid) {
    return check_next_in_log(cycle, target, pid, cycle.view.cursor(pid, target.group_id()));
  };

  Pid& known = cycle.hints.compacted_partition(target.queue->hash);
  if (tenants_queue_of(cycle.view, target.tenant, known) == target.queue)
    if (auto error = check(known)) return error;
  for (const auto& [pid, base] : bases_of(cycle.view, *target.queue))
    if (auto error = check(pid)) {
      known = pid;
      return error;
    }
  return std::nullopt;
}

// Registers the group of a pop that has a filter, or makes sure that the group has that filter.
std::optional<RequestError> apply_filter(Cycle& cycle, PopTarget& target) {
  const PopCommand& pop = target.pop;
  if (!target.queue)
    return RequestError{ErrorCode::queue_not_found,
                        fmt::format("queue {} does not exist; configure it, or push to it", target.name)};
  if (target.registration && target.registration->filter == pop.filter) return std::nullopt;

  if (target.group != nullptr && !pop.replaces_filter)
    return RequestError{
        ErrorCode::where_mismatch,
        fmt::format("group {} has {}; leave out where, or change the group's subscription", pop.group,
                    target.filtered() ? "the filter " + target.registration->filter : "no filter")};

  GroupUpsert group{target.queue->tenant, target.queue->name, pop.group,
                    target.registration ? *target.registration : registration(cycle, target)};
  if (target.registration) {
    if (auto error = replace_filter(cycle, std::move(group), pop.filter)) return error;
    resolve_names(cycle.view, target);
    return std::nullopt;
  }

  if (auto error = check_filter(cycle.view, group)) return error;
  if (auto error = check_bases(cycle, target)) return error;
  register_target(cycle, target, group.row);
  return cycle.rejection;
}

void create_queue(Cycle& cycle, const Command& command, PopTarget& target) {
  const PopCommand& pop = target.pop;
  cycle.emit(QueueUpsert{std::string(target.tenant), pop.queue,
                         implicit_queue(cycle, command, pop.queue, pop.queue_uuid)});
  resolve_names(cycle.view, target);
}

// Decides whether the pop conflates (gets only the newest message of a partition), and reports in `out` if
// the request asked for the opposite.
void decide_policy(PopTarget& target, PopOutcome& out) {
  const bool named = target.pop.group != kQueueMode;
  const bool requested = target.pop.conflation.value_or(false);
  // Decides whether only the newest message of each partition is delivered (conflation). A registered group
  // keeps its stored setting. If the queue does not exist yet, the requested setting is reported, since the
  // group would be registered with it.
  const bool effective = target.registration ? target.registration->conflation : requested && !target.queue;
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

bool register_group(Cycle& cycle, GroupUpsert group) {
  if (cycle.rejection) return false;
  const store::Queue& queue = *cycle.view.find_queue(group.tenant, group.queue);
  if (cycle.reject(reserve_registration(cycle, queue, group.group))) return false;
  cycle.emit(std::move(group));
  return true;
}

std::optional<RequestError> prepare_target(Cycle& cycle, const Command& command, PopTarget& target,
                                           PopOutcome& out) {
  const PopCommand& pop = target.pop;
  resolve_names(cycle.view, target);
  if (auto error = check_target(target)) return error;

  if (!pop.labels && (!pop.filter.empty() || pop.replaces_filter)) {
    if (!target.queue && pop.replaces_filter) create_queue(cycle, command, target);
    if (auto error = apply_filter(cycle, target)) return error;
  } else if (pop.partition) {
    if (pinned_registers(cycle, target)) register_pinned(cycle, target, out);
  } else if (pop.labels) {
    if (!target.registration) return RequestError{ErrorCode::not_found, "the group is not registered"};
  } else {
    if (!target.queue) create_queue(cycle, command, target);
    if (!target.registration) {
      if (auto error = check_bases(cycle, target)) return error;
      register_target(cycle, target, registration(cycle, target));
    }
  }

  decide_policy(target, out);
  out.filtered = !pop.labels && target.filtered();
  return std::nullopt;
}

void register_in_step(Cycle& cycle, PopTarget target, PopOutcome& out, RegistrationStep& step) {
  resolve_names(cycle.view, target);
  if (target.registration || check_target(target) || check_bases(cycle, target)) return;

  // Count the partitions that registering the group will add to its index of partitions with messages to
  // deliver. A group that starts after the last push adds none; see may_have_ready() and recount_group().
  const store::GroupRow row = registration(cycle, target);
  const store::QueueCounters queue = cycle.view.counters(target.queue->id);
  const bool indexes = target.group != nullptr || (target.options().max_size > 0 && queue.groups == 0) ||
                       queue.last_push_us >= store::subscription_start_us(row);
  const std::size_t partitions = indexes ? static_cast<std::size_t>(queue.partitions) : 0;

  if (auto refusal = reserve_registration(cycle, *target.queue, target.pop.group)) {
    if (!step.refusal) step.refusal = std::move(refusal);
    return;
  }
  const bool fits =
      step.visits == 0 || partitions == 0 || step.visits + partitions <= cycle.view.index_step();
  if (!fits) {
    step.more = true;
    return;
  }

  cycle.emit(GroupUpsert{target.queue->tenant, target.queue->name, target.pop.group, row});
  step.visits += partitions;
  resolve_names(cycle.view, target);
  decide_policy(target, out);
}

std::optional<RequestError> check_next_in_log(const Cycle& cycle, const PopTarget& target, Pid pid,
                                              const std::optional<store::CursorRow>& cursor) {
  if (!store::kBases.contains(cycle.view, pid)) return std::nullopt;

  GroupStart start{cursor ? cursor->committed + 1 : 0};
  if (!cursor)
    start.since_us = store::subscription_start_us(target.registration ? *target.registration
                                                                      : registration(cycle, target));
  if (const auto number = to_number<std::size_t>(cycle.view.partition_name(pid));
      !cursor && !target.registration && number && *number < target.pop.starts.size())
    start = {target.pop.starts[*number]};

  auto error = check_starts_in_log(cycle.view, pid, target.pop.group, start);
  if (error && target.pop.share)
    error->error += ", with share.auto.offset.reset=latest or kafka-share-groups.sh --reset-offsets";
  return error;
}

std::optional<store::CursorRow> first_cursor(const Cycle& cycle, const PopTarget& target, Pid pid,
                                             const store::Partition& partition, ColdRead& cold_read) {
  store::CursorRow row;
  row.created_at = cycle.now;
  const store::GroupRow group = target.registration ? *target.registration : registration(cycle, target);

  row.committed = store::first_readable(*target.queue, partition) - 1;
  if (target.pop.group == kQueueMode || group.mode == store::GroupMode::all) return row;

  row.committed = partition.last_offset;
  if (!target.registration && group.mode == store::GroupMode::from_now) return row;

  const auto first = first_retained_since(cycle.view, target.pop.cold, {pid, target.queue->hash, partition},
                                          store::subscription_start_us(group), cold_read);
  if (!first) return std::nullopt;
  row.committed = *first - 1;
  return row;
}

std::int64_t first_unerased(const View& view, const store::Queue& queue, Pid pid,
                            const store::Partition& partition) {
  const std::int64_t readable = store::first_readable(queue, partition);
  if (readable == partition.log_start) return readable;

  const auto erasure = find_erasure(view, queue.tenant, queue.name, view.partition_name(pid));
  if (!erasure || erasure->partition_created_at != partition.created_at) return readable;
  return std::min(static_cast<std::int64_t>(erasure->end_offset), partition.log_start);
}

std::optional<std::int64_t> first_retained_since(const View& view, const ColdData& known,
                                                 const PartitionAt& at, std::int64_t since,
                                                 ColdRead& cold_read) {
  const store::Partition& partition = at.row;
  const std::int64_t oldest = store::first_readable(view, partition);
  const store::TimestampSearch found = store::search_timestamp(view, at.pid, partition, oldest, since);
  if (!found.cold) return found.offset;

  cold_read = {.kind = ColdRead::Kind::start,
               .pid = at.pid,
               .queue_id = at.queue_id,
               .from = oldest,
               .to = partition.rows_start - 1,
               .since_us = since};
  for (const ColdStart& start : known.starts) {
    if (start.cold_read.kind != cold_read.kind || start.cold_read.pid != at.pid ||
        start.cold_read.since_us != since)
      continue;
    // A search on disk for the first message from the time `since` on covers only the appends that had been
    // evicted from memory when it ran. If it found none and more have been evicted since, ignore its result,
    // because one of those may match.
    if (start.offset > start.cold_read.to && start.cold_read.to < cold_read.to) continue;
    return std::clamp(start.offset, oldest, partition.last_offset + 1);
  }
  return std::nullopt;
}

}  // namespace queen::machine::detail
