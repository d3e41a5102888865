#include "broker/jobs/retention_scanner.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "machine/model/mirrors.h"
#include "query/store_scan.h"
#include "store/schema/rows.h"
#include "store/typed/backlog.h"

namespace queen::broker {
namespace {

using machine::Completion;
using machine::Cutoffs;

static_assert(kDefaultBounds.retention_moves <= machine::RetentionCommand::kMovesMax);

// Messages that exceed a retention limit of count or size, but are kept until the S3 sink has copied them,
// are reported only when they are this old. A healthy sink keeps such messages until it commits its current
// time window, which is not worth reporting.
constexpr std::int64_t kLimitsHoldReportedUs = 10 * kMinuteUs;

// Returns whether a sink that copies the queue to a bucket has asked retention to keep the messages that it
// has not yet copied. It asks with a `hold:` KV row (docs/formats/bucket.md).
bool sink_asks_for_hold(const store::View& view, const store::Queue& queue) {
  return std::ranges::any_of(
      machine::sinks_mirroring(view, queue.tenant, queue.name),
      [&](const std::string& sink) { return machine::asks_for_hold(view, queue.tenant, sink); });
}

// Adds the messages that have left their queues, and wait for a sink, to the totals of the current scan.
void count_remnants(const store::SharedStore& store, std::int64_t now_us, RetentionHolds& holds) {
  query::each_row(
      store, store::kRemnantTotals, {},
      [&](const store::View& view, const store::QueueKey& name, const store::RemnantTotals& totals) {
        const auto sink = machine::awaited_sink(view, name.tenant, name.queue, totals.sink_hold, now_us);
        holds.add(name.tenant, name.queue, sink.name, static_cast<std::uint64_t>(totals.bytes),
                  static_cast<std::uint64_t>(totals.messages));
      });
}

}  // namespace

// A queue's retention policy, cached during one call of visit().
struct RetentionScanner::Policy {
  std::int64_t now_us = 0;
  Cutoffs cutoffs;
  std::vector<machine::RegisteredGroup> groups;
  // The S3 sink that must copy the messages before retention may remove them; empty = none.
  std::string sink;
  Cutoffs without_hold;
  std::optional<machine::SinkProgress> sink_progress = {};
  machine::RetentionLimits limits;
  machine::LimitsHold limits_hold;

