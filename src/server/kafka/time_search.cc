#include "kafka/time_search.h"

#include "base/message_content.h"
#include "base/time_units.h"
#include "kafka/partition_reads.h"
#include "machine/model/row_lookup.h"
#include "query/history/history.h"
#include "store/store.h"

namespace queen::kafka {
namespace {

using store::TimeRange;

// The index gives upper bounds, which may be too high: the record with that time may be gone, or was a
// duplicate. So the bounds only choose which ranges are read.
class TimeSearch {
 public:
  TimeSearch(Call& call, Turns& turns, std::string topic, std::int32_t partition)
      : call_(call), turns_(turns), entry_{std::move(topic), std::to_string(partition)} {}
  ~TimeSearch() { call_.memory.release(charged_); }

  Task<Reply<FoundOffset>> run(std::optional<std::int64_t> time_ms) {
    entry_.bounds_only = true;
    auto bounds = co_await read_partition(call_, entry_);
    if (!bounds) co_return bounds.error();
    entry_.bounds_only = false;
    entry_.whole_appends = true;
    id_ = bounds->partition_id.value_or(Uuid());
    start_ = static_cast<std::int64_t>(bounds->first_readable);
    log_start_ = static_cast<std::int64_t>(bounds->log_start);
    end_ = static_cast<std::int64_t>(bounds->high_watermark);
    wanted_ms_ = time_ms;
    best_ = {end_};
    indexed_from_.reset();
    ranges_.clear();

    if (const auto listed = co_await list_ranges(); !listed) co_return listed.error();
    if (wanted_ms_)
      std::ranges::sort(ranges_, {}, &TimeRange::first);
    else
      std::ranges::sort(ranges_, std::greater{}, &TimeRange::max_ms);
    for (const TimeRange& range : ranges_) {
      if (found() || (!wanted_ms_ && range.max_ms <= best_.time_ms)) break;
      if (range.max_ms < wanted_ms_.value_or(0)) continue;
      if (const auto done = co_await read(range); !done) co_return done.error();
    }
    co_return best_;
  }

 private:
  bool found() const { return wanted_ms_ && best_.time_ms >= *wanted_ms_; }

  // Goes through the index from the partition's end to its start.
  Task<Reply<void>> list_ranges() {
    for (std::int64_t below = end_; below > start_;) {
      if (const auto turn = co_await turns_.next(); !turn) co_return turn;
      std::vector<TimeRange> rows;
      {
        const auto view = call_.state().rows().read();
        const auto pid = store::pid_of(view, call_.tenant, entry_.queue, entry_.partition);
        if (!pid || view->partition(*pid)->uuid != id_) co_return Failure{Code::unknown_topic_or_partition};
        created_at_ = view->partition(*pid)->created_at;
        indexed_since_us_ = machine::detail::number_flag(view, machine::kTimeIndexFlag);
        store::each_time_range(view, *pid, below, [&](const TimeRange& row) {
          rows.push_back(row);
          return rows.size() < call_.context.settings.bounds.time_index_rows && row.first > start_;
        });
      }
      if (rows.empty()) rows.push_back({start_, start_});
      for (const TimeRange& row : rows) {
        if (const std::int64_t first = std::max(row.end, start_); first < below)
          if (const auto added = co_await add_unlisted(first, below); !added) co_return added;
        add({row.first, std::min(row.end, below), row.max_ms});
        below = row.first;
      }
      turns_.end_turn();
    }
    co_return call_.check_memory();
  }

  // Adds the offsets that no row of the time index covers. Such records are older than the index, or have no
  // timestamp. Log times never fall, so the log's own index tells where the older records end, and which of
  // those without a timestamp can match.
  Task<Reply<void>> add_unlisted(std::int64_t first, std::int64_t end) {
    if (!indexed_from_) {
      Reply<std::int64_t> indexed = end_, matching = end - 1;
      // A partition that is newer than the index is indexed from offset 0. Knowing that saves a request to
      // the lake.
      if (indexed_since_us_ > 0 && created_at_ >= indexed_since_us_ && reads_lake())
        indexed = 0;
      else if (indexed_since_us_ > 0)
        indexed = co_await first_stored_since(indexed_since_us_);
      if (!indexed) co_return indexed.error();
      if (wanted_ms_) matching = co_await first_stored_since(*wanted_ms_ * kMsUs);
      if (!matching) co_return matching.error();
      indexed_from_ = *indexed;
      untimed_from_ = std::max(*indexed, *matching);
    }
    add({first, std::min(end, *indexed_from_)});
    add({std::max(first, untimed_from_), end});
    co_return {};
  }

  bool reads_lake() const {
    const query::History* history = call_.broker().queries().history();
    return history != nullptr && history->enabled(call_.tenant, entry_.queue);
  }

  Task<Reply<std::int64_t>> first_stored_since(std::int64_t time_us) {
    const query::OffsetEntry since{entry_.queue, entry_.partition, time_us};
    const auto stored = co_await call_.broker().queries().offsets(call_.tenant, std::span(&since, 1));
    if (!stored) co_return read_failure(call_, stored.error());
    co_return static_cast<std::int64_t>(stored->front().offset.value_or(stored->front().high_watermark));
  }

