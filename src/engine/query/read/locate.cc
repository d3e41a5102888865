// The searches of Reader that return where messages are: the newest ones, and one by its transaction id.
#include <algorithm>
#include <boost/unordered/unordered_flat_set.hpp>
#include <map>

#include "base/time_units.h"
#include "query/read/reader.h"
#include "query/store_scan.h"

namespace queen::query {
namespace {

bool is_newer(const MessageLocation& a, const MessageLocation& b) {
  return std::tie(a.timestamp, a.offset, a.pid) > std::tie(b.timestamp, b.offset, b.pid);
}

// A transaction id that is being searched for, with its hash, by which appends record it.
struct SoughtId {
  std::string_view text;
  Hash128 hash = xxh3_128(text);

  // Returns the offset of the message with this transaction id in an append whose first offset is `base` and
  // whose ids have the hashes `hashes` (see AppendIds).
  std::optional<std::int64_t> offset_in(std::int64_t base, BytesView hashes) const {
    const auto index = AppendIds{hashes}.find(text, hash);
    if (!index) return std::nullopt;
    return base + static_cast<std::int64_t>(*index);
  }
};

struct AppendRowSearch {
  std::optional<std::int64_t> found = {};
  // The appends below this offset are no longer described in memory, so they must still be searched in the
  // log.
  std::int64_t evicted_end = 0;
};

// Searches for a transaction id in the in-memory rows that describe a partition's appends, from the offset
// `from` on. Rows can be evicted whenever the store's lock is released, so the end of the evicted range is
// read again after each batch.
AppendRowSearch find_in_append_rows(const store::SharedStore& rows, Pid pid, std::int64_t from,
                                    const SoughtId& id, std::size_t rows_per_lock) {
  AppendRowSearch out;
  for (std::optional next = from; next && !out.found;) {
    const auto view = rows.read();
    for (std::size_t i = 0; i < rows_per_lock && next && !out.found; ++i) {
      const auto append = view->next_append(pid, *next);
      if (append) out.found = id.offset_in(append->base, append->hashes);
      next = append ? std::optional(append->end + 1) : std::nullopt;
    }
    if (const auto row = view->partition(pid)) out.evicted_end = row->rows_start;
  }
  return out;
}

}  // namespace

// Finds the newest messages of several queues. It keeps the newest locations so far in a heap of at most
// `query.count`, and walks each partition backwards until a message is too old to enter the heap. Messages in
// the log are located from the append rows and the log's index, without reading their records.
class Reader::NewestScan {
 public:
  NewestScan(const Reader& reader, const NewestQuery& query, const Resume& resume)
      : reader_(reader), query_(query), resume_(resume) {}

  Task<RequestResult<std::vector<MessageLocation>>> run() {
    for (const std::string& queue : query_.queues)
      if (const Status added = add_queue(queue); !added) co_return log_error(added.error());

    // The lakes are searched last, because the logs usually fill the heap with messages that are newer than
    // any in a lake, which then need not be read.
    for (const auto& lake : latest_) {
      const auto added = co_await in_loop(add_lake(lake.second.second));
      if (!added) co_return added.error();
    }

    std::sort_heap(heap_.begin(), heap_.end(), is_newer);
    // Remove duplicates. A message is found twice if retention removed it between the search of the log and
    // that of the lake.
    const auto place = [](const MessageLocation& one) { return std::pair(one.pid, one.offset); };
    heap_.erase(std::ranges::unique(heap_, {}, place).begin(), heap_.end());
    co_return std::move(heap_);
  }

 private:
  // Adds a message to the heap of the newest messages. Returns false if the heap is full and the message is
  // older than everything in it.
  bool add(const MessageLocation& location) {
    if (heap_.size() == query_.count) {
      if (!is_newer(location, heap_.front())) return false;
      std::pop_heap(heap_.begin(), heap_.end(), is_newer);
      heap_.pop_back();
    }
    heap_.push_back(location);
    std::push_heap(heap_.begin(), heap_.end(), is_newer);
    return true;
  }
  // Returns the earliest timestamp that a message can have and still be among the newest `query.count` found
  // so far.
  std::int64_t oldest_wanted() const {
    return heap_.size() < query_.count ? query_.times.from : heap_.front().timestamp;
  }
  OffsetRanges wanted(Pid pid, OffsetRange offsets) const {
    return query_.filter ? query_.filter(pid, offsets) : OffsetRanges{offsets};
  }