  // Returns whether the partition exceeds a retention limit of count or size only because a sink has not yet
  // copied its messages. Such a partition is examined in every scan: otherwise only a push would trigger
  // that, and none may follow the sink's commit.
  bool held_over_limit(const store::Partition& partition) const {
    return limits.exceeded_by(partition) && partition.oldest_live_at >= limits_hold.from_us;
  }
};

// A partition from which retention may have data to remove, with the limits and cutoff times that apply.
struct RetentionScanner::Candidate {
  Pid pid;
  std::uint64_t queue_id = 0;
  store::Partition row;
  std::int64_t retained_bytes = 0;
  Cutoffs cutoffs;
  Completion completion;
  std::optional<machine::SinkProgress> sink_progress;
  machine::RetentionLimits limits;
  std::int64_t limits_held_from_us = 0;
  bool held_over_limit = false;
  bool log = false, txns = false, rows = false, remove = false;
};

// A partition with messages that retention would remove, except that a sink has not yet copied them. The
// cutoff times in `candidate` are those that would apply without the sink.
struct RetentionScanner::Held {
  std::string tenant, queue, sink;
  Candidate candidate;
  // Set if the partition is over a retention limit of count or size while it waits for the sink: the
  // estimated excess in bytes. `candidate` is then unused.
  std::optional<std::uint64_t> bytes = {};
};

RetentionScanner::RetentionScanner(const store::SharedStore& store, LimitBreaches& breaches,
                                   qlog::QueueLogs& logs, Clock& clock, Random& random,
                                   RetentionSettings settings, const Bounds& bounds, Submit submit,
                                   std::function<bool()> stopped, std::function<std::int64_t()> clock_lead_us,
                                   Logger log)
    : store_(store),
      breaches_(breaches),
      logs_(logs),
      clock_(clock),
      random_(random),
      settings_(settings),
      bounds_(bounds),
      submit_(std::move(submit)),
      stopped_(std::move(stopped)),
      clock_lead_us_(std::move(clock_lead_us)),
      log_(std::move(log)) {}

Task<void> RetentionScanner::run(Job& job) {
  schedule_.emplace(store_, settings_);
  proposals_.clear();
  backlog_.clear();
  // Reset the statistics of how many bytes retention keeps only because a sink has not copied them; they date
  // from an earlier term as leader. end_round() publishes the running totals and zeroes them, so it takes two
  // calls to zero the published ones too.
  holds_.end_round();
  holds_.end_round();

  bool in_round = false;
  std::int64_t round_at_us = clock_.mono_us() + settings_.interval_us;
  for (std::int64_t scan_at_us = round_at_us, catch_up_at_us = INT64_MAX;;) {
    co_await job.rest_until(std::min(scan_at_us, catch_up_at_us));
    if (stopped_()) co_return;

    if (catch_up_at_us < scan_at_us) {
      const auto some =
          std::span(backlog_).first(std::min(backlog_.size(), bounds_.retention_partitions.get()));
      co_await visit(job, some);
      backlog_.erase(backlog_.begin(), backlog_.begin() + std::ssize(some));
      catch_up_at_us = INT64_MAX;
    } else {
      if (!std::exchange(in_round, true)) {
        round_at_us = clock_.mono_us() + settings_.interval_us;
        schedule_->begin_round(log_time_us(), breaches_.take());
        if (backlog_.empty()) ++settled_rounds_;
      }

      const std::vector<Pid> due = schedule_->next_due(log_time_us(), bounds_.retention_partitions);
      const std::vector<Held> held = co_await visit(job, due);
      for (const Held& one : held) count_held(one);
      in_round = due.size() == bounds_.retention_partitions;
      if (!in_round) {
        count_remnants(store_, log_time_us(), holds_);
        holds_.end_round();
      }
      const std::int64_t now_us = clock_.mono_us();
      scan_at_us = in_round ? now_us + std::ssize(due) * kSecondUs / settings_.partitions_per_s
                            : std::max(round_at_us, now_us);
    }

    while (!proposals_.empty()) co_await send(job);
    if (!backlog_.empty()) catch_up_at_us = std::min(catch_up_at_us, clock_.mono_us() + kCatchUpUs);
  }
}

// Examines the partitions, proposes the removal of their expired data, and returns those with expired
// messages that a sink has yet to copy. The store's lock is released between batches. No consistent view is
// needed, because each proposal is validated again before it takes effect.
Task<std::vector<RetentionScanner::Held>> RetentionScanner::visit(Job& job, std::span<const Pid> pids) {
  std::vector<Candidate> candidates;
  std::vector<Held> held;
  PolicyCache cache;
  const std::int64_t now_us = log_time_us();
  const std::size_t per_lock = store_.bounds().scan_partitions;
  for (std::size_t at = 0; at < pids.size(); at += per_lock) {
    const auto view = store_.read();
    for (const Pid pid : pids.subspan(at, std::min(per_lock, pids.size() - at))) {
      ++visits_;
      const auto partition = view->partition(pid);
      const Policy* policy = partition ? policy_of(view, partition->queue, cache) : nullptr;
      if (auto found = policy ? examine(view, pid, *partition, *policy) : std::nullopt)
        candidates.push_back(std::move(*found));
      else if (policy == nullptr || !policy->held_over_limit(*partition))
        schedule_->postpone(view, pid, now_us);
      if (auto kept = policy ? examine_hold(view, pid, *partition, *policy) : std::nullopt)
        held.push_back(std::move(*kept));
    }
  }
  co_await propose(job, candidates);
  co_return held;
}

// Returns the queue's retention policy, from `cache` if possible, or null if the queue has no stored options.
const RetentionScanner::Policy* RetentionScanner::policy_of(const store::View& view, store::QueueId id,
                                                            PolicyCache& cache) const {
  if (const auto found = cache.find(id); found != cache.end()) return &found->second;
  const store::Queue& queue = *view.queue(id);
  if (!queue.row) return nullptr;

  Policy& policy = cache[id];
  policy.now_us = log_time_us();
  const auto end = sink_end_us(view, queue.tenant, queue.name, *queue.row, policy.now_us);
  policy.cutoffs = machine::cutoffs_of(*queue.row, policy.now_us, end, settings_.txn_window_min_us);
  policy.without_hold = machine::cutoffs_without_hold(*queue.row, policy.now_us, settings_.txn_window_min_us);
  policy.sink = queue.row->retention_sink_hold;
  if (end) policy.sink_progress = machine::SinkProgress{policy.sink, *end};

  if (policy.cutoffs.furthest() != Cutoffs::kNever && sink_asks_for_hold(view, queue)) {
    const machine::LimitsHold hold = machine::limits_hold(view, queue, policy.now_us);
    policy.cutoffs.all = std::min(policy.cutoffs.all, hold.from_us);
    policy.cutoffs.completed = std::min(policy.cutoffs.completed, hold.from_us);
    if (policy.sink.empty()) policy.sink = hold.sink;
  }

  if (policy.cutoffs.completed != Cutoffs::kNever) policy.groups = machine::registered_groups(view, queue);
  policy.limits = machine::RetentionLimits(*queue.row);
  if (policy.limits.any()) policy.limits_hold = machine::limits_hold(view, queue, policy.now_us);
  return &policy;
}

// Returns a candidate if retention seems to have something to remove from the partition. Usually reads only
// two rows of the store: the partition's, and that of its oldest appended batch.
std::optional<RetentionScanner::Candidate> RetentionScanner::examine(const store::View& view, Pid pid,
                                                                     const store::Partition& partition,
                                                                     const Policy& policy) const {
  const Cutoffs& cutoffs = policy.cutoffs;
  Candidate out;
  out.pid = pid;
  out.row = partition;
  out.cutoffs = cutoffs;
  out.cutoffs.rows = std::min(cutoffs.rows, store::counted_from_us(view, pid, partition));

  if (settings_.cleanup_us > 0)
    out.remove = machine::partition_dead(view, pid, partition, policy.now_us, settings_.cleanup_us);
  if (partition.log_start <= partition.last_offset && partition.oldest_live_at &&
      *partition.oldest_live_at < cutoffs.furthest()) {
    if (cutoffs.completed != Cutoffs::kNever)
      out.completion = machine::completion_of(view, pid, partition.log_start, policy.groups);
    out.log = machine::message_due(cutoffs, out.completion, partition.log_start, *partition.oldest_live_at);
  }

  out.held_over_limit = policy.held_over_limit(partition);
  if (policy.limits.exceeded_by(partition) && !out.held_over_limit) {
    out.log = true;
    out.limits = policy.limits;
    out.limits_held_from_us = policy.limits_hold.from_us;
  }

  const auto first_row = view.next_append(pid, partition.rows_start);
  out.rows = settings_.rows_window && first_row && first_row->created_at < out.cutoffs.rows;
  // Decide whether the partition may have expired transaction ids. For batches whose rows were evicted from
  // memory, assume so: their times are only on disk, where make_proposal() checks them later.
  const bool old_list =
      partition.rows_start > partition.txns_start || (first_row && first_row->created_at < cutoffs.txns);
  out.txns = old_list && (out.log || partition.txns_start < partition.log_start);

  if (!out.log && !out.txns && !out.rows && !out.remove) return std::nullopt;
  out.sink_progress = policy.sink_progress;
  out.queue_id = view.queue(partition.queue)->hash;
  out.retained_bytes = std::max<std::int64_t>(partition.retained_bytes, 0);
  return out;
}

// Returns the partition if it has messages that retention keeps only because a sink has not yet copied them.
// This is cheap if retention waits for no sink, or the sink is up to date.
std::optional<RetentionScanner::Held> RetentionScanner::examine_hold(const store::View& view, Pid pid,
                                                                     const store::Partition& partition,
                                                                     const Policy& policy) const {
  const store::Queue& queue = *view.queue(partition.queue);
  if (policy.held_over_limit(partition) && partition.oldest_live_at < policy.now_us - kLimitsHoldReportedUs) {
    const auto share = [](std::int64_t limit, std::int64_t all) {
      return limit > 0 ? static_cast<double>(limit) / static_cast<double>(all) : 1;
    };
    const double kept =
        std::min(share(policy.limits.messages, partition.last_offset + 1 - partition.log_start),
                 share(policy.limits.bytes, partition.retained_bytes));
    return Held{queue.tenant,
                queue.name,
                policy.limits_hold.sink,
                {},
                static_cast<std::uint64_t>((1 - kept) * static_cast<double>(partition.retained_bytes))};
  }

  if (policy.sink.empty() || !partition.oldest_live_at) return std::nullopt;
  const bool due = partition.log_start <= partition.last_offset &&
                   *partition.oldest_live_at < policy.without_hold.furthest();
  if (!due) return std::nullopt;

  Held out{.tenant = queue.tenant, .queue = queue.name, .sink = policy.sink, .candidate = {}};
  Candidate& at = out.candidate;
  at.pid = pid;
  at.queue_id = queue.hash;
  at.row = partition;
  at.cutoffs = policy.without_hold;
  if (at.cutoffs.completed != Cutoffs::kNever)
    at.completion = machine::completion_of(view, pid, partition.log_start, policy.groups);
  at.retained_bytes = std::max<std::int64_t>(partition.retained_bytes, 0);
  return out;
}

// Estimates the bytes of a partition that are kept only for a sink, and adds them to the totals of the
// current scan. Timestamps increase with offsets, so a binary search finds the first message that has not
// expired.
void RetentionScanner::count_held(const Held& held) {
  if (held.bytes) return holds_.add(held.tenant, held.queue, held.sink, *held.bytes);
  const Candidate& at = held.candidate;

  std::int64_t low = at.row.log_start, high = at.row.last_offset + 1;
  while (low < high) {
    const std::int64_t middle = low + (high - low) / 2;
    const auto appends = appends_from(at, middle, 1);
    if (!appends || appends->empty()) break;
    const Append& append = appends->front();
    if (machine::message_due(at.cutoffs, at.completion, append.end, append.created_at)) {
      low = append.end + 1;
    } else {
      high = std::min(middle, append.base);
    }
  }

  const auto messages = static_cast<double>(at.row.last_offset + 1 - at.row.log_start);
  const double share = static_cast<double>(low - at.row.log_start) / messages;
  holds_.add(held.tenant, held.queue, held.sink,
             static_cast<std::uint64_t>(share * static_cast<double>(at.retained_bytes)));
}

// Works out exactly what retention removes from each candidate partition, and queues the result in
// `proposals_`. Each appended batch that is removed may cost a read of the log, so this yields to other jobs
// after a bounded number of batches.
Task<void> RetentionScanner::propose(Job& job, const std::vector<Candidate>& candidates) {
  // An upper bound on the appended batches that were examined since this job last yielded.
  std::size_t appends = 0;
  for (const Candidate& candidate : candidates) {
    if (appends >= bounds_.retention_turn_appends) {
      appends = 0;
      co_await job.rest(0);
    }

    auto proposal = make_proposal(candidate);
    if (!proposal) {
      log_.warn("retention_lookup_failed",
                {{"partition", candidate.pid.value}, {"reason", proposal.error().what}});
      job.fail(proposal.error().what);
      continue;
    }

    const machine::RetentionMove& move = proposal->move;
    if (!move.remove && move.log_timestamp == 0 && move.txns_timestamp == 0 && move.rows_timestamp == 0) {
      if (!candidate.held_over_limit)
        schedule_->postpone(store_.read(), candidate.pid, log_time_us(), proposal->hashes_at);
      continue;
    }
    appends += std::min(static_cast<std::size_t>(move.log_start - move.log_start_from),
                        bounds_.retention_appends.get());
    proposals_.push_back(std::move(*proposal));
  }
}

Result<RetentionScanner::Proposal> RetentionScanner::make_proposal(const Candidate& at) const {
  Proposal out;
  machine::RetentionMove& move = out.move;
  move.pid = at.pid;
  move.remove = at.remove;
  if (at.remove) return out;

  move.sink_progress = at.sink_progress;
  move.log_start_from = move.log_start = at.row.log_start;
  if (at.log) {
    const auto log = walk_messages(at);
    if (!log) return log.error();
    const auto bytes = bytes_of(at, log->appends);
    if (!bytes) return bytes.error();
    move.log_start = log->start;
    move.log_timestamp = log->timestamp;
    move.retained_bytes = *bytes;
    move.oldest_live_at = log->next_timestamp;
    out.more = log->more;
  }

  if (at.txns) {
    const auto txns = walk(at, at.row.txns_start, [&](Append& append) -> Result<bool> {
      return append.created_at < at.cutoffs.txns && append.end < move.log_start;
    });
    if (!txns) return txns.error();
    move.txns_start = txns->start;
    move.txns_timestamp = txns->timestamp;
    out.hashes_at = txns->next_timestamp;
    out.more = out.more || txns->more;
  }

  if (at.rows) {
    const auto rows = walk(at, at.row.rows_start, [&](Append& append) -> Result<bool> {
      return append.created_at < at.cutoffs.rows;
    });
    if (!rows) return rows.error();
    move.rows_start = rows->start;
    move.rows_timestamp = rows->timestamp;
    out.more = out.more || rows->more;
  }
  return out;
}

// Finds the partition's new start offset, by advancing over the messages that have expired or exceed a limit
// of count or size.
Result<RetentionScanner::Walk> RetentionScanner::walk_messages(const Candidate& at) const {
  std::int64_t bytes_kept = at.retained_bytes;
  auto out = walk(at, at.row.log_start, [&](Append& append) -> Result<bool> {
    if (at.limits.bytes > 0) {
      const auto bytes = bytes_of(at, std::span(&append, 1));
      if (!bytes) return bytes.error();
      append = {append.base, append.end, append.created_at, static_cast<std::uint32_t>(*bytes)};
      bytes_kept -= append.bytes;
    }
    return machine::message_due(at.cutoffs, at.completion, append.end, append.created_at) ||
           (append.created_at < at.limits_held_from_us &&
            at.limits.reached_by(at.row.last_offset - append.end, bytes_kept));
  });

  // The limit on the number of retained messages is exact, so the new start offset may lie inside the first
  // appended batch that is kept.
  const std::int64_t first_kept = at.row.last_offset + 1 - at.limits.messages;
  if (out && !out->more && at.limits.messages > 0 && first_kept > out->start && out->next_timestamp &&
      *out->next_timestamp < at.limits_held_from_us) {
    out->start = first_kept;
    out->timestamp = *out->next_timestamp;
  }
  return out;
}

// Returns up to `max_count` appended batches of the partition that end at or above the offset `from`. Recent
// batches are described in the in-memory store; older ones (below `rows_start`) are looked up in the log's
// index on disk.
Result<std::vector<RetentionScanner::Append>> RetentionScanner::appends_from(const Candidate& at,
                                                                             std::int64_t from,
                                                                             std::size_t max_count) const {
  std::vector<Append> out;
  if (from < at.row.rows_start) {
    const LogId log = logs_.layout().of_partition(LogId{at.queue_id}, at.pid);
    const auto locations = logs_.locate(log, at.pid, static_cast<std::uint64_t>(from), max_count);
    if (!locations) return locations.error();
    for (const qlog::AppendInfo& location : *locations) {
      if (static_cast<std::int64_t>(location.end) > at.row.rows_start) break;
      out.push_back({static_cast<std::int64_t>(location.base_offset),
                     static_cast<std::int64_t>(location.end) - 1, location.created_at, location.stored_bytes,
                     true});
    }
  }
  if (out.size() == max_count) return out;

  const auto view = store_.read();
  std::int64_t next = std::max(from, at.row.rows_start);
  store::each_append(view, at.pid, next, [&](const store::AppendView& row) {
    // A gap in the offsets means that the metadata of the missing batches was evicted from memory during this
    // scan. Stop at the gap, because the caller needs consecutive batches.
    if (row.base > std::exchange(next, row.end + 1)) return false;
    out.push_back({row.base, row.end, row.created_at, row.retained_bytes.value_or(0)});
    return out.size() < max_count;
  });
  return out;
}

// Advances from offset `from` over whole appended batches, and stops at the first for which `due` is false.
// That usually happens soon, and each further batch may be in the index of another file, so the first lookups
// ask for few batches.
Result<RetentionScanner::Walk> RetentionScanner::walk(const Candidate& at, std::int64_t from,
                                                      FunctionRef<Result<bool>(Append&)> due) const {
  constexpr std::size_t kGrowth = 16;
  Walk out;
  out.start = from;

  for (std::size_t count = 1;;
       count = std::min(count * kGrowth, bounds_.retention_appends + 1 - out.appends.size())) {
    auto appends = appends_from(at, out.start, count);
    if (!appends) return appends.error();
    for (Append& append : *appends) {
      const auto is_due = due(append);
      if (!is_due) return is_due.error();
      out.more = *is_due && out.appends.size() == bounds_.retention_appends;
      if (!*is_due || out.more) {
        out.next_timestamp = append.created_at;
        return out;
      }
      out.appends.push_back(append);
      out.start = append.end + 1;
      out.timestamp = append.created_at;
    }
    if (appends->size() < count) return out;
  }
}

// Returns the uncompressed size of the consecutive batches `appends`. Each batch whose metadata was evicted
// from memory costs a read of the log, unless `appends` covers the whole partition, whose total is known.
Result<std::uint64_t> RetentionScanner::bytes_of(const Candidate& at, std::span<const Append> appends) const {
  if (!appends.empty() && appends.front().base <= at.row.log_start &&
      appends.back().end == at.row.last_offset)
    return static_cast<std::uint64_t>(at.retained_bytes);
  const LogId log = logs_.layout().of_partition(LogId{at.queue_id}, at.pid);
  std::uint64_t sum = 0;
  for (const Append& append : appends) {
    const qlog::AppendInfo stored{.base_offset = static_cast<std::uint64_t>(append.base),
                                  .stored_bytes = append.bytes};
    const auto bytes = append.evicted ? logs_.raw_bytes_of(log, at.pid, stored) : append.bytes;
    if (!bytes) return bytes.error();
    sum += *bytes;
  }
  return sum;
}

// Submits the next queued removals as one retention command. A rejected command is not retried, because the
// next scan finds the same data again.
Task<void> RetentionScanner::send(Job& job) {
  std::vector<Pid> unfinished;
  machine::RetentionCommand command;
  command.txn_window_min_us = settings_.txn_window_min_us;
  command.cleanup_us = settings_.cleanup_us;
  command.rows_window = settings_.rows_window;

  while (!proposals_.empty() && command.moves.size() < bounds_.retention_moves) {
    if (proposals_.front().more) unfinished.push_back(proposals_.front().move.pid);
    command.moves.push_back(std::move(proposals_.front().move));
    proposals_.pop_front();
  }

  const auto result =
      co_await submit_for(job, submit_(internal_command(std::move(command), clock_, random_)));
  if (failure_of(result)) co_return;
  for (const Pid pid : unfinished)
    if (backlog_.size() < bounds_.retention_backlog) backlog_.push_back(pid);
}

void RetentionHolds::add(const std::string& tenant, const std::string& queue, const std::string& sink,
                         std::uint64_t bytes, std::uint64_t removed_messages) {
  if (bytes == 0 && removed_messages == 0) return;
  const MutexLock lock(mutex_);
  RetentionHold& hold = counting_[{tenant, queue}];
  hold = {tenant, queue, sink, hold.bytes + bytes, hold.removed_messages + removed_messages};
}

void RetentionHolds::end_round() {
  const MutexLock lock(mutex_);
  published_.swap(counting_);
  counting_.clear();
}

std::vector<RetentionHold> RetentionHolds::list() const {
  const MutexLock lock(mutex_);
  std::vector<RetentionHold> out;
  for (const auto& [name, hold] : published_) out.push_back(hold);
  return out;
}

std::optional<std::string> RetentionHolds::warning(std::uint64_t log_bytes) const {
  const std::vector<RetentionHold> holds = list();
  std::uint64_t total = 0;
  for (const RetentionHold& hold : holds) total += hold.bytes;
  if (total == 0 || total < log_bytes / 2) return std::nullopt;
  // /health needs no authentication, so its warnings must not name a queue.
  return fmt::format(
      "the retention hold of sinks keeps {} of the {} bytes of the logs; /status lists the queues", total,
      log_bytes);
}

std::optional<std::int64_t> sink_end_us(const store::View& view, std::string_view tenant,
                                        std::string_view queue, const store::QueueRow& row,
                                        std::int64_t now_us) {
  if (row.retention_sink_hold.empty()) return std::nullopt;
  const auto us = machine::mirrored_before_us(view, tenant, queue, row.retention_sink_hold, now_us);
  if (!us || row.read_beyond_retention) return us;
  return *us / 1000 * 1000;
}

}  // namespace queen::broker
