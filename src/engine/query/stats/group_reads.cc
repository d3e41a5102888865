#include "query/stats/group_reads.h"

#include <algorithm>
#include <iterator>

#include "query/state/partition_stats.h"
#include "query/stats/limits.h"
#include "query/store_scan.h"

namespace queen::query {
namespace {

void add(GroupOnQueue& sums, const GroupCursor& cursor) {
  sums.partitions_behind += cursor.lag > 0 ? 1 : 0;
  sums.lag += cursor.lag;
  sums.lag_us_max = std::max(sums.lag_us_max, cursor.lag_us);
  sums.limit = std::max(sums.limit, cursor.limit);
}

}  // namespace

std::vector<std::string> GroupReads::queue_names(const std::string& tenant) const {
  std::vector<std::string> names;
  each_queue(store_, tenant, [&](store::QueueKey key) { names.push_back(std::move(key.queue)); });
  return names;
}

std::optional<store::GroupRow> GroupReads::registration(const std::string& tenant, const std::string& queue,
                                                        const std::string& group) const {
  return store::kGroups.get(store_.read(), {tenant, queue, group});
}

void GroupReads::add_cursor(const store::View& view, Pid pid, const store::Partition& row,
                            const CursorState& state, CursorBatch& batch) const {
  if (batch.count == batch.cursors.size()) batch.cursors.emplace_back();
  GroupCursor& cursor = batch.cursors[batch.count++];
  cursor.queue = view.queue(row.queue)->name;
  cursor.group = state.group.view();
  cursor.partition = view.partition_name(pid);
  cursor.partition_id = row.uuid;
  cursor.total_consumed = state.consumed;
  cursor.implied = state.implied;
  cursor.lease_id = state.lease_expires ? store::cursor_of(view, pid, state.group)->worker : std::nullopt;

  cursor.lag = static_cast<std::uint64_t>(state.backlog(row));
  cursor.oldest_us = cursor.lag > 0 ? batch.now : 0;
  cursor.lag_us = 0;
  const std::int64_t first = state.next(row);
  if (first <= row.last_offset) {
    // The time of the group's next message defaults to that of the partition's oldest message, in case the
    // exact time cannot be found.
    cursor.oldest_us = row.oldest_live_at.value_or(row.created_at);
    if (const auto append = store::append_at(view, pid, first))
      cursor.oldest_us = append->created_at;
    else
      batch.cold.push_back({.index = batch.count - 1, .pid = pid, .offset = first});
  }
}

// Computes the age of the next unread message of each cursor in `batch`. Timestamps that are no longer in
// memory are read from the log's index, so the store lock must not be held.
void GroupReads::compute_lags(std::uint64_t queue_id, CursorBatch& batch) {
  for (const Cold& cold : batch.cold) {
    const auto timestamp = reader_.timestamp(cold.pid, queue_id, cold.offset);
    if (timestamp && *timestamp) batch.cursors[cold.index].oldest_us = **timestamp;
  }
  for (GroupCursor& cursor : batch.used())
    if (cursor.lag > 0) cursor.lag_us = std::max<std::int64_t>(0, batch.now - cursor.oldest_us);
}

// Visits the cursors of one group on a queue, or else those of all groups in the partitions where one may be
// behind, by partition number. `visit` runs without the store lock.
void GroupReads::each_cursor(const std::string& tenant, const std::string& queue,
                             const std::optional<std::string>& group, const Visit& visit) {
  const std::uint64_t queue_id = qlog::Layout::queue_id(tenant, queue).value;
  CursorScan scan(store_, clock_, tenant, queue);
  if (group)
    scan.read_only_group(*group);
  else
    scan.skip_settled();
  CursorBatch batch;
  LimitFinder limits;

  for (bool more = true; more;) {
    batch.count = 0;
    batch.cold.clear();
    more = scan.step(
        [&](const store::View& view, Pid pid, const store::Partition& row, const CursorStates& cursors) {
          batch.now = scan.now_us();
          for (const CursorState& cursor : cursors) {
            add_cursor(view, pid, row, cursor, batch);
            batch.used().back().limit = limits.find(view, pid, row, cursor, batch.now);
          }
          return true;
        });

    compute_lags(queue_id, batch);
    for (GroupCursor& cursor : batch.used()) visit(cursor);
  }
}

// Returns the groups that have a cursor on the queue, or only the group `only`, without their lag.
std::vector<GroupOnQueue> GroupReads::groups_on(const std::string& tenant, const std::string& queue,
                                                const std::optional<std::string>& only) const {
  std::vector<GroupOnQueue> out;
  std::vector<std::pair<store::GroupId, std::size_t>> unsure;  // has it consumed? With its index in `out`
  if (const auto view = store_.read(); const store::Queue* found = view->find_queue(tenant, queue)) {
    const auto add_group = [&](const store::Group& group) {
      const std::size_t partitions = view->partitions_read_by(group.id);
      if (partitions == 0) return;
      unsure.emplace_back(group.id, out.size());
      out.push_back({.queue = queue,
                     .group = group.name.str(),
                     .registration = group.row,
                     .cursors = {},
                     .partitions = partitions});
    };
    if (!only)
      view->each_group(found->id, add_group);
    else if (const store::Group* group = view->find_group(found->id, *only))
      add_group(*group);
  }
  if (out.empty()) return out;

  // The first partition usually answers that for all groups.
  each_partition(store_, tenant, queue, [&](const store::View& view, Pid pid, const store::Partition&) {
    std::erase_if(unsure, [&](const auto& group) {
      const auto cursor = view.cursor(pid, group.first);
      return out[group.second].consumed = cursor && cursor->total_consumed > 0;
    });
    return !unsure.empty();
  });
  return out;
}

std::vector<GroupOnQueue> GroupReads::all(const std::string& tenant) {
  std::vector<GroupOnQueue> out;
  for (const std::string& queue : queue_names(tenant)) {
    std::vector<GroupOnQueue> groups = groups_on(tenant, queue, std::nullopt);
    if (groups.empty()) continue;

    std::ranges::sort(groups, {}, &GroupOnQueue::group);
    each_cursor(tenant, queue, std::nullopt, [&](const GroupCursor& cursor) {
      const auto sums = std::ranges::lower_bound(groups, cursor.group, {}, &GroupOnQueue::group);
      if (sums != groups.end() && sums->group == cursor.group) add(*sums, cursor);
    });
    std::ranges::move(groups, std::back_inserter(out));
  }

  std::ranges::stable_sort(out, {}, &GroupOnQueue::group);
  return out;
}

std::vector<GroupOnQueue> GroupReads::one(const std::string& tenant, const std::string& group) {
  std::vector<GroupOnQueue> out;
  for (const std::string& queue : queues_of(tenant, group)) {
    for (GroupOnQueue& on : groups_on(tenant, queue, group)) {
      each_cursor(tenant, queue, group, [&](const GroupCursor& cursor) {
        add(on, cursor);
        on.cursors.push_back(cursor);
      });
      out.push_back(std::move(on));
    }
  }
  return out;
}

std::vector<GroupCursor> GroupReads::lagging(const std::string& tenant, std::int64_t longer_than_us) {
  std::vector<GroupCursor> out;
  for (const std::string& queue : queue_names(tenant))
    each_cursor(tenant, queue, std::nullopt, [&](const GroupCursor& cursor) {
      if (cursor.lag == 0 || cursor.lag_us <= longer_than_us) return;
      out.push_back(cursor);
      if (const auto row = registration(tenant, queue, cursor.group)) out.back().kind = row->kind;
    });
  std::ranges::stable_sort(out, std::greater<>(), &GroupCursor::lag_us);
  return out;
}

// Returns the consumer group's next offset in the partition, leaving the names of queue and partition empty.
// Returns nullopt if the group has no cursor, or one that was never advanced or set.
std::optional<PositionResponse> GroupReads::position_at(const store::View& view, Pid pid,
                                                        const std::string& group) const {
  auto cursor = store::cursor_of(view, pid, group);
  if (!cursor) return std::nullopt;
  if (cursor->committed < 0 && !cursor->set_to_start && cursor->metadata.empty()) return std::nullopt;
  return PositionResponse{.queue = {},
                          .partition = {},
                          .offset = static_cast<std::uint64_t>(cursor->committed + 1),
                          .metadata = std::move(cursor->metadata)};
}

std::vector<PositionResponse> GroupReads::requested_positions(
    const std::string& tenant, const std::string& group,
    const std::vector<PositionRequest>& requested) const {
  std::vector<PositionResponse> out;
  out.reserve(requested.size());
  while (out.size() < requested.size()) {
    const std::size_t end = std::min(requested.size(), out.size() + store_.bounds().scan_rows);
    const auto view = store_.read();
    for (std::size_t i = out.size(); i < end; ++i) {
      const auto pid = store::pid_of(view, tenant, requested[i].queue, requested[i].partition);
      auto found = pid ? position_at(view, *pid, group) : std::nullopt;
      PositionResponse response = std::move(found).value_or(PositionResponse{});
      response.queue = requested[i].queue;
      response.partition = requested[i].partition;
      out.push_back(std::move(response));
    }
  }
  return out;
}

std::vector<PositionResponse> GroupReads::positions(
    const std::string& tenant, const std::string& group,
    const std::optional<std::vector<PositionRequest>>& requested) {
  if (requested) return requested_positions(tenant, group, *requested);
  std::vector<PositionResponse> out;
  for (const std::string& queue : queue_names(tenant)) {
    if (!registration(tenant, queue, group)) continue;
    each_partition(store_, tenant, queue, [&](const store::View& view, Pid pid, const store::Partition&) {
      auto response = position_at(view, pid, group);
      if (!response) return true;
      response->queue = queue;
      response->partition = view.partition_name(pid);
      out.push_back(std::move(*response));
      return true;
    });
  }
  return out;
}

std::vector<std::string> GroupReads::queues_of(const std::string& tenant, const std::string& group) {
  std::vector<std::string> out;
  each_queue(store_, tenant, [&](const store::View& view, store::QueueKey key) {
    if (store::group_of(view, tenant, key.queue, group) != nullptr) out.push_back(std::move(key.queue));
  });
  return out;
}

}  // namespace queen::query