  void add(TimeRange range) {
    range.first = std::max(range.first, start_);
    if (range.first >= range.end || range.max_ms < wanted_ms_.value_or(0)) return;
    call_.context.scanned_times.divide(id_, range, ranges_);
    const std::size_t bytes = ranges_.capacity() * sizeof(TimeRange);
    if (bytes > charged_ && call_.memory.charge(bytes - charged_)) charged_ = bytes;
  }

  Task<Reply<void>> read(TimeRange range) {
    for (std::int64_t next = range.first; next < range.end && !found();) {
      if (const auto turn = co_await turns_.next(); !turn) co_return turn;
      entry_.offset = static_cast<std::uint64_t>(next);
      const auto part = co_await read_partition(call_, entry_);
      if (!part) co_return part.error();
      if (part->partition_id != id_) co_return Failure{Code::unknown_topic_or_partition};
      if (part->first_readable > entry_.offset) {
        next = static_cast<std::int64_t>(part->first_readable);
        continue;
      }
      if (part->messages.messages.empty()) co_return Failure{Code::kafka_storage_error};
      TimeRange seen{next, next, -1, entry_.bytes_max};
      for (const query::Message& message : part->messages.messages) {
        const std::int64_t time_ms =
            MessageContent::of(message.payload).timestamp_ms.value_or(message.ts_us / kMsUs);
        const auto offset = static_cast<std::int64_t>(message.offset);
        if (!found() && time_ms >= wanted_ms_.value_or(best_.time_ms + 1)) best_ = {offset, time_ms};
        seen.max_ms = std::max(seen.max_ms, time_ms);
        seen.end = offset + 1;
      }
      if (range.max_ms == TimeRange::kUnknown || next < log_start_)
        call_.context.scanned_times.add(id_, seen);
      next = seen.end;
    }
    co_return {};
  }

  Call& call_;
  Turns& turns_;
  query::FetchEntry entry_;
  std::optional<std::int64_t> wanted_ms_;  // without it, the search is for any record with the highest time
  Uuid id_;
  std::int64_t start_ = 0, log_start_ = 0, end_ = 0;  // when the search began
  std::int64_t created_at_ = 0, indexed_since_us_ = 0;
  std::optional<std::int64_t> indexed_from_;  // the first offset that is not older than the index
  std::int64_t untimed_from_ = 0;             // no earlier record matches by its log time
  std::vector<TimeRange> ranges_;
  std::size_t charged_ = 0;  // for `ranges_`
  FoundOffset best_;
};

}  // namespace

Task<Reply<FoundOffset>> find_by_time(Call& call, Turns& turns, std::string topic, std::int32_t partition,
                                      std::optional<std::int64_t> time_ms) {
  constexpr int kAttemptsMax = 3;
  TimeSearch search(call, turns, std::move(topic), partition);
  if (time_ms) co_return co_await search.run(std::min(*time_ms, kMessageTimestampMsMax + 1));
  // The record with the highest time may be removed between the two searches.
  for (int attempt = 0; attempt < kAttemptsMax; ++attempt) {
    const Reply<FoundOffset> highest = co_await search.run(std::nullopt);
    if (!highest || highest->time_ms < 0) co_return highest;
    const Reply<FoundOffset> first = co_await search.run(highest->time_ms);
    if (!first || first->time_ms >= 0) co_return first;
  }
  co_return Failure{Code::kafka_storage_error};
}

// At about 100 bytes each, the ranges cover 1 TiB with 6 MiB of memory.
void ScannedTimes::add(const Uuid& partition, TimeRange range) {
  constexpr std::uint64_t kRangeBytes = 16 << 20;
  constexpr std::size_t kRangesMax = 65'536;
  const MutexLock lock(mutex_);
  const auto next = by_end_.lower_bound({partition, range.end});
  if (next != by_end_.end() && next->first.first == partition && next->second.first <= range.first) return;
  const auto previous = by_end_.find({partition, range.first});
  if (previous != by_end_.end() && previous->second.bytes < kRangeBytes)
    range.prepend(by_end_.extract(previous).mapped());
  if (by_end_.size() >= kRangesMax) by_end_.clear();
  by_end_[{partition, range.end}] = range;
}

void ScannedTimes::divide(const Uuid& partition, TimeRange range, std::vector<TimeRange>& out) const {
  const MutexLock lock(mutex_);
  for (auto at = by_end_.upper_bound({partition, range.first}); range.first < range.end; ++at) {
    if (at == by_end_.end() || at->first.first != partition || at->second.first >= range.end)
      return out.push_back(range);
    const TimeRange& known = at->second;
    if (known.first > range.first) out.push_back({range.first, known.first, range.max_ms});
    out.push_back({std::max(known.first, range.first), std::min(known.end, range.end),
                   std::min(known.max_ms, range.max_ms)});
    range.first = known.end;
  }
}

}  // namespace queen::kafka
