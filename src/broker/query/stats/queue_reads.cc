#include "broker/query/stats/queue_reads.h"

#include <algorithm>
#include <set>

#include "broker/query/stats/partition_stats.h"
#include "broker/query/store_scan.h"

namespace queen::broker {

using store::Counter;
using store::Keyspace;

struct QueueReads::NamedQueue {
  std::string name;
  store::QueueRow row;
};

std::optional<store::QueueRow> QueueReads::row_of(const std::string& tenant, const std::string& queue) const {
  const auto store_lock = store_.read_lock();
  const auto bytes = store_.get(Keyspace::queues, store::queue_key(tenant, queue));
  if (!bytes) return std::nullopt;
  return decode_row<store::QueueRow>(*bytes);
}

std::vector<QueueReads::NamedQueue> QueueReads::queues_of(const std::string& tenant) const {
  std::vector<NamedQueue> out;
  each_row(store_, Keyspace::queues, store::queues_prefix(tenant), [&](BytesView key, BytesView value) {
    auto name = store::parse_queue_key(key);
    INVARIANT(name.has_value(), "a queue's key does not parse");
    out.push_back({std::move(name->queue), decode_row<store::QueueRow>(value)});
    return true;
  });
  return out;
}

// Requires the store's read lock.
PartitionView QueueReads::view_of(Pid pid, const store::PartitionRow& row, std::int64_t now) const {
  PartitionView out{row.partition, row.uuid, row.created_at, {}, 0, row.last_write_at, {}, {}};
  const auto cursors = cursors_of(store_, pid, now);
  out.stats = message_stats(row, cursors);
  out.stats.dead_letter = dead_letters_of(store_, pid);
  out.stats.retained_bytes = retained_bytes_of(store_, pid);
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
  each_partition(store_, tenant, queue, [&](Pid pid, const store::PartitionRow& partition) {
    PartitionView view = view_of(pid, partition, lease_now_us(store_, clock_));
    out.totals += view.stats;
    segments.add(queue_id, pid);
    if (out.partitions.size() < partitions_max)
      out.partitions.push_back(std::move(view));
    else
      out.truncated = true;
    return true;
  });
  out.segments = segments.count();
  std::sort(out.partitions.begin(), out.partitions.end(),
            [](const PartitionView& a, const PartitionView& b) { return a.name < b.name; });
  return out;
}

std::optional<SizesView> QueueReads::sizes(const std::string& tenant, const std::string& queue,
                                           std::size_t partitions_max) {
  if (!row_of(tenant, queue)) return std::nullopt;
  SizesView out;
  each_partition(store_, tenant, queue, [&](Pid pid, const store::PartitionRow& row) {
    out.truncated = out.partitions.size() == partitions_max;
    if (!out.truncated) out.partitions.emplace_back(row.partition, retained_bytes_of(store_, pid));
    return !out.truncated;
  });
  return out;
}

namespace {

struct Busy {
  BusyPartition view;
  Pid pid;
  std::uint64_t queue_id = 0;
  std::int64_t first_unconsumed = 0;
};
// As a heap comparator, this puts the least busy partition at the front.
bool busier(const Busy& a, const Busy& b) {
  if (a.view.pending != b.view.pending) return a.view.pending > b.view.pending;
  return a.pid < b.pid;
}

// Keeps the `limit` busiest.
void keep(std::vector<Busy>& heap, Busy busy, std::size_t limit) {
  if (heap.size() == limit) {
    if (!busier(busy, heap.front())) return;
    std::pop_heap(heap.begin(), heap.end(), busier);
    heap.pop_back();
  }
  heap.push_back(std::move(busy));
  std::push_heap(heap.begin(), heap.end(), busier);
}

}  // namespace

RequestResult<std::optional<BusyView>> QueueReads::busiest(const std::string& tenant,
                                                           const std::optional<std::string>& queue,
                                                           std::size_t limit, std::size_t partitions_max) {
  std::vector<NamedQueue> queues;
  if (queue) {
    auto row = row_of(tenant, *queue);
    if (!row) return std::optional<BusyView>();
    queues.push_back({*queue, std::move(*row)});
  } else {
    queues = queues_of(tenant);
  }
  BusyView out;
  std::vector<Busy> heap;
  std::size_t scanned = 0;
  for (const NamedQueue& one : queues) {
    const std::uint64_t queue_id = qlog::Layout::queue_id(tenant, one.name).value;
    each_partition(store_, tenant, one.name, [&](Pid pid, const store::PartitionRow& row) {
      out.truncated = scanned == partitions_max;
      if (out.truncated) return false;
      ++scanned;
      out.now_us = lease_now_us(store_, clock_);
      const MessageStats stats = message_stats(row, cursors_of(store_, pid, out.now_us));
      keep(heap,
           {{one.name, row.partition, row.uuid, stats.unconsumed, stats.processing, {}},
            pid,
            queue_id,
            row.last_offset + 1 - stats.unconsumed},
           limit);
      return true;
    });
    if (out.truncated) break;
  }
  std::sort_heap(heap.begin(), heap.end(), busier);
  for (Busy& busy : heap) {
    if (busy.view.pending > 0) {
      const auto timestamp = appends_.timestamp(busy.pid, busy.queue_id, busy.first_unconsumed);
      if (!timestamp) return tl::unexpected(RequestError{"internal", timestamp.error().what});
      busy.view.oldest_unconsumed_at = *timestamp;
    }
    out.partitions.push_back(std::move(busy.view));
  }
  return std::optional(std::move(out));
}

struct QueueReads::Lagging {
  Pid pid;
  std::int64_t offset = 0;  // of the first unconsumed message
};

Status QueueReads::add_queue(const std::string& tenant, const std::string& queue, OverviewView& out) {
  const std::uint64_t queue_id = qlog::Layout::queue_id(tenant, queue).value;
  const auto add_age = [&out](std::int64_t timestamp) {
    const std::int64_t age = std::max<std::int64_t>(0, out.now_us - timestamp);
    out.time_us.sum += age;
    out.time_us.max = std::max(out.time_us.max, age);
  };
  std::vector<Lagging> cold;  // evicted rows, looked up in the log outside the store lock
  PartitionScan scan(store_, tenant, queue);
  bool more = true;
  while (more) {
    more = scan.step([&](Pid pid, const store::PartitionRow& row) {
      out.now_us = lease_now_us(store_, clock_);
      const MessageStats stats = message_stats(row, cursors_of(store_, pid, out.now_us));
      out.totals += stats;
      ++out.partitions;
      if (stats.unconsumed == 0) return true;
      ++out.lagging;
      out.offsets.sum += stats.unconsumed;
      out.offsets.max = std::max(out.offsets.max, stats.unconsumed);
      const std::int64_t first = row.last_offset + 1 - stats.unconsumed;
      if (first == row.log_start && row.oldest_live_at)
        add_age(*row.oldest_live_at);
      else if (const auto append = append_row_at(store_, pid, first))
        add_age(append->created_at);
      else
        cold.push_back({pid, first});
      return true;
    });
    for (const Lagging& one : cold) {
      const auto timestamp = appends_.timestamp(one.pid, queue_id, one.offset);
      if (!timestamp) return timestamp.error();
      if (*timestamp) add_age(**timestamp);
    }
    cold.clear();
  }
  const auto store_lock = store_.read_lock();
  out.totals.dead_letter += queue_counter_of(store_, tenant, queue, Counter::dlq_count);
  return {};
}

RequestResult<OverviewView> QueueReads::overview(const std::string& tenant) {
  OverviewView out;
  std::set<std::string> namespaces, tasks;
  for (const NamedQueue& queue : queues_of(tenant)) {
    ++out.queues;
    if (const auto& label = queue.row.namespace_name; label && !label->empty()) namespaces.insert(*label);
    if (const auto& label = queue.row.task; label && !label->empty()) tasks.insert(*label);
    if (Status status = add_queue(tenant, queue.name, out); !status)
      return tl::unexpected(RequestError{"internal", status.error().what});
  }
  out.namespaces = namespaces.size();
  out.tasks = tasks.size();
  const auto store_lock = store_.read_lock();
  out.now_us = lease_now_us(store_, clock_);
  return out;
}

}  // namespace queen::broker
