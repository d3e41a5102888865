#include "query/stats/partition_report.h"

#include <algorithm>
#include <map>

#include "query/read/reader.h"
#include "query/state/partition_stats.h"
#include "query/stats/stalls.h"
#include "store/typed/pacing.h"

namespace queen::query {
namespace {

struct GroupReporter {
  const store::View& view;
  const store::Queue& queue;
  const PartitionReport& partition;

  std::vector<PausedBy> paused_by(std::string_view group) const {
    std::vector<PausedBy> out;
    if (queue.row->pauses.queue) out.push_back(PausedBy::queue);
    if (queue.row->pauses.of_group(group)) out.push_back(PausedBy::group);
    if (queue.row->pauses.of_partition(partition.pid)) out.push_back(PausedBy::partition);
    return out;
  }

  // Returns the message that the consumer group is processing or will get next, if any. Dead letters that
  // were returned to the group (redriven) come first, unless the group has a live lease on other messages.
  std::optional<GroupReport::Head> head_of(const CursorState& cursor, bool conflating) const {
    if (cursor.lease_expires && cursor.on_redriven)
      return GroupReport::Head{.offset = cursor.leased_from, .redriven = true};
    if (cursor.redriven > 0 && !cursor.lease_expires)
      if (const auto first =
              store::kRedriven.first(view, store::kRedriven.prefix(partition.pid, cursor.group.view())))
        return GroupReport::Head{.offset = first->offset, .redriven = true};

    if (cursor.unread(partition.row) == 0) return std::nullopt;
    if (conflating)
      return GroupReport::Head{cursor.lease_expires ? cursor.leased_to : partition.row.last_offset};
    return GroupReport::Head{cursor.next(partition.row)};
  }

  DeliveryState state_of(const GroupReport& group, const store::CursorRow& row) const {
    if (!group.paused_by.empty()) return DeliveryState::paused;
    if (row.held()) return DeliveryState::held;
    if (group.in_base) return DeliveryState::unreadable;
    if (!group.head) return DeliveryState::caught_up;
    if (group.lease && !group.lease->expired) return DeliveryState::leased;
    if (row.retry_at > partition.now_us) return DeliveryState::retry_delay;
    return group.ready_at ? DeliveryState::delayed : DeliveryState::ready;
  }

  void add_throttle(GroupReport& group, const store::CursorRow& row) const {
    const store::Throttle throttle = store::throttle_of(
        store::allowance_of(view, queue, group.name, partition.now_us), row, partition.now_us);
    if (!throttle) return;

    using enum store::Throttle::Limit;
    if (throttle.limit != concurrency)
      group.ready_at = std::max(group.ready_at.value_or(0), throttle.until_us);

    if (group.state != DeliveryState::ready) return;
    group.state = DeliveryState::throttled;
    group.limit = throttle.limit == concurrency  ? Limit::concurrency
                  : throttle.limit == group_rate ? Limit::group_rate
                                                 : Limit::partition_rate;
  }

