// Visits the partitions that are due, in rounds, and proposes the removal of expired data. The planner
// validates each proposal, so the scan may use slightly stale state.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/mutex.h"
#include "broker/broker.h"
#include "broker/health.h"
#include "broker/jobs/retention_schedule.h"
#include "broker/pipeline/submit.h"
#include "broker/settings.h"
#include "machine/model/retention_policy.h"
#include "qlog/queue_logs.h"
#include "store/schema/rows.h"
#include "store/store.h"
#include "store/view.h"

namespace queen::broker {

// Returns tEnd of the commit pointer of the queue's sink, in µs, rounded down to the millisecond. Returns
// nullopt if the queue has no hold, or if the KV row is absent, expired or invalid.
std::optional<std::int64_t> sink_end_us(const store::View& view, std::string_view tenant,
                                        std::string_view queue, const store::QueueRow& row,
                                        std::int64_t now_us);

// Tracks, per queue, the bytes that are past retention but held for a sink.
// Updated by the retention scanner. Thread-safe.
class RetentionHolds {
 public:
  // Adds one partition's bytes to the current round.
  void add(const std::string& tenant, const std::string& queue, const std::string& sink, std::uint64_t bytes);
  // Publishes the current round's totals and starts a new round.
  void end_round();

  // Returns the totals of the last complete round, ordered by tenant and queue.
  std::vector<RetentionHold> list() const;
  // Returns a warning that names the largest hold if holds make up at least half of `log_bytes`.
  std::optional<std::string> warning(std::uint64_t log_bytes) const;

 private:
  using ByQueue = std::map<std::pair<std::string, std::string>, RetentionHold>;
  mutable Mutex mutex_;
  ByQueue counting_ GUARDED_BY(mutex_);  // bounded by the queues that have a hold
  ByQueue published_ GUARDED_BY(mutex_);
};

// Steps read the log index from disk, without the store lock.
class RetentionScanner {
 public:
  static constexpr std::int64_t kCatchUpUs = 40'000;

  // The referenced objects must outlive the scanner. The scan ends once `stopped` returns true.
  // `clock_lead_us` returns log time minus wall time.
  RetentionScanner(const store::SharedStore& store, LimitBreaches& breaches, qlog::QueueLogs& logs,
                   Clock& clock, Random& random, RetentionSettings settings, const Bounds& bounds,
                   Submit submit, std::function<bool()> stopped, std::function<std::int64_t()> clock_lead_us,
                   Logger log);

  // Thread-safe.
  const RetentionHolds& holds() const { return holds_; }

  // The first round begins one interval from now.
  Task<void> run(Job& job);
  // Counts the rounds that started with no backlog from the previous round. Thread-safe.
  std::uint64_t settled_rounds() const { return settled_rounds_.load(std::memory_order_relaxed); }
  // Returns how many partitions have been visited. Call it on the executor of the job.
  std::uint64_t visits() const { return visits_; }

 private:
  struct Candidate;
  struct Policy;
  struct Held;
  struct Append {
    std::int64_t base = 0, end = 0;  // end inclusive
    std::int64_t created_at = 0;
    std::uint32_t bytes = 0;  // before compression; if `evicted`, the size in the log instead
    bool evicted = false;
  };
  struct Walk {
    std::int64_t start = 0, timestamp = 0;  // the new start offset, and the time of the last append below it
    std::vector<Append> appends;            // the appends below the new start
    std::optional<std::int64_t> next_timestamp;
    bool more = false;  // more is due than fits in one step
  };
  struct Proposal {
    machine::RetentionMove move;
    bool more = false;
    std::optional<std::int64_t> hashes_at;  // timestamp of the append at the proposed txns_start
  };
  using PolicyCache = std::unordered_map<store::QueueId, Policy>;

  // Messages are stamped with log time, which stays ahead of a wall clock that was set back.
  std::int64_t log_time_us() const { return clock_.wall_us() + clock_lead_us_(); }
  Task<std::vector<Held>> visit(Job& job, std::span<const Pid> pids);
  const Policy* policy_of(const store::View& view, store::QueueId id, PolicyCache& cache) const;
  std::optional<Candidate> examine(const store::View& view, Pid pid, const store::Partition& partition,
                                   const Policy& policy) const;
  std::optional<Held> examine_hold(const store::View& view, Pid pid, const store::Partition& partition,
                                   const Policy& policy) const;
  void count_held(const Held& held);
  Task<void> propose(Job& job, const std::vector<Candidate>& candidates);
  Result<Proposal> make_proposal(const Candidate& candidate) const;
  Result<std::vector<Append>> appends_from(const Candidate& candidate, std::int64_t from,
                                           std::size_t max_count) const;
  Result<Walk> walk(const Candidate& candidate, std::int64_t from,
                    FunctionRef<Result<bool>(Append&)> due) const;
  Result<Walk> walk_messages(const Candidate& candidate) const;
  Result<std::uint64_t> bytes_of(const Candidate& candidate, std::span<const Append> appends) const;
  Task<void> send(Job& job);

  const store::SharedStore& store_;
  LimitBreaches& breaches_;
  qlog::QueueLogs& logs_;
  Clock& clock_;
  Random& random_;
  const RetentionSettings settings_;
  const Bounds& bounds_;
  const Submit submit_;
  const std::function<bool()> stopped_;
  const std::function<std::int64_t()> clock_lead_us_;
  Logger log_;

  RetentionHolds holds_;
  std::atomic<std::uint64_t> settled_rounds_{0};
  std::optional<RetentionSchedule> schedule_;
  std::uint64_t visits_ = 0;
  std::deque<Proposal> proposals_;
  std::vector<Pid> backlog_;  // partitions that had more expired data than one step removes
};

}  // namespace queen::broker
