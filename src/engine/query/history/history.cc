#include "query/history/history.h"

#include <fmt/format.h>

#include "base/text.h"
#include "machine/apply/apply.h"
#include "machine/model/erasures.h"
#include "machine/model/mirrors.h"
#include "machine/model/retention_policy.h"
#include "store/store.h"
#include "store/typed/lookups.h"

namespace queen::query {
namespace {

// Returns the partition and offset of one message in the queue's log that is older than `start_us`, if there
// is any. The store's lock is released after each partition, so that log entries can be applied meanwhile.
std::optional<LakeRange> message_before(const store::SharedStore& store, const LakeSource& source,
                                        std::int64_t start_us) {
  for (Pid from{0};;) {
    const auto view = store.read();
    const store::Queue* queue = view->find_queue(source.tenant, source.queue);
    const auto pid = queue != nullptr ? view->next_partition(queue->id, from) : std::nullopt;
    if (!pid) return std::nullopt;
    from = Pid{pid->value + 1};

    const auto row = view->partition(*pid);
    if (!row || row->oldest_live_at.value_or(start_us) >= start_us) continue;
    const auto offset = static_cast<std::uint64_t>(row->log_start);
    return LakeRange{.partition = std::string(view->partition_name(*pid)),
                     .times = {*row->oldest_live_at, *row->oldest_live_at},
                     .from = offset,
                     .end = offset + 1};
  }
}

}  // namespace

PartitionHistory PartitionHistory::only(std::uint64_t first, std::uint64_t last) const {
  PartitionHistory out = *this;
  out.range.from = first;
  out.range.end = std::min(range.end, last + 1);
  return out;
}

RequestResult<std::string> History::sink_of(const std::string& tenant, const std::string& queue) const {
  if (reader_ == nullptr) return no_maintained_lake();
  return reader_.load()->sink_of(tenant, queue);
}

Task<RequestResult<void>> History::check_nothing_skipped(std::string tenant, std::string queue,
                                                         std::string sink) const {
  LakeSource source{.tenant = tenant, .queue = queue, .sink = sink, .pointer = ""};
  std::optional<std::int64_t> start_us;
  {
    const auto view = store_.read();
    const store::Queue* found = view->find_queue(tenant, queue);
    const bool already_enabled =
        found && found->row && found->row->read_beyond_retention && found->row->retention_sink_hold == sink;
    if (already_enabled) co_return RequestResult<void>();
    start_us = machine::mirrored_from_us(view, tenant, queue, sink);
    if (auto pointer = machine::commit_pointer(view, tenant, queue, sink))
      source.pointer = std::move(pointer->value);
  }

  const auto older = start_us ? message_before(store_, source, *start_us) : std::nullopt;
  if (!older) co_return RequestResult<void>();

  // The log has a message from before the time at which the sink was set to start, so the lake probably lacks
  // it. Check before failing: the sink has copied it if QUEEN_S3_START was changed to `earliest` before its
  // first commit.
  const auto in_lake = co_await reader_.load()->find(std::move(source), *older);
  if (!in_lake) co_return in_lake.error();
  if (in_lake->offset < older->end) co_return RequestResult<void>();
  co_return RequestError{
      ErrorCode::lake_not_maintained,
      fmt::format(
          "readBeyondRetention cannot keep the messages before {}, such as offset {} of partition {}, "
          "because sink {} began after them; set it once retention has removed them, or start a "
          "new lake with QUEEN_S3_START=earliest",
          iso_micros(*start_us), older->from, older->partition, sink)};
}

bool History::enabled(const std::string& tenant, const std::string& queue) const {
  const auto view = store_.read();
  const store::Queue* found = view->find_queue(tenant, queue);
  return found != nullptr && found->row && found->row->read_beyond_retention;
}

std::optional<PartitionHistory> History::of(Pid pid) const {
  const auto view = store_.read();
  const auto row = view->partition(pid);
  if (!row || store::first_readable(view, *row) == row->log_start) return std::nullopt;

  const store::Queue& queue = *view->queue(row->queue);
  const store::QueueRow& options = *queue.row;
  LakeRange range{.partition = std::string(view->partition_name(pid)),
                  .times = {.from = std::max(row->created_at, options.purged_before),
                            .to = row->oldest_live_at.value_or(row->last_created_at)},
                  .from = 0,
                  .end = static_cast<std::uint64_t>(row->log_start)};
  range.created_at = row->created_at;
  if (const auto erasure = machine::find_erasure(view, queue.tenant, queue.name, range.partition))
    range.times.from = std::max(range.times.from, erasure->before);
  const std::int64_t newest_us =
      std::min(range.times.to, machine::removed_before_us(options, machine::safe_time_us(view)));

  return PartitionHistory{.pid = pid,
                          .row = *row,
                          .tenant = queue.tenant,
                          .queue = queue.name,
                          .sink = options.retention_sink_hold,
                          .encrypted = options.encryption_enabled,
                          .range = std::move(range),
                          .newest_us = newest_us};
}

std::optional<PartitionHistory> History::of(const std::string& tenant, const std::string& queue,
                                            std::string_view partition) const {
  const auto pid = store::pid_of(store_.read(), tenant, queue, partition);
  return pid ? of(*pid) : std::nullopt;
}

// Returns what is needed to read a partition from the lake, including the sink's latest commit. That commit
// includes every offset that `at` shows as removed from the log, because retention removes only what the sink
// has committed, and the commit is looked up after `at` was.
RequestResult<LakeSource> History::source_of(const PartitionHistory& at) const {
  if (reader_ == nullptr)
    return RequestError{ErrorCode::lake_unavailable,
                        fmt::format("offsets {} to {} of partition {} of queue {} are in the lake, and this "
                                    "node does not run the sink {}",
                                    at.range.from, at.range.end - 1, at.range.partition, at.queue, at.sink)};
  const auto view = store_.read();
  auto pointer = machine::commit_pointer(view, at.tenant, at.queue, at.sink);
  return LakeSource{.tenant = at.tenant,
                    .queue = at.queue,
                    .sink = at.sink,
                    .pointer = pointer ? std::move(pointer->value) : ""};
}

Task<std::vector<RequestResult<LakeMessages>>> History::read(std::span<const PartitionHistory> partitions,
                                                             std::uint64_t bytes_max) const {
  std::map<std::string_view, std::vector<std::size_t>> by_queue;
  for (std::size_t i = 0; i < partitions.size(); ++i) by_queue[partitions[i].queue].push_back(i);

  std::vector<RequestResult<LakeMessages>> out(partitions.size());
  for (const auto& queue : by_queue) {
    const std::vector<std::size_t>& indexes = queue.second;
    const PartitionHistory& first = partitions[indexes.front()];
    auto source = source_of(first);
    if (!source) {
      for (const std::size_t i : indexes) out[i] = source.error();
      continue;
    }

    std::vector<LakeRange> ranges;
    ranges.reserve(indexes.size());
    for (const std::size_t i : indexes) ranges.push_back(partitions[i].range);
    auto results = co_await reader_.load()->read(*std::move(source), std::move(ranges), bytes_max);

    for (std::size_t n = 0; n < indexes.size(); ++n) {
      auto& result = out[indexes[n]] = std::move(results[n]);
      if (!result) continue;
      bytes_max -= std::min(bytes_max, result->read.bytes());
      for (Message& message : result->read.messages) message.encrypted = first.encrypted;
    }
  }
  co_return out;
}

Task<RequestResult<LakeMessages>> History::read(PartitionHistory partition) const {
  auto results = co_await read(std::span(&partition, 1), 4 * LakeRange().bytes_max);
  co_return std::move(results.front());
}

Task<RequestResult<LakeOffset>> History::find(PartitionHistory partition, std::int64_t since_us) const {
  // Skip the lake if the search starts after the time up to which the sink has committed, because it has no
  // later messages. This matters after a restore from a backup: until the sink commits again, its restored
  // state may name files that erasures have since deleted.
  const auto committed_us = [&] {
    const auto view = store_.read();
    return machine::mirrored_before_us(view, partition.tenant, partition.queue, partition.sink,
                                       machine::safe_time_us(view));
  }();
  if (!partition.may_have(since_us) || since_us >= committed_us.value_or(INT64_MAX))
    co_return LakeOffset{.offset = partition.range.end, .ts_us = 0};

  partition.range.times.from = std::max(partition.range.times.from, since_us);
  auto source = source_of(partition);
  if (!source) co_return source.error();
  co_return co_await reader_.load()->find(*std::move(source), std::move(partition.range));
}

Task<RequestResult<LakeStep>> History::scan(const PartitionHistory& any, LakePosition position) const {
  auto source = source_of(any);
  if (!source) co_return source.error();
  co_return co_await reader_.load()->scan(*std::move(source), std::move(position));
}

Task<RequestResult<void>> History::visit_newest(const PartitionHistory& any, TimeSpan times,
                                                LakeReader::Visit visit) const {
  auto source = source_of(any);
  if (!source) co_return source.error();
  co_return co_await reader_.load()->visit_newest(*std::move(source), times, std::move(visit));
}

}  // namespace queen::query
