#include "broker/jobs/filter_skipper.h"

#include "base/time_units.h"
#include "query/filter/match_scan.h"
#include "query/store_scan.h"
#include "store/typed/lookups.h"

namespace queen::broker {
namespace {

constexpr std::int64_t kSkipIntervalUs = 500 * kMsUs;
// A round that finds nothing to do still visits every partition that waits for a consumer. The job rests for
// this many times as long as it has searched.
constexpr std::int64_t kSkipRestFactor = 20;
// The partitions that one hold of the store's lock visits.
constexpr std::size_t kSkipVisitsMax = 1'024;

struct Unscanned {
  std::vector<machine::ScanRequest> requests = {};
  // The partitions in which the planner first has to create the cursor, or to pass removed messages.
  std::vector<machine::ScanResult> unplaced = {};
  std::optional<Pid> next = {};  // where the search goes on
  bool is_partial = false;       // the group's index of partitions is still being built
};

void add_if_unscanned(const store::TypedView& view, const store::Group& group, Pid pid, Unscanned& out) {
  const store::Partition partition = view.partition(pid).value();
  const auto cursor = view.cursor(pid, group.id);
  if (cursor && (cursor->worker || cursor->redrive || cursor->retry_at)) return;

  const std::int64_t oldest = store::first_readable(view, partition);
  const store::TimestampSearch start =
      cursor
          ? store::TimestampSearch{.offset = std::max(cursor->committed + 1, oldest)}
          : store::search_timestamp(view, pid, partition, oldest, store::subscription_start_us(*group.row));
  const bool needs_lake = start.cold ? oldest < partition.log_start : start.offset < partition.log_start;
  if (needs_lake || (cursor && machine::is_before_match(*group.row, *cursor, start.offset))) return;

  if (start.cold || start.offset > partition.last_offset)
    out.unplaced.push_back({.pid = pid});
  else
    out.requests.push_back(
        {.pid = pid, .filter = group.row->filter_hash(), .from = start.offset, .to = partition.last_offset});
}

// Returns some of the partitions from `from` on in which the group's next message has not been tested.
Unscanned find_unscanned(const store::TypedView& view, const store::GroupKey& name, Pid from) {
  Unscanned out;
  const store::Group* group = store::group_of(view, name.tenant, name.queue, name.group);
  if (group == nullptr || !group->row || group->row->filter.empty()) return out;
  if (const auto& options = view.queue(group->queue)->row; !options || options->pauses.stops(name.group))
    return out;

  for (std::size_t visits = 0; visits < kSkipVisitsMax; ++visits) {
    if (out.requests.size() + out.unplaced.size() == machine::kScanPartitionsMax) break;
    const store::NextDue ready = view.next_ready(group->id, from, store::kPidEnd, store::kNever - 1);
    out.is_partial = ready.partial;
    if (!ready.pid) return out;

    add_if_unscanned(view, *group, *ready.pid, out);
    from = Pid{ready.pid->value + 1};
  }
  out.next = from;
  return out;
}

}  // namespace

void FilterSkipper::watch(QueueName queue, std::string group) {
  const MutexLock lock(mutex_);
  Watched& watched = queues_[std::move(queue)];
  watched.groups.insert(std::move(group));
  watched.is_due = true;
  has_filters_ = true;
}

void FilterSkipper::after_apply(const machine::Entry& entry, const machine::Applied& applied) {
  for (const machine::Effect& effect : entry.effects)
    if (const auto* set = std::get_if<machine::GroupUpsert>(&effect);
        set != nullptr && !set->row.filter.empty())
      watch({set->tenant, set->queue}, set->group);
  if (!has_filters_) return;

  const MutexLock lock(mutex_);
  for (const QueueName& queue : applied.queues)
    if (const auto found = queues_.find(queue); found != queues_.end()) found->second.is_due = true;
  for (const auto& [tenant, queue, at] : applied.later)
    if (const auto found = queues_.find({tenant, queue}); found != queues_.end()) found->second.is_due = true;
}

// Also stops watching the groups that have lost their filter.
std::vector<store::GroupKey> FilterSkipper::take_due() {
  std::vector<store::GroupKey> due;
  const auto view = reader_.store().read();
  const MutexLock lock(mutex_);
  for (auto& [queue, watched] : queues_) {
    if (!std::exchange(watched.is_due, false)) continue;

    std::erase_if(watched.groups, [&view, &queue](const std::string& name) {
      const store::Group* group = store::group_of(view, queue.tenant, queue.queue, name);
      return group == nullptr || !group->row || group->row->filter.empty();
    });
    for (const std::string& group : watched.groups) due.push_back({queue.tenant, queue.queue, group});
  }

  std::erase_if(queues_, [](const auto& one) { return one.second.groups.empty(); });
  has_filters_ = !queues_.empty();
  return due;
}

Task<void> FilterSkipper::run(Job& job) {
  std::vector<store::GroupKey> filtered;
  query::each_row(reader_.store(), store::kGroups, {}, [&](store::GroupKey key, const store::GroupRow& row) {
    if (!row.filter.empty()) filtered.push_back(std::move(key));
  });
  for (store::GroupKey& key : filtered)
    watch({std::move(key.tenant), std::move(key.queue)}, std::move(key.group));

  for (bool is_behind = false;;) {
    co_await job.rest(std::exchange(is_behind, false) ? 0 : kSkipIntervalUs);
    if (!has_filters_) continue;

    const std::vector<store::GroupKey> due = take_due();
    for (const store::GroupKey& group : due) is_behind |= co_await query::in_loop(skip_group(job, group));
  }
}

// Scans each partition of the group once. Returns whether one of them has more to scan.
Task<bool> FilterSkipper::skip_group(Job& job, const store::GroupKey& group) {
  const query::Resume on_this_thread;
  bool is_behind = false, must_return = false;

  for (std::optional<Pid> from = Pid{}; from;) {
    const std::int64_t began_us = job.clock().mono_us();
    Unscanned found = find_unscanned(reader_.store().read(), group, *from);
    const bool is_idle = found.requests.empty() && found.unplaced.empty();
    co_await job.rest(is_idle ? kSkipRestFactor * (job.clock().mono_us() - began_us) : 0);

    query::Scans scans =
        co_await query::scan_for_matches(reader_, group.group, found.requests, {}, on_this_thread);
    from = scans.visited < found.requests.size() ? found.requests[scans.visited].pid : found.next;
    must_return |= found.is_partial || !scans.failures.empty();

    machine::SkipCommand skip{
        .queue = group.queue, .group = group.group, .scanned = std::move(found.unplaced)};
    for (machine::ScanResult& result : scans.results)
      if (!result.unreadable) skip.scanned.push_back(std::move(result));
    if (skip.scanned.empty()) continue;

    const machine::ScanResult& last = skip.scanned.back();
    const auto request = std::ranges::find(found.requests, last.pid, &machine::ScanRequest::pid);
    const bool is_cut_short =
        request != found.requests.end() && last.matches.empty() && last.matches.last < request->to;

    const auto outcome = co_await submit_for(job, submitter_.run_step({group.tenant, {}, std::move(skip)}));
    const bool has_failed = failure_of(outcome).has_value();
    must_return |= has_failed;
    is_behind |= is_cut_short && !has_failed;
  }

  if (must_return || is_behind) watch({group.tenant, group.queue}, group.group);
  co_return is_behind;
}

}  // namespace queen::broker