  // Finds for each queue, in `latest_`, the partition whose messages in the lake may be the newest. That is
  // the one whose log starts at the latest time, since the lake has the messages before that.
  void note_history(const store::View& view, Pid pid, const store::Partition& row) {
    if (store::first_readable(view, row) == row.log_start) return;
    auto& latest = latest_[row.queue.value];
    latest = std::max(latest, std::pair(row.oldest_live_at.value_or(row.last_created_at), pid));
  }

  // Visits the partitions that were written last, and then those of ever longer periods, until the older ones
  // cannot have any of the newest messages.
  Status add_queue(const std::string& queue) {
    constexpr std::int64_t kWidening = 8, kPeriodUsMax = 3650 * kDayUs;
    boost::unordered_flat_set<std::uint64_t> visited;
    const std::optional<std::int64_t> last_push_us = last_push_if_indexed(queue);

    for (std::int64_t period_us = kMsUs; last_push_us && period_us < kPeriodUsMax; period_us *= kWidening) {
      const std::int64_t since_us = std::max(*last_push_us - period_us, oldest_wanted());
      if (Status added = add_written(queue, since_us, visited); !added || oldest_wanted() >= since_us)
        return added;
    }
    return add_written(queue, std::nullopt, visited);
  }

  // Returns nullopt if it is better to visit every partition, as note_history() must.
  std::optional<std::int64_t> last_push_if_indexed(const std::string& name) const {
    constexpr std::int64_t kPartitionsMin = 64;
    const auto view = reader_.store_.read();
    const store::Queue* queue = view->find_queue(query_.tenant, name);
    if (query_.partition || queue == nullptr || !queue->row || queue->row->read_beyond_retention)
      return std::nullopt;

    const store::QueueCounters counters = view->counters(queue->id);
    return counters.partitions >= kPartitionsMin ? std::optional(counters.last_push_us) : std::nullopt;
  }

  // Adds the partitions that were written at or after `since_us`, unless they are among those `visited`.
  Status add_written(const std::string& queue, std::optional<std::int64_t> since_us,
                     boost::unordered_flat_set<std::uint64_t>& visited) {
    std::vector<std::pair<Pid, store::Partition>> found;
    const auto take = [&](const store::View& view, Pid pid, const store::Partition& row) {
      note_history(view, pid, row);
      if (row.log_start <= row.last_offset && row.last_created_at >= oldest_wanted() &&
          (since_us ? visited.insert(pid.value).second : !visited.contains(pid.value)))
        found.emplace_back(pid, row);
      return true;
    };

    if (query_.partition) {
      const auto view = reader_.store_.read();
      if (const auto pid = store::pid_of(view, query_.tenant, queue, *query_.partition))
        take(view, *pid, *view->partition(*pid));
    }

    // Collect each batch of partitions under the store's lock, and search them after releasing it, because a
    // search may read the disk.
    const std::uint64_t queue_id = qlog::Layout::queue_id(query_.tenant, queue).value;
    PartitionScan partitions(reader_.store_, query_.tenant, queue);
    partitions.skip_older_than(since_us);
    for (bool more = true; more; found.clear()) {
      more = !query_.partition && partitions.step(take);
      for (const auto& [pid, row] : found)
        if (Status added = add_partition(pid, queue_id, row); !added) return added;
    }
    return {};
  }

