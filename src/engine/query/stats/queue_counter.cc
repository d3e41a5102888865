#include "query/stats/queue_counter.h"

#include <algorithm>

#include "machine/model/compaction.h"
#include "machine/model/mirrors.h"
#include "query/state/partition_stats.h"
#include "query/stats/stalls.h"
#include "query/store_scan.h"

namespace queen::query {

QueueCounter::QueueCounter(const store::SharedStore& store, const Reader& reader, Clock& clock,
                           std::string tenant, std::string queue)
    : store_(store),
      reader_(reader),
      clock_(clock),
      tenant_(std::move(tenant)),
      queue_(std::move(queue)),
      queue_id_(qlog::Layout::queue_id(tenant_, queue_).value),
      scan_(store, clock, tenant_, queue_) {
  each_group(store_, tenant_, queue_, [this](const store::View& view, const store::GroupKey& key) {
    const std::string& name = key.group;
    const store::Group& group = *store::group_of(view, tenant_, queue_, name);
    registrations_.push_back({.group = group.id, .backlog = &backlog_of(name), .since_us = std::nullopt});
    if (group.row->kind != store::GroupKind::queen) counts_.kafka_groups[name] = group.row->kind;
    if (group.row->mode != store::GroupMode::all)
      registrations_.back().since_us = store::subscription_start_us(*group.row);
  });

  // In a compacted queue, also count each S3 sink's backlog: the messages from the time up to which it has
  // committed.
  const auto view = store_.read();
  const store::Queue* counted = view->find_queue(tenant_, queue_);
  counts_.compacted = counted != nullptr && machine::cleaning_policy(view, *counted).compacts;
  if (!counts_.compacted) return;
  for (const std::string& sink : machine::sinks_mirroring(view, tenant_, queue_))
    sinks_.push_back(
        {.group = {},
         .backlog = &counts_.sinks[sink],
         .since_us = machine::mirrored_before_us(view, tenant_, queue_, sink, clock_.wall_us())});
}

Backlog& QueueCounter::backlog_of(std::string_view group) {
  const auto found = counts_.groups.find(group);
  return found != counts_.groups.end() ? found->second : counts_.groups[std::string(group)];
}

std::optional<QueueCounts> QueueCounter::step() {
  const bool more = scan_.step(
      [this](const store::View& view, Pid pid, const store::Partition& row, const CursorStates& cursors) {
        add_partition(view, pid, row, cursors);
        return true;
      });
  for (Deferred& deferred : deferred_) resolve(deferred);
  deferred_.clear();
  if (more) return std::nullopt;

  const auto view = store_.read();
  counts_.counted_at = clock_.wall_us();
  counts_.pushed = counters_of(view, tenant_, queue_).pushed;
  return std::move(counts_);
}

void QueueCounter::add_partition(const store::View& view, Pid pid, const store::Partition& row,
                                 const CursorStates& cursors) {
  const MessageStats stats = message_stats(row, cursors);
  ++counts_.partitions;
  counts_.retained += stats.total;
  counts_.backlog.processing += stats.processing;
  add_backlog(view, counts_.backlog, pid, row, first_unconsumed(row, cursors), stats.unconsumed);

  for (const CursorState& cursor : cursors) {
    // Skip the placeholder cursor of a group that has not read this partition yet, because it only estimates
    // where the group starts. The loop over the registered groups below counts that backlog exactly.
    if (cursor.implied) continue;
    Backlog& backlog = backlog_of(cursor.group);
    const std::int64_t first = cursor.next(row);
    counts_.consumed += static_cast<std::int64_t>(cursor.consumed);
    backlog.processing += cursor.processing();
    add_backlog(view, backlog, pid, row, first, cursor.backlog(row));
    if (cursor.backlog(row) > 0 || cursor.held) add_flow(view, pid, row, cursor);
  }

  for (const Registration& sink : sinks_)
    if (row.last_created_at >= sink.since_us) add_unread(view, *sink.backlog, sink, pid, row);

  // Count the registered groups that have no cursor in this partition yet.
  for (const Registration& registration : registrations_) {
    const store::Group* group = view.group(registration.group);
    if (group == nullptr || find_cursor(cursors, group->name) != nullptr) continue;
    if (!store::has_unread(view, pid, *group)) continue;
    add_unread(view, *registration.backlog, registration, pid, row);

    GroupFlow* flow = flow_of(view, group->name, pid, row);
    if (flow == nullptr) continue;
    if (is_stuck_in_base(view, pid, row, *group)) {
      add_stall(*flow, {.cause = StallCause::compacted}, view.partition_name(pid));
      continue;
    }
    const CursorState unread{.group = group->name, .beyond_log = row.log_start > row.last_offset};
    const auto limit = limits_.find(view, pid, row, unread, scan_.now_us());
    add_unread(view, limit ? flow->limited[*limit] : flow->backlog, registration, pid, row);
  }
}

// Returns the counters that divide the group's backlog by what holds it up: a stalled message, a limit or a
// lack of consumers. Returns null for a paused partition, which is not counted in them.
GroupFlow* QueueCounter::flow_of(const store::View& view, std::string_view group, Pid pid,
                                 const store::Partition& row) {
  if (const auto& options = view.queue(row.queue)->row; options && options->pauses.stops(pid)) return nullptr;
  const auto found = counts_.flows.find(group);
  return found != counts_.flows.end() ? &found->second : &counts_.flows[std::string(group)];
}

// Adds the cursor's backlog to its group's totals, under what it waits for: a stalled message, a limit or
// consumers.
void QueueCounter::add_flow(const store::View& view, Pid pid, const store::Partition& row,
                            const CursorState& cursor) {
  GroupFlow* flow = flow_of(view, cursor.group, pid, row);
  const auto stored = store::cursor_of(view, pid, cursor.group);
  if (flow == nullptr || !stored) return;
  if (is_stuck_in_base(view, pid, row, *view.find_group(row.queue, cursor.group)))
    return add_stall(*flow, {.cause = StallCause::compacted}, view.partition_name(pid));

  auto stall = find_stall(row, cursor, *stored, scan_.now_us());
  const auto limit =
      stall && !cursor.held ? std::nullopt : limits_.find(view, pid, row, cursor, scan_.now_us());
  // Count at least 1 message, because a failed message that waits for an operator blocks its partition even
  // after retention has removed it.
  if (limit)
    add_backlog(view, flow->limited[*limit], pid, row, cursor.next(row),
                std::max<std::int64_t>(cursor.backlog(row), 1));
  if (stall) return add_stall(*flow, *std::move(stall), view.partition_name(pid));
  if (limit) return;

  // Leave a partition in a retry delay out of the backlog that waits for consumers, since more consumers
  // would not get its messages sooner.
  if (stored->retry_at > scan_.now_us()) return;
  flow->leased_partitions += cursor.lease_expires ? 1 : 0;
  add_backlog(view, flow->backlog, pid, row, cursor.next(row), cursor.backlog(row));
}

// Adds to `backlog` the messages that the group will read in a partition where it has no cursor yet.
void QueueCounter::add_unread(const store::View& view, Backlog& backlog, const Registration& registration,
                              Pid pid, const store::Partition& row) {
  if (const std::int64_t first = store::first_readable(view, row); registration.since_us <= row.created_at)
    return add_backlog(view, backlog, pid, row, first, row.last_offset + 1 - first);
  if (row.log_start > row.last_offset || row.oldest_live_at >= registration.since_us)
    return add_backlog(view, backlog, pid, row, row.log_start, row.last_offset + 1 - row.log_start);
  deferred_.push_back({.backlog = &backlog,
                       .pid = pid,
                       .first = row.log_start,
                       .end = row.last_offset + 1,
                       .since_us = registration.since_us});
}

void QueueCounter::add_backlog(const store::View& view, Backlog& backlog, Pid pid,
                               const store::Partition& row, std::int64_t first, std::int64_t messages) {
  if (messages == 0) return;
  backlog.messages += messages;
  ++backlog.partitions;

  // A backlog's age is measured from its first unread message that is still in the log. Older ones, in the
  // lake or among the compacted records, are ignored, and so are dead letters that are being redelivered.
  first = std::max(first, row.log_start);
  if (first > row.last_offset) return;
  // Skip the lookup of a timestamp if the partition has no message older than the oldest found so far, which
  // is true of most partitions.
  if (backlog.oldest_at && row.oldest_live_at >= backlog.oldest_at) return;
  if (first == row.log_start && row.oldest_live_at)
    keep_oldest(view, backlog, *row.oldest_live_at, pid);
  else if (const auto append = store::append_at(view, pid, first))
    keep_oldest(view, backlog, append->created_at, pid);
  else
    deferred_.push_back({.backlog = &backlog,
                         .pid = pid,
                         .first = first,
                         .end = row.last_offset + 1,
                         .since_us = std::nullopt});
}

void QueueCounter::keep_oldest(const store::View& view, Backlog& backlog, std::int64_t timestamp,
                               Pid pid) const {
  if (backlog.oldest_at && *backlog.oldest_at <= timestamp) return;
  backlog.oldest_at = timestamp;
  backlog.oldest_partition = view.partition_name(pid);
}

// Reads from the log's index the part of a backlog's size or age that was not known in memory. If the index
// cannot be read, the partition is left out of the backlog's age and no error is returned, because /health
// reports the damage.
void QueueCounter::resolve(Deferred& deferred) {
  if (deferred.since_us) {
    deferred.first =
        reader_.first_in_log(deferred.pid, queue_id_, deferred.first, deferred.end, *deferred.since_us)
            .value_or(deferred.first);
    if (deferred.first == deferred.end) return;
    deferred.backlog->messages += deferred.end - deferred.first;
    ++deferred.backlog->partitions;
  }

  const auto timestamp = reader_.timestamp(deferred.pid, queue_id_, deferred.first);
  if (!timestamp || !*timestamp) return;
  keep_oldest(store_.read(), *deferred.backlog, **timestamp, deferred.pid);
}

}  // namespace queen::query
