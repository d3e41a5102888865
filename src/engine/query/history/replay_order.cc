#include "query/history/replay_order.h"

#include "machine/apply/apply.h"
#include "store/typed/lookups.h"

namespace queen::query {

std::string ReplayOrder::key_of(const std::string& group, const PartitionHistory& any) {
  return std::to_string(any.row.queue.value) + "/" + group;
}

std::optional<machine::ColdRead> ReplayOrder::lookup_for(const store::View& view, const store::Group& group,
                                                         Pid pid, const Run& run) const {
  using Kind = machine::ColdRead::Kind;
  const auto row = view.partition(pid);
  if (!row || !store::has_unread(view, pid, group)) return std::nullopt;

  const auto cursor = view.cursor(pid, group.id);
  const std::int64_t since = cursor ? INT64_MIN : store::subscription_start_us(*group.row);
  const std::int64_t from = std::max(cursor ? cursor->committed + 1 : 0, store::first_readable(view, *row));
  const std::int64_t to = std::min(run.last, row->log_start - 1);
  if (from > to || run.times.to < std::max(since, row->created_at)) return std::nullopt;

  // A group that reads only the messages since some time, and has no cursor in this older partition yet,
  // first needs a lookup of the offset at that time.
  const std::uint64_t queue = view.queue(row->queue)->hash;
  if (since > row->created_at)
    return machine::ColdRead{.kind = Kind::start,
                             .pid = pid,
                             .queue_id = queue,
                             .from = from,
                             .to = row->rows_start - 1,
                             .since_us = since};
  return machine::ColdRead{.kind = Kind::appends,
                           .pid = pid,
                           .queue_id = queue,
                           .from = from,
                           .to = to,
                           .bytes_max = LakeRange().bytes_max};
}

// Chooses what the next pop reads from the Parquet row groups that were loaded from the lake: up to one pop's
// worth of messages, taking their partitions round-robin and at most once each. A partition leaves the
// rotation once the consumer group has read all its loaded records.
std::vector<machine::ColdRead> ReplayOrder::take_turns(Replay& replay, store::GroupId id,
                                                       const machine::PopOutcome& asked) {
  const MutexLock lock(mutex_);
  std::vector<machine::ColdRead> out;
  std::int64_t left = asked.batch;

  for (std::size_t n = replay.unread.size(); n > 0 && left > 0 && out.size() < asked.partitions_max; --n) {
    const auto view = store_.read();
    const Pid pid = replay.unread.front();
    replay.unread.pop_front();

    const store::Group* group = view->group(id);
    const auto run = replay.runs.find(pid);
    auto lookup = group != nullptr && run != replay.runs.end() ? lookup_for(view, *group, pid, run->second)
                                                               : std::nullopt;
    if (!lookup) continue;

    // Put the partition at the back of the round-robin list, so that it is tried again later even if it
    // cannot be popped now, for example because it is leased.
    replay.unread.push_back(pid);
    if (store::ready_at(view, pid, *group) > machine::safe_time_us(view)) continue;
    if (lookup->kind == machine::ColdRead::Kind::appends) {
      lookup->to = std::min(lookup->to, lookup->from + left - 1);
      left -= lookup->to + 1 - lookup->from;
    }
    out.push_back(*lookup);
  }
  return out;
}

// Returns the timestamp and partition at which a scan of the lake finds the first message that `lookup` asks
// for, or nullopt if the lake does not have it.
Task<std::optional<LakePosition>> ReplayOrder::position_of(machine::ColdRead lookup) {
  if (lookup.kind == machine::ColdRead::Kind::start) co_return LakePosition{.ts_us = lookup.since_us};

  auto partition = history_.of(lookup.pid);
  if (!partition || lookup.from >= partition->row.log_start) co_return std::nullopt;
  partition->range.from = static_cast<std::uint64_t>(lookup.from);
  partition->range.count_max = 1;
  const auto head = co_await history_.read(*partition);
  if (!head || head->read.messages.empty()) co_return std::nullopt;

  // A consumer group at offset 0 is probably new, and needs the other partitions too. So name no partition,
  // which makes the scan of the lake start at the beginning of the Parquet file.
  co_return LakePosition{.ts_us = head->read.messages.front().ts_us,
                         .partition = lookup.from == 0 ? "" : partition->range.partition};
}

std::optional<machine::ColdRead> ReplayOrder::install(Replay& replay, store::GroupId id,
                                                      const LakeStep& step) {
  // Newly loaded Parquet row groups replace the previous ones. Remember only a bounded number of the
  // partitions that still have unread records in those, for example because they were leased. The others are
  // read when a pop asks for them.
  replay.unread.resize(std::min(replay.unread.size(), bounds_.kept_runs.get()));
  std::map<Pid, Run> earlier = std::exchange(replay.runs, {});
  for (const Pid pid : replay.unread) replay.runs.insert(earlier.extract(pid));

  std::optional<machine::ColdRead> behind;
  std::size_t added = 0, behind_count = 0;
  for (const LakeRun& found : step.runs) {
    const auto view = store_.read();
    const store::Group* group = view->group(id);
    const auto pid = group != nullptr ? view->find_partition(group->queue, found.partition) : std::nullopt;
    const Run run{.first = static_cast<std::int64_t>(found.first),
                  .last = static_cast<std::int64_t>(found.last),
                  .times = found.times};
    const auto lookup = pid ? lookup_for(view, *group, *pid, run) : std::nullopt;
    if (!lookup) continue;

    ++added;
    const bool is_new = replay.runs.insert_or_assign(*pid, run).second;
    if (!is_new) continue;
    replay.unread.push_back(*pid);

    const bool is_behind = lookup->kind == machine::ColdRead::Kind::appends && lookup->from < run.first;
    if (is_behind && behind_count++ == 0) behind = lookup;
  }

  // Continue the scan of the lake after these row groups only if they had messages for the consumer group.
  // Otherwise the next scan starts at whichever message a pop asks for.
  replay.position = added > 0 ? std::optional(step.next) : std::nullopt;
  return 2 * behind_count > added ? behind : std::nullopt;
}

// Loads the next Parquet row groups for a consumer group that is reading the lake. If it has no position
// there yet, loads those with the first message that `start` asks for. Several pops may do this at once: they
// share the downloads, and only the first to finish updates `replay`.
Task<void> ReplayOrder::advance(Replay& replay, store::GroupId id, const PartitionHistory& any,
                                machine::ColdRead start) {
  const auto locked = [this](const auto& work) {
    const MutexLock lock(mutex_);
    return work();
  };

  const auto before = locked([&] { return replay.position; });
  auto from = before;
  if (!from) from = co_await position_of(start);
  if (!from) co_return;

  auto scanned = co_await history_.scan(any, *from);
  // If the scan of the lake failed, continue as if it had found nothing. The error is not lost: the pop then
  // reads its own partition from the lake, and fails if that read fails too.
  const LakeStep step = std::move(scanned).value_or(LakeStep());
  const auto behind = locked([&] {
    mutex_.assume_held();
    return replay.position == before ? install(replay, id, step) : std::nullopt;
  });
  if (!behind) co_return;

  // Most partitions in the row groups just loaded have older messages that the consumer group has not read,
  // so restart the scan of the lake at one of those messages.
  const auto earlier = co_await position_of(*behind);
  if (earlier && earlier->ts_us < from->ts_us)
    locked([&] { replay = Replay{.position = earlier, .runs = {}, .unread = {}}; });
}

Task<std::vector<machine::ColdRead>> ReplayOrder::choose(const std::string& group,
                                                         const machine::PopOutcome& asked,
                                                         const PartitionHistory& first) {
  constexpr int kStepsPerPop = 2;
  std::vector<machine::ColdRead> out;
  store::GroupId id;
  {
    const auto view = store_.read();
    const store::Group* found = view->find_group(first.row.queue, group);
    if (found == nullptr || !view->partition(first.pid) ||
        view->counters(first.row.queue).partitions <= bounds_.unordered_partitions)
      co_return out;
    id = found->id;
  }

  auto replay = replays_.find(key_of(group, first));
  if (!replay) replay = replays_.insert(key_of(group, first), std::make_shared<Replay>(), 1);

  for (int steps = 0;; ++steps) {
    out = take_turns(*replay, id, asked);
    if (!out.empty() || steps == kStepsPerPop) co_return out;
    co_await advance(*replay, id, first, asked.cold_reads.front());
  }
}

void ReplayOrder::narrow(const std::string& group, PartitionHistory& partition) {
  const auto replay = replays_.find(key_of(group, partition));
  if (!replay) return;

  const MutexLock lock(mutex_);
  const auto found = replay->runs.find(partition.pid);
  LakeRange& range = partition.range;
  if (found == replay->runs.end()) return;

  // Narrow the read to the partition's records in the loaded row groups, but only if these begin within the
  // time span being read. Otherwise they may include records of a deleted partition with the same name, whose
  // offsets are unrelated.
  const Run& run = found->second;
  const bool starts_in_run =
      std::cmp_greater_equal(range.from, run.first) && std::cmp_less_equal(range.from, run.last);
  if (!starts_in_run || !range.times.contains(run.times.from)) return;

  range.end = std::min(range.end, static_cast<std::uint64_t>(run.last) + 1);
  range.located = run.times;
}

void ReplayOrder::leave_out(const std::string& group, const PartitionHistory& partition) {
  const MutexLock lock(mutex_);
  if (const auto replay = replays_.find(key_of(group, partition))) replay->runs.erase(partition.pid);
}

}  // namespace queen::query