  GroupReport report(const CursorState& cursor) const {
    const store::Group& group = *view.find_group(queue.id, cursor.group);
    const store::CursorRow row = view.cursor(partition.pid, group.id).value_or(store::CursorRow{});

    GroupReport out;
    out.name = cursor.group.str();
    out.paused_by = paused_by(out.name);
    out.in_base = is_stuck_in_base(view, partition.pid, partition.row, group);
    out.offset = cursor.next(partition.row);
    out.processing = cursor.processing();
    out.pending = cursor.backlog(partition.row) - out.processing;

    out.head = head_of(cursor, group.row && group.row->conflation);
    if (row.held()) {
      out.head = GroupReport::Head{.offset = row.held_offset(), .redriven = row.on_redriven()};
      out.limit = Limit::hold;
    }
    if (row.worker)
      out.lease = GroupReport::Lease{.id = *row.worker,
                                     .first = cursor.leased_from,
                                     .last = cursor.leased_to,
                                     .acquired_at = row.lease_acquired.value_or(0),
                                     .expires_at = row.lease_expires.value_or(0),
                                     .expired = !cursor.lease_expires};

    if (out.head) {
      out.attempts = attempts_at(row, partition.row, out.head->offset, partition.now_us);
      const std::int64_t due_at =
          out.head->redriven ? 0 : store::delayed_until(view, partition.pid, partition.row, out.offset);
      const std::int64_t ready_at =
          std::max({due_at, row.lease_expires.value_or(0), row.retry_at.value_or(0)});
      if (ready_at > partition.now_us && !row.held()) out.ready_at = ready_at;
    }

    out.state = state_of(out, row);
    if (out.head && !row.held() && out.state != DeliveryState::leased && !group.commits_offsets())
      add_throttle(out, row);
    return out;
  }
};

RequestResult<PartitionReport> report_rows(const store::SharedStore& store, Clock& clock,
                                           const PartitionQuery& query) {
  const auto view = store.read();
  const store::Queue* queue = view->find_queue(query.tenant, query.queue);
  if (queue == nullptr || !queue->row) return RequestError{ErrorCode::not_found, "there is no such queue"};
  const auto pid = view->find_partition(queue->id, query.partition);
  if (!pid) return RequestError{ErrorCode::not_found, "the queue has no such partition"};

  PartitionReport out;
  out.pid = *pid;
  out.row = view->partition(*pid).value();
  out.first_readable = store::first_readable(*queue, out.row);
  out.now_us = log_time_us(view, clock);
  CursorReader reader(view, *queue);
  const CursorStates& cursors = reader.read(view, *pid, out.row, out.now_us);
  out.stats = message_stats(out.row, cursors);

  // Report every consumer group of the queue. One for which read() returned no cursor has nothing to read in
  // the partition, and is shown at the partition's end.
  std::map<std::string_view, CursorState> groups;
  for (const CursorState& cursor : cursors) groups.emplace(cursor.group.view(), cursor);
  for (const auto& one : reader.registered())
    groups.emplace(one.group.view(), CursorState{.group = one.group, .committed = out.row.last_offset});

  for (const auto& [name, cursor] : groups) {
    if (query.group && query.group != name) continue;
    out.truncated = out.groups.size() == PartitionReport::kGroupsMax;
    if (!out.truncated) out.groups.push_back(GroupReporter{view, *queue, out}.report(cursor));
  }
  if (query.group && out.groups.empty())
    return RequestError{ErrorCode::not_found, "no such group reads the partition"};
  return out;
}

}  // namespace

RequestResult<PartitionReport> report_partition(const Reader& reader, Clock& clock,
                                                const PartitionQuery& query) {
  auto out = report_rows(reader.store(), clock, query);
  if (!out) return out;

  each_row(reader.store(), store::kDlqByPos, store::kDlqByPos.prefix(out->pid),
           [&](const std::vector<Uuid>& ids) { out->stats.dead_letter += std::ssize(ids); });

  // Read the next message of each consumer group from the log, now that the store's lock is released.
  for (GroupReport& group : out->groups) {
    if (!group.head) continue;
    const auto offset = static_cast<std::uint64_t>(group.head->offset);
    Messages read = reader.range(out->pid, store::queue_hash(query.tenant, query.queue), offset, offset, 1);
    if (read.messages.empty()) read = reader.redriven_copies(out->pid, group.name, offset, offset, 1);
    if (read.messages.empty()) {
      // The group's next message could not be read. Report it as unreadable only if it should still exist,
      // because retention may have removed it since the cursors were read.
      const bool kept = group.head->redriven || reader.retains(out->pid, group.head->offset);
      if (kept && group.state > DeliveryState::unreadable) group.state = DeliveryState::unreadable;
      continue;
    }

    const Message& message = read.messages.front();
    group.head->id = message.id;
    group.head->transaction_id = message.transaction_id;
    group.head->created_at = message.ts_us;
  }
  return out;
}

}  // namespace queen::query