  Status add_partition(Pid pid, std::uint64_t queue_id, const store::Partition& row) {
    OffsetRange all{row.log_start, row.last_offset};
    if (row.last_created_at > query_.times.to) {
      const auto end = reader_.first_in_log(pid, queue_id, all.first, all.last + 1, query_.times.to + 1);
      if (!end) return end.error();
      all.last = *end - 1;
    }

    const OffsetRanges ranges = wanted(pid, all);
    for (auto range = ranges.rbegin(); range != ranges.rend(); ++range) {
      for (std::int64_t offset = range->last; offset >= range->first;) {
        const auto append = reader_.append_at(pid, queue_id, offset);
        if (!append) return append.error();
        if (!*append) {
          if (!is_damaged(pid, offset)) return {};
          --offset;
          continue;
        }

        const auto [base, created_at] = **append;
        if (created_at < query_.times.from) return {};
        for (; offset >= std::max(base, range->first); --offset) {
          const MessageLocation location{.timestamp = created_at,
                                         .offset = offset,
                                         .pid = pid,
                                         .in_append = static_cast<std::uint32_t>(offset - base)};
          if (!add(location)) return {};
        }
      }
    }
    return {};
  }

  // Call it when the log has no append at `offset`. Returns true if the partition still retains that offset,
  // which means that its record is lost, and false if the message has been removed meanwhile.
  bool is_damaged(Pid pid, std::int64_t offset) {
    const auto view = reader_.store_.read();
    const auto row = view->partition(pid);
    if (row) note_history(view, pid, *row);
    return row && offset >= row->log_start;
  }

  Task<RequestResult<void>> add_lake(Pid pid) {
    const auto latest = reader_.history_of(pid);
    if (!latest) co_return RequestResult<void>();
    const TimeSpan times = TimeSpan{oldest_wanted(), query_.times.to}.within({0, latest->newest_us});
    if (times.empty()) co_return RequestResult<void>();
    if (query_.partition) co_return co_await add_history(*latest);

    const LakeReader::Visit visit = [&](std::string_view name, std::span<const Message> messages) {
      if (const auto partition = reader_.history_->of(latest->tenant, latest->queue, name))
        add_run(*partition, messages);
      return oldest_wanted();
    };
    co_return co_await from_lake(reader_.history_->visit_newest(*latest, times, visit), resume_);
  }

  void add_run(const PartitionHistory& partition, std::span<const Message> messages) {
    const auto offset_of = [](const Message& message) { return static_cast<std::int64_t>(message.offset); };
    const OffsetRanges ranges = wanted(partition.pid, {0, partition.row.log_start - 1});
    for (auto message = messages.rbegin(); message != messages.rend(); ++message) {
      if (!partition.range.times.contains(message->ts_us) || !in_ranges(ranges, offset_of(*message)))
        continue;
      if (!add({.timestamp = message->ts_us, .offset = offset_of(*message), .pid = partition.pid})) return;
    }
  }

  // Adds a single partition's newest messages in the lake to the results. Within a partition a higher offset
  // is newer, so only the last `query.count` wanted offsets are read.
  Task<RequestResult<void>> add_history(const PartitionHistory& partition) {
    const Pid pid = partition.pid;
    const auto first = co_await reader_.first_at_or_after(pid, 0, query_.times.from, resume_);
    if (!first) co_return first.error();
    const auto end = co_await reader_.first_at_or_after(pid, 0, query_.times.to + 1, resume_);
    if (!end) co_return end.error();
    const OffsetRanges ranges =
        wanted(pid, {static_cast<std::int64_t>(first->offset),
                     static_cast<std::int64_t>(std::min(end->offset, partition.range.end)) - 1});

    const auto visit = [this, pid](const Message& message, Payload) {
      add({.timestamp = message.ts_us, .offset = static_cast<std::int64_t>(message.offset), .pid = pid});
      return true;
    };
    auto left = static_cast<std::int64_t>(query_.count);
    for (auto range = ranges.rbegin(); range != ranges.rend() && left > 0; ++range) {
      const std::int64_t from = std::max(range->first, range->last + 1 - left);
      left -= range->last + 1 - from;
      for (ScanRange part{static_cast<std::uint64_t>(from), static_cast<std::uint64_t>(range->last + 1)};
           part.from < part.end;) {
        const auto scanned = co_await in_loop(reader_.scan(pid, part, resume_, visit));
        if (!scanned) co_return scanned.error();
        part.from = scanned->next;
      }
    }
    co_return RequestResult<void>();
  }

