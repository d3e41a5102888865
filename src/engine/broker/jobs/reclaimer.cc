#include "broker/jobs/reclaimer.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/invariant.h"
#include "machine/apply/apply.h"
#include "machine/model/leased_range.h"
#include "machine/model/row_lookup.h"
#include "machine/model/topic.h"
#include "query/log_time.h"
#include "query/store_scan.h"
#include "store/schema/tables.h"

namespace queen::broker {
namespace {

constexpr std::int64_t kIdlePassUs = 5'000'000;
constexpr std::int64_t kReclaimPassUs = 1'000'000;
// The lowest segment.ms that is honoured, which bounds the number of log files.
constexpr std::int64_t kSegmentMsMin = 60'000;

// Returns the age and size at which log files are sealed, from segment.ms and segment.bytes of the Kafka
// topics. A log that several topics share gets the lowest of their limits.
qlog::SealLimits seal_limits(const store::SharedStore& store, const qlog::Layout& layout) {
  qlog::SealLimits limits;
  query::each_row(store, store::kTopics, {}, [&](const store::QueueKey& name, const store::TopicRow& topic) {
    for (std::uint64_t lane = 0; lane < layout.lanes; ++lane) {
      auto& [age_ms, bytes] =
          limits[layout.of_partition(qlog::Layout::queue_id(name.tenant, name.queue), Pid{lane})];
      age_ms = std::min(age_ms,
                        std::max(machine::configured_limit(topic, machine::kSegmentMsConfig), kSegmentMsMin));
      bytes = std::min(bytes, machine::configured_limit(topic, machine::kSegmentBytesConfig));
    }
  });
  return limits;
}

// Returns the ranges of messages that must stay in the log because consumers hold leases on them. A lease's
// expiry is judged by the time of the applied entries and not by this node's clock, because the leader may
// have renewed it in an entry that this node has not applied yet.
std::vector<machine::LeasedRange> ranges_pinned_by_leases(const store::View& view, Pid pid) {
  std::vector<machine::LeasedRange> ranges;
  view.each_cursor(pid, [&](const store::Group&, const store::CursorRow& cursor) {
    if (!cursor.worker) return true;
    if (const auto range = machine::pinned_range(cursor, machine::safe_time_us(view)))
      ranges.push_back(*range);
    return true;
  });
  return ranges;
}

}  // namespace

Reclaimer::Reclaimer(qlog::QueueLogs& logs, const store::SharedStore& store, Checkpointer& checkpointer,
                     Clock& clock, qlog::ReclamationSettings settings, ReclamationFailure failure, Logger log)
    : logs_(logs),
      store_(store),
      checkpointer_(checkpointer),
      clock_(clock),
      failure_(std::move(failure)),
      log_(std::move(log)) {
  settings.clock = &clock;
  reclamation_ = logs.make_reclamation(*this, settings);
}

std::optional<qlog::ReclamationHost::Partition> Reclaimer::partition_of(const store::View& view,
                                                                        Pid pid) const {
  const auto row = view.partition(pid);
  const auto remnant_key = store::kRemnantPids.get(view, pid.value);
  const std::int64_t remnant_start =
      remnant_key ? store::kRemnants.get(view, store::Encoded{*remnant_key}).value().first() : INT64_MAX;
  if (!row && remnant_key) {
    const store::RemnantKey key = store::kRemnants.fields_of(*remnant_key);
    return Partition{.log = logs_.layout().of_partition(qlog::Layout::queue_id(key.tenant, key.queue), pid),
                     .txns_start = static_cast<std::uint64_t>(remnant_start)};
  }

  if (!row) {
    // No partition has this id, but Kafka compaction stores its output in the log under ids of its own. That
    // output must be kept as long as the table kBaseOwners maps the id to an existing partition.
    const auto owner = store::kBaseOwners.first(view, store::kBaseOwners.prefix(pid.value));
    const auto partition = owner ? partition_of(view, owner->pid) : std::nullopt;
    return partition ? std::optional(Partition{.log = partition->log}) : std::nullopt;
  }

  INVARIANT(row->txns_start >= 0, "partition {}: txns_start {}", pid.value, row->txns_start);
  const LogId queue{view.queue(row->queue)->hash};
  const bool has_pins =
      row->txns_start > 0 && (next_pin(view, pid, {}) || !ranges_pinned_by_leases(view, pid).empty());
  return Partition{.log = logs_.layout().of_partition(queue, pid),
                   .txns_start = static_cast<std::uint64_t>(std::min(row->txns_start, remnant_start)),
                   .has_pins = has_pins};
}

// Returns the lowest store key, from `from` on, of a dead letter of the partition or of one that is being
// redelivered (redriven). A message moves between these two tables in both directions and keeps its key, so
// both must be read in one view, or it could be missed in both.
std::optional<Bytes> Reclaimer::next_pin(const store::View& view, Pid pid, BytesView from) const {
  std::optional<Bytes> lowest;
  for (const auto keyspace : {store::Keyspace::dlq_by_pos, store::Keyspace::redriven})
    view.scan(keyspace, store::kDlqByPos.prefix(pid), from, [&lowest](BytesView key, BytesView) {
      if (!lowest || key < *lowest) lowest = Bytes(key);
      return false;
    });
  return lowest;
}

// The keys of dead letters are ordered by consumer group and then by offset, so the range of offsets is
// searched once for each consumer group.
std::vector<std::uint64_t> Reclaimer::pinned_offsets(Pid pid, std::uint64_t from, std::uint64_t end) {
  const auto first = static_cast<std::int64_t>(from), last = static_cast<std::int64_t>(end) - 1;
  std::vector<std::uint64_t> offsets;
  const std::vector<machine::LeasedRange> leased = ranges_pinned_by_leases(store_.read(), pid);
  for (const machine::LeasedRange& range : leased)
    for (std::int64_t offset = std::max(range.first, first); offset <= std::min(range.last, last); ++offset)
      offsets.push_back(static_cast<std::uint64_t>(offset));

  for (Bytes next;;) {
    const auto view = store_.read();
    const auto key = next_pin(view, pid, next);
    if (!key) break;
    const auto at = store::kDlqByPos.fields_of(*key);
    if (at.offset >= first && at.offset <= last) offsets.push_back(static_cast<std::uint64_t>(at.offset));
    next = at.offset >= last ? query::after_name(store::kDlqByPos.prefix(pid, at.group))
                             : store::kDlqByPos.key(pid, at.group, std::max(first, at.offset + 1));
  }
  std::ranges::sort(offsets);
  return offsets;
}

std::vector<std::optional<qlog::ReclamationHost::Partition>> Reclaimer::look_up(std::span<const Pid> pids) {
  std::vector<std::optional<Partition>> partitions;
  partitions.reserve(pids.size());
  const auto view = store_.read();
  for (const Pid pid : pids) partitions.push_back(partition_of(view, pid));
  return partitions;
}

bool Reclaimer::make_room(std::uint64_t bytes) {
  const bool fits = failure_.make_room(bytes);
  if (!fits) refused_copy_bytes_ = bytes;
  return fits;
}

void Reclaimer::stop_node(Job& job, const Error& cause) {
  job.fail(cause.what);
  failure_.stop_node(cause);
}

Task<void> Reclaimer::seal(Job& job) {
  while (true) {
    co_await job.rest(kIdlePassUs);
    if (!should_continue()) co_return;
    const std::int64_t now_us = query::log_time_us(store_.read(), clock_);
    const auto report = reclamation_->idle_pass(now_us, seal_limits(store_, logs_.layout()));
    if (!report) co_return stop_node(job, report.error());
    if (report->sealed + report->removed > 0)
      log_.debug("idle_pass", {{"sealed", report->sealed}, {"removed", report->removed}});
  }
}

Task<void> Reclaimer::reclaim(Job& job) {
  while (true) {
    co_await job.rest(kReclaimPassUs);
    if (!should_continue()) co_return;

    const auto report = reclamation_->reclaim_pass();
    if (const auto bytes = std::exchange(refused_copy_bytes_, std::nullopt))
      job.fail(fmt::format(
          "rewriting a log file needs {} bytes of disk; add disk space, or shorten retention", *bytes));

    if (!purged_) {
      const std::int64_t now_us = query::log_time_us(store_.read(), clock_);
      const auto done = reclamation_->purge_pass(now_us);
      if (!done) co_return stop_node(job, done.error());
      purged_ = *done;
    }

    if (report.unlinked + report.rewritten > 0)
      log_.info("reclaimed", {{"unlinked", report.unlinked},
                              {"rewritten", report.rewritten},
                              {"examined", report.examined},
                              {"bytes", report.freed_bytes}});
  }
}

}  // namespace queen::broker
