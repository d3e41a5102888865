#include "query/stats/queue_reads.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "base/time_units.h"
#include "query/state/partition_stats.h"
#include "query/stats/limits.h"
#include "query/store_scan.h"
#include "store/row_indexes.h"
#include "store/schema/tables.h"

namespace queen::query {
namespace {

struct Busy {
  BusyPartition view;
  Pid pid;
  std::uint64_t queue_id = 0;
  std::int64_t first_unconsumed = 0, last_offset = 0;
};
// Returns whether the partition `a` has a larger backlog than `b`. As a heap comparator, it puts the smallest
// backlog at the front.
bool busier(const Busy& a, const Busy& b) {
  if (a.view.pending != b.view.pending) return a.view.pending > b.view.pending;
  return a.pid < b.pid;
}

// Adds a partition to the heap of those with the largest backlogs. If the heap already has `limit` of them,
// the smallest is replaced.
void keep(std::vector<Busy>& heap, Busy busy, std::size_t limit) {
  if (heap.size() == limit) {
    std::pop_heap(heap.begin(), heap.end(), busier);
    heap.pop_back();
  }
  heap.push_back(std::move(busy));
  std::push_heap(heap.begin(), heap.end(), busier);
}

// If so, a partition has a backlog only where a group is behind.
bool every_message_has_a_reader(const store::ReadView& view, std::string_view tenant, std::string_view name) {
  const store::Queue* queue = view->find_queue(tenant, name);
  if (queue == nullptr) return false;

  bool found = false;
  view->each_group(queue->id, [&](const store::Group& group) {
    found = found || (group.row && group.row->mode == store::GroupMode::all) ||
            std::cmp_equal(view->partitions_read_by(group.id), view->counters(queue->id).partitions);
  });
  return found;
}

void add_write_times(const store::Partition& row, std::int64_t now_us, QueueActivity& queue) {
  queue.created_in_day += now_us - row.created_at <= kDayUs ? 1 : 0;
  if (row.last_offset < 0) return;
  const std::int64_t idle_us = now_us - row.last_write_at;
  queue.written_in_hour += idle_us <= kHourUs ? 1 : 0;
  queue.written_in_day += idle_us <= kDayUs ? 1 : 0;
  queue.written_in_week += idle_us <= 7 * kDayUs ? 1 : 0;
  queue.oldest_write_at = std::min(queue.oldest_write_at.value_or(row.last_write_at), row.last_write_at);
  queue.newest_write_at = std::max(queue.newest_write_at.value_or(row.last_write_at), row.last_write_at);
}

}  // namespace

std::optional<store::QueueRow> QueueReads::row_of(const std::string& tenant, const std::string& queue) const {
  return store::kQueues.get(store_.read(), {tenant, queue});
}

std::vector<QueueInfo> QueueReads::queues_of(const std::string& tenant) const {
  std::vector<QueueInfo> out;
  each_queue(store_, tenant, [&](store::QueueKey key, store::QueueRow row) {
    out.push_back({std::move(key.queue), std::move(row)});
  });
  return out;
}

// Returns the message counts and timestamps of a partition. The name is left empty, so that the caller copies
// it only for the partitions that it lists.
PartitionView QueueReads::view_of(const store::View& view, Pid pid, const store::Partition& row,
                                  const CursorStates& cursors) const {
  PartitionView out{.name = {},
                    .id = row.uuid,
                    .created_at = row.created_at,
                    .stats = {},
                    .consumed = 0,
                    .last_write_at = row.last_write_at,
                    .oldest_at = {},
                    .newest_at = {}};
  out.stats = message_stats(row, cursors);
  out.stats.dead_letter = dead_letters_of(view, pid);
  out.stats.retained_bytes = row.retained_bytes;
  for (const CursorState& cursor : cursors) out.consumed += static_cast<std::int64_t>(cursor.consumed);
  if (out.stats.total > 0) {
    out.oldest_at = row.oldest_live_at;
    out.newest_at = row.last_created_at;
  }
  return out;
}

std::optional<QueueView> QueueReads::queue(const std::string& tenant, const std::string& queue,
                                           std::size_t partitions_max) {
  auto row = row_of(tenant, queue);
  if (!row) return std::nullopt;

  QueueView out;
  out.row = std::move(*row);
  QueueSegments segments(logs_);
  const LogId queue_id = qlog::Layout::queue_id(tenant, queue);
  CursorScan scan(store_, clock_, tenant, queue);
  scan.run(
      [&](const store::View& view, Pid pid, const store::Partition& partition, const CursorStates& cursors) {
        const PartitionView shown = view_of(view, pid, partition, cursors);
        out.totals += shown.stats;
        segments.add(queue_id, pid);
        out.truncated = out.partitions.size() == partitions_max;
        if (!out.truncated) out.partitions.emplace_back(shown).name = view.partition_name(pid);
        return true;
      });

  out.segments = segments.count();
  std::ranges::sort(out.partitions, {}, &PartitionView::name);
  return out;
}

std::optional<SizesView> QueueReads::sizes(const std::string& tenant, const std::string& queue,
                                           std::size_t partitions_max) {
  if (!row_of(tenant, queue)) return std::nullopt;
  SizesView out;
  each_partition(store_, tenant, queue, [&](const store::View& view, Pid pid, const store::Partition& row) {
    out.truncated = out.partitions.size() == partitions_max;
    if (!out.truncated) out.partitions.emplace_back(view.partition_name(pid), row.retained_bytes);
    return !out.truncated;
  });
  return out;
}

RequestResult<std::optional<BusyView>> QueueReads::busiest(const std::string& tenant,
                                                           const std::optional<std::string>& queue,
                                                           std::size_t limit, std::size_t partitions_max,
                                                           const Visibility& visible) {
  std::vector<QueueInfo> queues;
  if (queue) {
    auto row = row_of(tenant, *queue);
    if (!row || !visible({.queue = queue, .any_partition = true})) return std::optional<BusyView>();
    queues.push_back({*queue, std::move(*row)});
  } else {
    queues = queues_of(tenant);
  }

  BusyView out;
  std::vector<Busy> heap;
  std::size_t scanned = 0;
  for (const QueueInfo& one : queues) {
    if (!visible({.queue = one.name, .any_partition = true})) continue;
    const std::uint64_t queue_id = qlog::Layout::queue_id(tenant, one.name).value;

    // Returns false if the partition is not among the busiest so far.
    const auto offer = [&](const store::View& view, Pid pid, const store::Partition& row,
                           const CursorStates& cursors) {
      // The names of the queue and partition are copied only if the partition is among the busiest so far.
      const MessageStats stats = message_stats(row, cursors);
      Busy busy{.view = {.queue = {},
                         .name = {},
                         .id = row.uuid,
                         .pending = stats.unconsumed,
                         .processing = stats.processing,
                         .oldest_unconsumed_at = {}},
                .pid = pid,
                .queue_id = queue_id,
                .first_unconsumed = first_unconsumed(row, cursors),
                .last_offset = row.last_offset};
      if (heap.size() == limit && !busier(busy, heap.front())) return false;
      busy.view.queue = one.name;
      busy.view.name = view.partition_name(pid);
      keep(heap, std::move(busy), limit);
      return true;
    };

    const bool skips_settled = every_message_has_a_reader(store_.read(), tenant, one.name);
    CursorScan scan(store_, clock_, tenant, one.name);
    if (skips_settled) scan.skip_settled();
    std::vector<Pid> offered;  // ascending
    scan.run([&](const store::View& view, Pid pid, const store::Partition& row, const CursorStates& cursors) {
      if (!visible({one.name, view.partition_name(pid)})) return true;
      out.truncated = scanned++ == partitions_max;
      if (out.truncated) return false;
      offered.push_back(pid);
      offer(view, pid, row, cursors);
      return true;
    });
    if (out.truncated) break;
    if (!skips_settled) continue;

    // The others have no backlog, so those with the lowest ids fill the rest of the list.
    CursorScan rest(store_, clock_, tenant, one.name);
    rest.run([&](const store::View& view, Pid pid, const store::Partition& row, const CursorStates& cursors) {
      if (heap.size() == limit && heap.front().view.pending > 0) return false;
      if (!visible({one.name, view.partition_name(pid)}) || std::ranges::binary_search(offered, pid))
        return true;
      out.truncated = scanned++ == partitions_max;
      return !out.truncated && offer(view, pid, row, cursors);
    });
    if (out.truncated) break;
  }

  out.now_us = log_time_us(store_.read(), clock_);
  std::sort_heap(heap.begin(), heap.end(), busier);
  for (Busy& busy : heap) {
    if (busy.first_unconsumed <= busy.last_offset) {
      const auto timestamp = reader_.timestamp(busy.pid, busy.queue_id, busy.first_unconsumed);
      if (!timestamp) return RequestError{ErrorCode::internal, timestamp.error().what};
      busy.view.oldest_unconsumed_at = *timestamp;
    }
    out.partitions.push_back(std::move(busy.view));
  }
  return std::optional(std::move(out));
}

Status QueueReads::add_queue(const std::string& tenant, const std::string& queue, OverviewView& out) {
  const std::uint64_t queue_id = qlog::Layout::queue_id(tenant, queue).value;
  const auto add_age = [&out](std::int64_t timestamp) {
    const std::int64_t age = std::max<std::int64_t>(0, out.now_us - timestamp);
    out.time_us.sum += age;
    out.time_us.max = std::max(out.time_us.max, age);
  };

  // The partitions, each with an offset, whose oldest unconsumed message has no timestamp in memory. Those
  // timestamps are read from disk after each batch of partitions, when the store's lock is not held.
  std::vector<std::pair<Pid, std::int64_t>> cold;
  CursorScan scan(store_, clock_, tenant, queue);
  bool more = true;
  while (more) {
    more = scan.step(
        [&](const store::View& view, Pid pid, const store::Partition& row, const CursorStates& cursors) {
          out.now_us = scan.now_us();
          const MessageStats stats = message_stats(row, cursors);
          out.totals += stats;
          ++out.partitions;
          if (stats.unconsumed == 0) return true;

          ++out.lagging;
          out.offsets.sum += stats.unconsumed;
          out.offsets.max = std::max(out.offsets.max, stats.unconsumed);

          const std::int64_t first = first_unconsumed(row, cursors);
          if (first > row.last_offset) return true;
          if (first == row.log_start && row.oldest_live_at)
            add_age(*row.oldest_live_at);
          else if (const auto append = store::append_at(view, pid, first))
            add_age(append->created_at);
          else
            cold.emplace_back(pid, first);
          return true;
        });

    for (const auto& [pid, offset] : cold) {
      const auto timestamp = reader_.timestamp(pid, queue_id, offset);
      if (!timestamp) return timestamp.error();
      if (*timestamp) add_age(**timestamp);
    }
    cold.clear();
  }

  const auto view = store_.read();
  out.totals.dead_letter += counters_of(view, tenant, queue).dead_letters;
  return {};
}

RequestResult<OverviewView> QueueReads::overview(const std::string& tenant, const Visibility& visible) {
  OverviewView out;
  std::set<std::string> namespaces, tasks;
  for (const QueueInfo& queue : queues_of(tenant)) {
    if (!visible({queue.name})) continue;
    ++out.queues;
    if (const auto& label = queue.row.namespace_name; label && !label->empty()) namespaces.insert(*label);
    if (const auto& label = queue.row.task; label && !label->empty()) tasks.insert(*label);
    if (Status status = add_queue(tenant, queue.name, out); !status)
      return RequestError{ErrorCode::internal, status.error().what};
  }

  out.namespaces = namespaces.size();
  out.tasks = tasks.size();
  const auto view = store_.read();
  out.now_us = log_time_us(view, clock_);
  return out;
}

RequestResult<std::optional<DepthView>> QueueReads::depth_of_group(const std::string& tenant,
                                                                   const std::string& queue,
                                                                   const std::string& group) {
  const std::uint64_t queue_id = qlog::Layout::queue_id(tenant, queue).value;
  std::optional<store::GroupRow> registration;
  store::GroupId group_id;
  if (const auto view = store_.read(); const auto* found = store::group_of(view, tenant, queue, group)) {
    registration = found->row;
    group_id = found->id;
  }
  const bool wants_all = !registration || registration->mode == store::GroupMode::all;
  DepthView out;
  out.conflation = registration && registration->conflation;
  if (registration) out.filter = registration->filter;

  // A partition in which the group has no cursor, so that its starting offset must be looked up by time in
  // the log's index, outside the store lock.
  struct Unread {
    Pid pid;
    std::size_t at = 0;  // the partition's index in `out.partitions`
    std::int64_t log_start = 0, end = 0;
  };
  std::vector<Unread> unread;
  LimitFinder limits;
  // The indexes in `out.partitions` of the partitions that a limit delays.
  std::vector<std::size_t> limited_at;
  CursorScan scan(store_, clock_, tenant, queue);

  const auto add_partition = [&](const store::View& view, Pid pid, const store::Partition& row,
                                 const CursorStates& cursors) {
    // Without a cursor, the group is taken to be at the partition's start, or at its end if the group's
    // subscription covers none of the messages.
    const CursorState* cursor = find_cursor(cursors, group);
    const store::Group* reader = view.group(group_id);
    const bool waits = cursor || !registration || (reader && store::has_unread(view, pid, *reader));
    CursorState state =
        cursor ? *cursor : CursorState{.group = {}, .committed = waits ? -1 : row.last_offset};
    state.beyond_log = store::first_readable(view, row) < row.log_start;
    if (reader != nullptr) state.group = reader->name;

    const std::size_t at = out.partitions.size();
    const bool limited = reader != nullptr && limits.find(view, pid, row, state, scan.now_us());
    if (limited) limited_at.push_back(at);
    out.partitions.push_back({.name = std::string(view.partition_name(pid)),
                              .pending = state.backlog(row),
                              .processing = state.processing()});

    const bool starts_by_time =
        !cursor && waits && !wants_all && store::subscription_start_us(*registration) > row.created_at;
    if (starts_by_time)
      unread.push_back({.pid = pid, .at = at, .log_start = row.log_start, .end = row.last_offset + 1});
    return true;
  };

  bool more = true;
  while (more) {
    more = scan.step(add_partition);
    for (const Unread& one : unread) {
      const auto first = reader_.first_in_log(one.pid, queue_id, one.log_start, one.end,
                                              store::subscription_start_us(*registration));
      if (!first) return RequestError{ErrorCode::internal, first.error().what};
      out.partitions[one.at].pending = one.end - *first;
    }
    unread.clear();
    for (const std::size_t at : std::exchange(limited_at, {})) out.limited += out.partitions[at].ready();
  }
  return std::optional(std::move(out));
}

RequestResult<std::optional<DepthView>> QueueReads::depth(const std::string& tenant, const std::string& queue,
                                                          const std::optional<std::string>& group) {
  if (!row_of(tenant, queue)) return std::optional<DepthView>();
  if (group) return depth_of_group(tenant, queue, *group);
  DepthView out;
  CursorScan scan(store_, clock_, tenant, queue);
  scan.run([&](const store::View& view, Pid pid, const store::Partition& row, const CursorStates& cursors) {
    const MessageStats stats = message_stats(row, cursors);
    out.partitions.push_back({std::string(view.partition_name(pid)), stats.unconsumed, stats.processing});
    return true;
  });
  return std::optional(std::move(out));
}

bool QueueFilter::matches(std::string_view name, const store::QueueRow& row) const {
  return (!queue || *queue == name) &&
         (!namespace_name || *namespace_name == row.namespace_name.value_or("")) &&
         (!task || *task == row.task.value_or(""));
}

void QueueReads::add_partitions(const std::string& tenant, QueueActivity& queue) {
  std::set<std::string, std::less<>> groups;
  each_group(store_, tenant, queue.name, [&](const store::GroupKey& key) { groups.insert(key.group); });

  CursorScan scan(store_, clock_, tenant, queue.name);
  scan.run([&](const store::View&, Pid, const store::Partition& row, const CursorStates& cursors) {
    add_write_times(row, scan.now_us(), queue);
    queue.stats += message_stats(row, cursors);
    ++queue.partitions;

    bool leased = false;
    for (const CursorState& cursor : cursors) {
      if (!groups.contains(cursor.group.view())) groups.insert(cursor.group.str());
      queue.consumed += static_cast<std::int64_t>(cursor.consumed);
      if (!cursor.lease_expires) continue;
      leased = true;
      ++queue.leases;
      queue.leased_messages += cursor.processing();
    }
    queue.leased_partitions += leased ? 1 : 0;
    return true;
  });
  queue.groups = groups.size();
}

void QueueReads::add_dead_letters(const std::string& tenant, const std::string& queue, StatusView& out) {
  std::map<std::string, std::uint64_t> errors;
  for (auto& [error, count] : out.errors) errors.emplace(std::move(error), count);
  std::set<Pid> partitions;
  each_row(store_, store::kDlq, store::kDlq.prefix(tenant, queue), [&](store::DeadLetterRow row) {
    partitions.insert(row.pid);
    const bool known = errors.contains(row.error);
    if (known || errors.size() < StatusView::kErrorsMax) ++errors[std::move(row.error)];
    return ++out.dead_letters_seen < StatusView::kDeadLettersMax;
  });
  out.dead_partitions += partitions.size();
  out.errors.assign(errors.begin(), errors.end());
}

std::vector<QueueActivity> QueueReads::activity(const std::string& tenant, const QueueFilter& filter) {
  std::vector<QueueActivity> queues;
  each_queue(store_, tenant, [&](store::QueueKey key, store::QueueRow row) {
    if (!filter.matches(key.queue, row)) return;
    QueueActivity& queue = queues.emplace_back();
    queue.name = std::move(key.queue);
    queue.row = std::move(row);
  });

  for (QueueActivity& queue : queues) {
    add_partitions(tenant, queue);
    const auto view = store_.read();
    const store::QueueCounters counters = counters_of(view, tenant, queue.name);
    queue.stats.dead_letter = counters.dead_letters;
    queue.stats.retained_bytes = counters.retained_bytes;
  }
  return queues;
}

StatusView QueueReads::queue_status(const std::string& tenant, const QueueFilter& filter) {
  StatusView out;
  out.queues = activity(tenant, filter);
  for (const QueueActivity& queue : out.queues) {
    if (queue.stats.dead_letter > 0 && out.dead_letters_seen < StatusView::kDeadLettersMax)
      add_dead_letters(tenant, queue.name, out);
  }
  std::ranges::stable_sort(out.errors, std::greater<>(), &std::pair<std::string, std::uint64_t>::second);
  return out;
}

void QueueReads::count(const std::string& tenant, QueueSummary& summary) {
  const LogId queue_id = qlog::Layout::queue_id(tenant, summary.name);
  QueueSegments segments(logs_);
  MessageStats sum;
  CursorScan scan(store_, clock_, tenant, summary.name);
  scan.run([&](const store::View&, Pid pid, const store::Partition& row, const CursorStates& cursors) {
    sum += message_stats(row, cursors);
    ++summary.partitions;
    segments.add(queue_id, pid);
    return true;
  });

  const auto view = store_.read();
  const store::QueueCounters counters = counters_of(view, tenant, summary.name);
  sum.dead_letter = counters.dead_letters;
  summary.retained_bytes = counters.retained_bytes;
  summary.segments = segments.count();
  summary.total = sum.total;
  summary.pending = sum.waiting();
  summary.processing = sum.processing;
  summary.dead_letter = sum.dead_letter;
  summary.completed = sum.completed();
}

QueuesResponse QueueReads::queues(const std::string& tenant, QueueDetail detail, const QueueChoice& choice) {
  std::vector<std::pair<std::int64_t, store::QueueId>> newest_first;
  each_queue(store_, tenant, [&](const store::View& view, const store::QueueKey& key) {
    if (!choice.has(key.queue)) return;
    const store::Queue& queue = *view.find_queue(tenant, key.queue);
    newest_first.emplace_back(queue.row->created_at, queue.id);
  });
  std::ranges::stable_sort(newest_first, std::greater<>(), [](const auto& one) { return one.first; });

  QueuesResponse out;
  out.matching = newest_first.size();
  choice.cut_page(newest_first);
  out.queues.reserve(newest_first.size());
  for (const auto& [created_at, id] : newest_first) {
    const auto view = store_.read();
    if (const store::Queue* queue = view->queue(id); queue != nullptr && queue->row)
      out.queues.push_back({queue->name, *queue->row});
  }

  if (detail == QueueDetail::counts) {
    const auto view = store_.read();
    const Bytes prefix = store::kKv.prefix(tenant), end = after_name(prefix);  // the same for timers
    out.kv_rows = view->count(store::kKv.keyspace, prefix, end);
    out.kv_bytes = view->indexes().kv_bytes.of(tenant);
    out.timer_rows = view->count(store::kTimers.keyspace, prefix, end);
    out.timer_bytes = view->indexes().timer_bytes.of(tenant);
  }

  for (auto& queue : out.queues) {
    if (detail == QueueDetail::counts || detail == QueueDetail::stats) {
      count(tenant, queue);
    } else if (detail == QueueDetail::partitions) {
      queue.partitions =
          static_cast<std::uint64_t>(counters_of(store_.read(), tenant, queue.name).partitions);
    }
  }
  return out;
}

}  // namespace queen::query