  const Reader& reader_;
  const NewestQuery& query_;
  const Resume& resume_;
  // The newest messages found so far, with the oldest of them at the front.
  std::vector<MessageLocation> heap_;
  // By queue id: the latest time at which the log of any partition starts, and that partition. The lake has
  // the messages before that time, so its newest ones may be in this partition.
  std::map<std::uint64_t, std::pair<std::int64_t, Pid>> latest_;
};

Task<RequestResult<std::vector<MessageLocation>>> Reader::newest(const NewestQuery& query,
                                                                 const Resume& resume) const {
  NewestScan search(*this, query, resume);
  co_return co_await search.run();
}

// Returns the offset of the retained message with `transaction_id`. Searches the appends that are described
// in memory first, because the ids of the others must be read from the disk.
RequestResult<std::optional<std::int64_t>> Reader::find_in_log(const Offsets& at,
                                                               std::string_view transaction_id,
                                                               FunctionRef<bool()> is_late) const {
  const SoughtId id{.text = transaction_id};
  const AppendRowSearch in_rows = find_in_append_rows(store_, at.pid, static_cast<std::int64_t>(at.log_start),
                                                      id, bounds_.find_append_rows);
  std::optional<std::int64_t> found = in_rows.found;

  const LogId log = log_of(at.pid, at.queue_id);
  for (std::uint64_t next = at.log_start; !found && std::cmp_less(next, in_rows.evicted_end);) {
    if (is_late()) return RequestError{ErrorCode::timeout, "timed out searching the partition's log"};
    const auto appends = logs_.locate(log, at.pid, next, bounds_.read_appends);
    if (!appends) return log_error(appends.error());
    if (appends->empty()) break;

    for (auto append = appends->begin(); append != appends->end() && !found; ++append) {
      const auto stored = logs_.hashes_at(log, at.pid, append->base_offset);
      // A damaged record is passed over, so that the messages of the other records can still be found.
      if (!stored && stored.error().code != Errc::corrupt) return log_error(stored.error());
      if (stored && *stored)
        found = id.offset_in(static_cast<std::int64_t>(append->base_offset), (*stored)->hashes);
    }
    next = appends->back().end;
  }
  return found;
}

Task<RequestResult<std::optional<MessageLocation>>> Reader::find(Pid pid, std::string_view transaction_id,
                                                                 FunctionRef<bool()> is_late,
                                                                 const Resume& resume) const {
  std::optional<MessageLocation> out;
  const auto at = offsets_of(pid);
  if (!at) co_return out;

  const auto offset = find_in_log(*at, transaction_id, is_late);
  if (!offset) co_return offset.error();
  if (*offset) {
    const auto append = append_at(pid, at->queue_id, **offset);
    if (!append) co_return log_error(append.error());
    if (*append)
      out = MessageLocation{.timestamp = (*append)->created_at,
                            .offset = **offset,
                            .pid = pid,
                            .in_append = static_cast<std::uint32_t>(**offset - (*append)->base)};
  }

  const auto visit = [&](const Message& message, Payload) {
    if (message.transaction_id == transaction_id)
      out = MessageLocation{
          .timestamp = message.ts_us, .offset = static_cast<std::int64_t>(message.offset), .pid = pid};
    return !out;
  };
  // The lake has no index of transaction ids, so the partition's messages there are scanned from the
  // beginning.
  const auto history = history_of(pid);
  for (ScanRange range{.from = 0, .end = history ? history->range.end : 0}; !out && range.from < range.end;) {
    if (is_late())
      co_return RequestError{ErrorCode::timeout, "timed out searching the partition's history; use a search"};
    const auto scanned = co_await in_loop(scan(pid, range, resume, visit));
    if (!scanned) co_return scanned.error();
    range.from = scanned->next;
  }
  co_return out;
}

}  // namespace queen::query
