#include "store/typed/backlog.h"

#include "store/schema/tables.h"
#include "store/typed/lookups.h"

namespace queen::store {
namespace {

std::int64_t retained_from(const Partition& partition, std::int64_t offset) {
  return std::max<std::int64_t>(partition.last_offset + 1 - std::max(offset, partition.log_start), 0);
}

std::int64_t behind_cursor(const Partition& partition, const CursorRow& cursor) {
  return retained_from(partition, cursor.committed + 1) +
         (cursor.redrive ? static_cast<std::int64_t>(cursor.redrive->waiting) : 0);
}

std::int64_t registered_backlog(const View& view, Pid pid, const Partition& partition, GroupId group) {
  if (const auto cursor = view.cursor(pid, group)) return behind_cursor(partition, *cursor);
  const std::int64_t since = subscription_start_us(*view.group(group)->row);
  if (partition.last_created_at < since) return 0;
  return retained_from(partition, estimated_start(view, pid, partition, since));
}

std::int64_t unregistered_backlog(const View& view, Pid pid, const Partition& partition,
                                  const BacklogCounters& counters) {
  std::optional<std::int64_t> most;
  view.each_cursor(pid, [&](const Group& group, const CursorRow& cursor) {
    if (!group.row) most = std::max(most.value_or(0), behind_cursor(partition, cursor));
    return true;
  });
  return most.value_or(counters.groups.empty() ? retained_from(partition, 0) : 0);
}

constexpr BacklogCounters::Count kUncounted{0, Pid{}};

}  // namespace

void continue_count(const View& view, QueueId queue, BacklogCounters& counters, std::size_t visits) {
  auto pid = view.next_partition(queue, counters.counted_end());
  for (std::size_t done = 0; pid && done < visits;) {
    const Partition partition = view.partition(*pid).value();
    const bool all_cursors = *pid >= counters.unregistered.end;
    if (all_cursors) {
      counters.unregistered.messages += unregistered_backlog(view, *pid, partition, counters);
      ++done;
    }
    for (auto& [id, count] : counters.groups) {
      if (*pid >= count.end) count.messages += registered_backlog(view, *pid, partition, id);
      if (*pid >= count.end || all_cursors) ++done;
    }
    pid = view.next_partition(queue, Pid{pid->value + 1});
  }

  const Pid end = pid.value_or(kPidEnd);
  counters.unregistered.end = std::max(counters.unregistered.end, end);
  for (auto& [id, count] : counters.groups) count.end = std::max(count.end, end);
}

std::optional<BoundedBacklog> bounded_backlog(const View& view, QueueId queue) {
  const BacklogCounters* counters = view.backlog_counters(queue);
  if (counters == nullptr) return std::nullopt;

  BoundedBacklog out{view.queue(queue)->row->max_size, counters->unregistered.messages};
  for (const auto& [id, count] : counters->groups) {
    const std::int64_t messages = count.messages;
    if (messages < out.messages) continue;
    const Group* group = view.group(id);
    if (messages > out.messages || out.slowest == nullptr || group->name.view() < out.slowest->name.view())
      out.slowest = group;
    out.messages = messages;
  }

  for (const auto& [producer_id, records] : counters->staged) out.staged += records;
  out.messages += out.staged;
  out.counting = counters->counted_end() != kPidEnd;
  return out;
}

std::optional<BoundedBacklog> bounded_backlog(const View& view, std::string_view tenant,
                                              std::string_view queue) {
  const Queue* found = view.find_queue(tenant, queue);
  return found != nullptr ? bounded_backlog(view, found->id) : std::nullopt;
}

// Rows that do not decode are skipped instead of ending the process, because a boot and `queenctl data
// verify` call this on rows that may be damaged.
std::optional<BacklogCounters> count_backlog(const View& view, const Queue& queue, std::size_t visits) {
  if (!queue.row || queue.row->max_size <= 0) return std::nullopt;

  BacklogCounters out{.unregistered = kUncounted};
  for (const Bytes& key : kGroups.keys_of_queue(view, queue.tenant, queue.name))
    if (const Group* group = view.find_group(queue.id, kGroups.parse_last(key).value_or(""));
        group != nullptr && group->row)
      out.groups.emplace_back(group->id, kUncounted);
  std::sort(out.groups.begin(), out.groups.end());
  continue_count(view, queue.id, out, visits);

  view.scan(Keyspace::staged, kStaged.prefix(queue.tenant, ""), {}, [&](BytesView key, BytesView value) {
    if (staged_topic(value) != queue.name) return true;
    const auto name = kStaged.parse(key);
    if (const auto row = decode_row<StagedRow>(value); name && row)
      count_staged(out, queue, name->producer_id, *row, 1);
    return true;
  });
  return out;
}

void recount_group(View& view, const Group& group) {
  const BacklogCounters* current = view.backlog_counters(group.queue);
  if (current == nullptr) return;

  BacklogCounters counters = *current;
  auto& groups = counters.groups;
  groups.erase(
      std::remove_if(groups.begin(), groups.end(), [&](const auto& one) { return one.first == group.id; }),
      groups.end());
  if (groups.empty() || view.cursor_count(group.id) > 0) counters.unregistered = kUncounted;
  if (group.row)
    groups.emplace_back(group.id, may_have_ready(view, group) ? kUncounted : BacklogCounters::Count{});

  continue_count(view, group.queue, counters, view.index_step());
  std::sort(groups.begin(), groups.end());
  view.put_backlog_counters(group.queue, std::move(counters));
}

void count_staged(BacklogCounters& counters, const Queue& queue, std::int64_t producer_id,
                  const StagedRow& row, int sign) {
  // Do not count records that were written to an earlier, deleted topic of this name: their transaction never
  // commits them.
  if (row.topic_id != queue.row->uuid) return;
  std::int64_t& records = counters.staged[producer_id];
  for (const StagedAppend& append : row.appends)
    records += sign * static_cast<std::int64_t>(AppendIds{append.hashes}.count());
  if (records == 0) counters.staged.erase(producer_id);
}

std::int64_t counted_from_us(const View& view, Pid pid, const Partition& partition) {
  const BacklogCounters* counters = view.backlog_counters(partition.queue);
  if (counters == nullptr || !partition.oldest_live_at) return kNever;
  std::int64_t from_us = kNever;
  for (const auto& [id, count] : counters->groups) {
    const std::int64_t since = subscription_start_us(*view.group(id)->row);
    if (since > *partition.oldest_live_at && !view.cursor(pid, id)) from_us = std::min(from_us, since);
  }
  return from_us;
}

void BacklogUpdate::add(BacklogCounters& counters, int sign) const {
  const auto partition = view_.partition(pid_);
  if (!partition) return;
  for (auto& [id, count] : counters.groups) {
    if ((id == group_ || group_ == GroupId{}) && pid_ < count.end)
      count.messages += sign * registered_backlog(view_, pid_, *partition, id);
    if (id == group_) return;
  }
  if (pid_ < counters.unregistered.end)
    counters.unregistered.messages += sign * unregistered_backlog(view_, pid_, *partition, counters);
}

// Writes the queue's updated backlog counts. While the store is still counting the queue in the background,
// they are written even if unchanged, so that the planner's view gets its own copy. Otherwise that view would
// see the background count add this partition without the change that is planned but not yet applied.
void BacklogUpdate::finish() {
  add(*counters_, 1);
  if (*counters_ != *view_.backlog_counters(queue_) || counters_->counted_end() != kPidEnd)
    view_.put_backlog_counters(queue_, std::move(counters_));
}

}  // namespace queen::store
