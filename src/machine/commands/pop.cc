// Plans a pop: selects queues and partitions and sizes the batch. pop_claim.cc claims each partition, and
// group.cc registers consumer groups.
#include "machine/commands/pop.h"

#include <algorithm>
#include <cmath>

#include "machine/plan/consume/pop.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {
namespace {

constexpr std::uint32_t kPartitionsMax = 64;
// Autopilot picks the batch size that the group can process in this time, within the bounds below.
constexpr double kDrainSeconds = 0.2;
constexpr double kBatchMin = 100;
constexpr double kBatchMax = 1000;
// The number of ready partitions fetched per scan.
constexpr std::size_t kLookAhead = 16;
constexpr std::uint64_t kPidEnd = ~0ULL;

struct Range {
  std::uint64_t from = 0;
  std::uint64_t end = 0;  // exclusive
};

// Scans pending rows from `range.from` up to the next cached run and advances `range.from`. Appends ready
// partitions to `pids` and caches the ranges between them.
void scan_pending(PopContext& pop, ReadyRuns& runs, Range& range, std::size_t limit, std::vector<Pid>& pids) {
  const PopTarget& target = pop.target;
  const std::uint64_t end = runs.next_run(range.from, range.end);
  std::uint64_t reached = end;
  std::size_t read = 0;
  struct {
    std::uint64_t from = 0;
    std::int64_t earliest = ReadyRuns::kNever;
    std::size_t rows = 0;
  } not_ready{range.from};
  const auto cache_run = [&](std::uint64_t to) {
    runs.record(not_ready.from, to, not_ready.earliest, not_ready.rows);
  };
  const Bytes start = store::pending_key(target.tenant, target.name, target.pop.group, Pid{range.from});
  const Bytes prefix = store::pending_prefix(target.tenant, target.name, target.pop.group);
  pop.cycle.view.scan(Keyspace::pending, prefix, start, [&](BytesView key, BytesView value) {
    const auto pid = store::pending_pid(key);
    INVARIANT(pid.has_value(), "a pending row of queue {} has a malformed key", target.name);
    if (pid->value >= end) return false;
    if (read == ReadyRuns::kRowsMax || pids.size() == limit) {
      reached = pid->value;
      return false;
    }
    ++read;
    const std::int64_t ready_at = must(store::decode_i64_row(value));
    if (ready_at <= pop.cycle.now) {
      cache_run(pid->value);
      not_ready = {pid->value + 1, ReadyRuns::kNever, 0};
      pids.push_back(*pid);
      return true;
    }
    pop.schedule_recheck(ready_at);
    not_ready.earliest = std::min(not_ready.earliest, ready_at);
    ++not_ready.rows;
    return true;
  });
  cache_run(reached);
  range.from = reached;
}

// Fills `pids` with up to `limit` ready partitions, skipping cached runs. Returns false once `range` is
// exhausted.
bool next_ready(PopContext& pop, ReadyRuns& runs, Range& range, std::size_t limit, std::vector<Pid>& pids) {
  pids.clear();
  std::int64_t earliest = ReadyRuns::kNever;
  while (pids.size() < limit) {
    range.from = runs.skip_not_ready(range.from, range.end, pop.cycle.now, earliest);
    if (range.from >= range.end) break;
    scan_pending(pop, runs, range, limit, pids);
  }
  if (earliest != ReadyRuns::kNever) pop.schedule_recheck(earliest);
  return range.from < range.end;
}

// Visits the group's pending partitions round-robin, starting where the previous pop stopped.
void collect(PopContext& pop, GroupHint& hint) {
  const std::uint64_t start = hint.next_pid;
  std::vector<Pid> pids;
  for (Range range : {Range{start, kPidEnd}, Range{0, start}}) {
    bool more = range.from < range.end;
    while (more && !pop.full()) {
      more = next_ready(pop, hint.runs, range, kLookAhead, pids);
      for (std::size_t i = 0; i < pids.size() && !pop.full(); ++i) {
        // A pending row can be ready while a newer message or a queue setting still delays the partition.
        if (const auto until = try_claim(pop, pids[i]))
          hint.runs.record(pids[i].value, pids[i].value + 1, *until, 1);
        hint.next_pid = pids[i].value + (pop.budget.stopped_early ? 0 : 1);
      }
    }
  }
  if (!pop.out.cold_reads.empty()) hint.next_pid = start;
}

// Claims the partitions for which cold data was loaded. They go first so that others cannot starve them.
void collect_cold(PopContext& pop, GroupHint& hint) {
  std::vector<Pid> pids;
  const auto add = [&](Pid pid) {
    if (std::find(pids.begin(), pids.end(), pid) == pids.end()) pids.push_back(pid);
  };
  for (const ColdStart& known : pop.target.pop.cold.starts) add(known.cold_read.pid);
  for (const ColdData::Range& range : pop.target.pop.cold.covered) add(range.pid);
  for (const Pid pid : pids) {
    if (pop.full()) return;
    const Bytes key = store::queue_partition_key(pop.target.tenant, pop.target.name, pid);
    if (!pop.cycle.view.get(Keyspace::queue_partitions, key)) continue;
    try_claim(pop, pid);
    hint.next_pid = pid.value + 1;
  }
}

// Returns the number of pops by the same group in this cycle, which share the ready partitions.
std::size_t concurrent_pops(Cycle& cycle, const PopTarget& target) {
  if (cycle.pops_by_group.empty()) {
    for (const Command* command : cycle.commands)
      if (const auto* pop = std::get_if<PopCommand>(&command->body))
        ++cycle.pops_by_group[store::group_key(command->tenant, pop->queue, pop->group)];
  }
  return std::max<std::size_t>(
      cycle.pops_by_group[store::group_key(target.tenant, target.name, target.pop.group)], 1);
}

void choose_dimensions(Cycle& cycle, const PopTarget& target, GroupHint& hint, PopOutcome& out) {
  const PopCommand& command = target.pop;
  out.batch = std::max<std::uint32_t>(command.batch, 1);
  out.partitions_max = std::clamp<std::uint32_t>(command.partitions_max, 1, kPartitionsMax);
  if (command.partition) out.partitions_max = 1;
  if (command.partition || command.labels || target.conflation) return;
  if (command.autopilot_batch)
    out.batch = static_cast<std::uint32_t>(
        std::lround(std::clamp(hint.drained_per_second.value_or(0) * kDrainSeconds, kBatchMin, kBatchMax)));
  if (!command.autopilot_partitions) return;
  const std::size_t pops = concurrent_pops(cycle, target);
  std::vector<Pid> ready;
  Range all{0, kPidEnd};
  PopOutcome scratch;  // counting must not change the pop's outcome
  PopBudget none;
  PopContext counting{cycle, target, scratch, none};
  next_ready(counting, hint.runs, all, pops * kPartitionsMax, ready);
  const std::size_t share = (ready.size() + pops - 1) / pops;
  out.partitions_max = std::clamp<std::uint32_t>(static_cast<std::uint32_t>(share), 1, kPartitionsMax);
}

// Returns the names of the tenant's queues that match `labels`, sorted and rotated to start at `from`.
std::vector<std::string> labelled_queues(const Cycle& cycle, std::string_view tenant, const PopLabels& labels,
                                         const std::string& from) {
  std::vector<std::string> names;
  cycle.view.scan(Keyspace::queues, store::queues_prefix(tenant), {}, [&](BytesView key, BytesView value) {
    if (!labels.match(must(store::QueueRow::decode(value)))) return true;
    auto parsed = store::parse_queue_key(key);
    INVARIANT(parsed.has_value(), "a queue of tenant {} has a malformed key", tenant);
    names.push_back(std::move(parsed->queue));
    return true;
  });
  std::rotate(names.begin(), std::lower_bound(names.begin(), names.end(), from), names.end());
  return names;
}

// Plans a discovery pop. The group is registered on every matching queue even after the pop is full;
// otherwise a group that subscribes to new messages would miss those pushed before a pop reaches the queue.
PopOutcome discover(Cycle& cycle, const Command& command, const PopCommand& pop) {
  PopOutcome out;
  out.batch = std::max<std::uint32_t>(pop.batch, 1);
  out.partitions_max = std::clamp<std::uint32_t>(pop.partitions_max, 1, kPartitionsMax);
  const std::string from = cycle.hints.of(command.tenant, "", pop.group).next_queue;
  PopBudget budget{out.batch};
  std::optional<std::string> last;  // the last queue that yielded a claim
  std::size_t claims = 0;
  const auto names = labelled_queues(cycle, command.tenant, *pop.labels, from);
  for (const std::string& name : names) {
    PopTarget target{command.tenant, pop, name, queue_id(command.tenant, name), {}, {}, {}};
    prepare_target(cycle, target, out);
    PopContext context{cycle, target, out, budget};
    if (context.full()) continue;
    GroupHint& hint = cycle.hints.of(command.tenant, name, pop.group);
    collect_cold(context, hint);
    collect(context, hint);
    if (out.claims.size() > claims) last = name;
    claims = out.claims.size();
  }
  // If no queue matches, report the conflation setting that registration would store.
  const bool named = pop.group != kQueueMode;
  if (names.empty()) out.conflation = named && pop.conflation.value_or(false);
  // The next discovery pop starts after this queue.
  if (last) cycle.hints.of(command.tenant, "", pop.group).next_queue = *last + '\0';
  return out;
}

}  // namespace

PopOutcome plan(Cycle& cycle, const Command& command, const PopCommand& pop) {
  if (pop.labels) return discover(cycle, command, pop);
  PopTarget target{command.tenant, pop, pop.queue, queue_id(command.tenant, pop.queue), {}, {}, {}};
  PopOutcome out;
  prepare_target(cycle, target, out);
  if (!out.cold_reads.empty()) return out;
  GroupHint none;
  GroupHint& hint = target.queue ? cycle.hints.of(command.tenant, pop.queue, pop.group) : none;
  choose_dimensions(cycle, target, hint, out);
  if (!target.queue) return out;
  PopBudget budget{out.batch};
  PopContext context{cycle, target, out, budget};
  if (!pop.partition) {
    collect_cold(context, hint);
    collect(context, hint);
  } else if (target.pinned) {
    try_claim(context, *target.pinned);
  }
  return out;
}

}  // namespace queen::machine::detail
