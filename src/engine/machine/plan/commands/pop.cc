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
// A pop with an automatic batch size gets as many messages as its group can process in this time, between
// kBatchMin and kBatchMax.
constexpr double kDrainSeconds = 0.2;
constexpr double kBatchMin = 100;
constexpr double kBatchMax = 1000;
// When the planner chooses how many partitions a pop leases, it divides the group's maxConcurrency among this
// many workers.
constexpr std::size_t kWorkersExpected = 64;
constexpr std::int64_t kIndexingRecheckUs = 10'000;

// Ends a pop whose group's index of partitions with messages to deliver is still being built. The queue may
// have messages that the index does not show yet, so the pop asks for an early recheck, and does not turn to
// queues of a lower priority.
void wait_for_index(PopContext& pop) {
  pop.budget.stopped_early = true;
  pop.schedule_recheck(pop.cycle.now + kIndexingRecheckUs);
  pop.out.indexing = pop.out.claims.empty();
}

// Leases from the partitions that have messages for the group, round-robin, starting where the previous pop
// stopped.
void collect(PopContext& pop, GroupHint& hint) {
  if (pop.target.paused()) return;

  const Pid start = hint.next_pid;
  const std::size_t scans_before = pop.out.scans.size();
  bool partial = false;
  for (auto [from, end] : {std::pair(start, store::kPidEnd), std::pair(Pid{}, start)}) {
    while (!pop.full()) {
      const store::NextDue ready = pop.cycle.view.next_ready(pop.target.group_id(), from, end, pop.cycle.now);
      pop.schedule_recheck(ready.later_us);
      partial = ready.partial;
      if (!ready.pid) break;
      try_claim(pop, *ready.pid);
      from = Pid{ready.pid->value + 1};
      hint.next_pid = pop.budget.stopped_early ? *ready.pid : from;
    }
  }

  if (!pop.out.cold_reads.empty()) hint.next_pid = start;
  // Concurrent pops scan different partitions, and each partition is the first of some scan.
  if (const std::size_t asked = pop.out.scans.size() - std::min(scans_before, pop.out.scans.size());
      asked > 0) {
    const std::size_t taken = std::min<std::size_t>(asked, pop.out.partitions_max);
    hint.next_pid = Pid{pop.out.scans[scans_before + taken - 1].pid.value + 1};
  }
  end_claims(pop);
  if (partial) wait_for_index(pop);
}

// Leases from the partitions for which the broker has read data from disk at this pop's request. They go
// first, because other partitions could otherwise fill the batch every time.
void collect_cold(PopContext& pop, GroupHint& hint) {
  std::vector<Pid> pids;
  const auto add = [&](Pid pid) {
    if (std::find(pids.begin(), pids.end(), pid) == pids.end()) pids.push_back(pid);
  };
  for (const ColdStart& known : pop.target.pop.cold.starts) add(known.cold_read.pid);
  for (const ColdData::Range& range : pop.target.pop.cold.covered) add(range.pid);

  for (const Pid pid : pids) {
    if (pop.full()) return;
    if (tenants_queue_of(pop.cycle.view, pop.target.tenant, pid) != pop.target.queue) continue;
    try_claim(pop, pid);
    hint.next_pid = Pid{pid.value + 1};
  }
}

// The same for the partitions that the broker has scanned for a filtered group. Decides how many the pop may
// ask for next.
void collect_scanned(PopContext& pop, GroupHint& hint) {
  constexpr std::size_t kWidening = 4;
  if (!pop.target.filtered()) return;

  std::size_t scanned = 0;
  for (const ScanResult& result : pop.target.pop.scanned) {
    if (tenants_queue_of(pop.cycle.view, pop.target.tenant, result.pid) != pop.target.queue) continue;
    ++scanned;
    if (!pop.full()) try_claim(pop, result.pid);
  }

  if (scanned > 0) hint.scan_partitions = kWidening * scanned;
  const std::size_t width = std::max<std::size_t>(hint.scan_partitions, pop.out.partitions_max);
  pop.scans_max = std::min(pop.out.scans.size() + width, kScanPartitionsMax);
}

// Returns how many of the commands being planned together are pops of this queue by this group. They share
// the partitions that have messages.
std::size_t concurrent_pops(Cycle& cycle, const PopTarget& target) {
  if (cycle.pops_by_group.empty()) {
    for (const Command* command : cycle.commands)
      if (const auto* pop = std::get_if<PopCommand>(&command->body))
        ++cycle.pops_by_group[{command->tenant, pop->queue, pop->group}];
  }
  return std::max<std::size_t>(cycle.pops_by_group[{target.tenant, target.name, target.pop.group}], 1);
}

// Sets how many messages and partitions the pop may lease. The request gives both limits, or asks for
// automatic ones, which follow the group's throughput and the number of partitions that have messages.
void choose_dimensions(Cycle& cycle, const PopTarget& target, GroupHint& hint, PopOutcome& out) {
  const PopCommand& command = target.pop;
  out.batch = std::max<std::uint32_t>(command.batch, 1);
  out.partitions_max = std::clamp<std::uint32_t>(
      command.partitions_max, 1, command.share ? PopCommand::kSharePartitionsMax : kPartitionsMax);
  if (command.partition) out.partitions_max = 1;
  if (command.partition || command.labels || target.conflation) return;

  if (command.autopilot_batch)
    out.batch = static_cast<std::uint32_t>(
        std::lround(std::clamp(hint.drained_per_second.value_or(0) * kDrainSeconds, kBatchMin, kBatchMax)));
  if (!command.autopilot_partitions) return;

  const std::size_t pops = concurrent_pops(cycle, target);
  std::size_t ready = 0;
  for (Pid from; ready < pops * kPartitionsMax; ++ready) {
    const auto pid = cycle.view.next_ready(target.group_id(), from, store::kPidEnd, cycle.now).pid;
    if (!pid) break;
    from = Pid{pid->value + 1};
  }

  std::size_t share = (ready + pops - 1) / pops;
  // maxConcurrency limits how many partitions a group leases at once. One worker gets only a share of them,
  // or the other workers would stay idle.
  const std::int32_t most = target.queue ? target.options().limits_of(command.group).max_concurrency : 0;
  if (most > 0) share = std::min(share, static_cast<std::size_t>(most) / kWorkersExpected);
  out.partitions_max = std::clamp<std::uint32_t>(static_cast<std::uint32_t>(share), 1, kPartitionsMax);
}

struct LabelledQueue {
  // The `priority` of a queue that the node has failed to read, so that it is served last.
  static constexpr std::int64_t kUnreadable = INT64_MIN;
  std::string name;
  std::int64_t priority = 0;
};

// Returns the tenant's queues that match the pop's namespace and task, highest priority first. Queues of one
// priority are ordered by name, rotated to start after the one that the previous pop served first.
std::vector<LabelledQueue> labelled_queues(Cycle& cycle, std::string_view tenant, const PopCommand& pop) {
  std::vector<LabelledQueue> queues;
  const auto visit = [&](const store::QueueKey& key, const store::QueueRow& row) {
    if (!pop.labels->match(row)) return;
    const bool unreadable =
        std::ranges::binary_search(pop.unreadable_queues, store::queue_hash(tenant, key.queue));
    queues.push_back({key.queue, unreadable ? LabelledQueue::kUnreadable : std::int64_t{row.priority}});
  };
  store::kQueues.each(cycle.view, store::kQueues.prefix(tenant), visit);

  std::ranges::stable_sort(queues, std::greater(), &LabelledQueue::priority);
  for (auto first = queues.begin(); first != queues.end();) {
    const auto end =
        std::ranges::upper_bound(queues, first->priority, std::greater(), &LabelledQueue::priority);
    const std::string& served = cycle.hints.last_queue(tenant, pop, first->priority);
    std::rotate(first, std::ranges::upper_bound(first, end, served, {}, &LabelledQueue::name), end);
    first = end;
  }
  return queues;
}

// Leases messages from `queues` in order, skipping the queues on which the group is not registered.
void collect_labelled(Cycle& cycle, const Command& command, const PopCommand& pop,
                      const std::vector<LabelledQueue>& queues, PopOutcome& out) {
  PopBudget budget{.messages = out.batch, .bytes = cycle.bounds.pop_bytes};
  std::optional<std::int64_t> served_priority;
  std::size_t claims = 0;
  for (const auto& [name, priority] : queues) {
    // Queues that this node has failed to read from disk are sorted last. Skip them if the pop already needs
    // disk reads for other queues, because one failed read would make those fail too.
    if (priority == LabelledQueue::kUnreadable && !out.cold_reads.empty()) return;

    PopTarget target{command.tenant, pop, name};
    if (prepare_target(cycle, command, target, out).has_value()) continue;
    PopContext context{cycle, target, out, budget};
    if (context.full()) continue;

    GroupHint& hint = cycle.hints.of(target.group_id());
    collect_cold(context, hint);
    collect_scanned(context, hint);
    collect(context, hint);
    if (out.claims.size() == claims) continue;

    // For the round-robin among queues of equal priority, remember only the first that delivered messages.
    // The later queues got only what was left of the batch, so they have not had their turn.
    if (std::exchange(served_priority, priority) != priority)
      cycle.hints.last_queue(command.tenant, pop, priority) = name;
    for (const SharedBytes shared = name; claims < out.claims.size(); ++claims)
      out.claims[claims].queue = shared;
  }
}

// Plans a pop from all queues with a given namespace or task. It leases nothing until the group is registered
// on every matching queue that can take it; otherwise a group that subscribes to new messages would miss
// those pushed before a pop reaches the queue. If one queue refuses the registration, that error is returned
// only if there is nothing else to do.
PopOutcome discover(Cycle& cycle, const Command& command, const PopCommand& pop) {
  PopOutcome out;
  out.batch = std::max<std::uint32_t>(pop.batch, 1);
  out.partitions_max = std::clamp<std::uint32_t>(pop.partitions_max, 1, kPartitionsMax);
  const std::size_t effects_before = cycle.entry.effects.size();
  const auto queues = labelled_queues(cycle, command.tenant, pop);
  // If no queue matches, report whether the group would conflate (get only the newest message of a partition)
  // once it is registered.
  if (queues.empty()) out.conflation = pop.group != kQueueMode && pop.conflation.value_or(false);

  RegistrationStep step;
  for (const LabelledQueue& queue : queues)
    register_in_step(cycle, {command.tenant, pop, queue.name}, out, step);
  if (step.more) {
    out.indexing = true;
    out.recheck_at = cycle.now;
    return out;
  }

  collect_labelled(cycle, command, pop, queues, out);
  const bool idle = cycle.entry.effects.size() == effects_before && out.cold_reads.empty() &&
                    out.scans.empty() && !out.indexing;
  if (idle) cycle.reject(std::move(step.refusal));
  return out;
}

PopOutcome pop_queue(Cycle& cycle, const Command& command, const PopCommand& pop) {
  PopTarget target{command.tenant, pop, pop.queue};
  PopOutcome out;
  if (cycle.reject(prepare_target(cycle, command, target, out)) || !out.cold_reads.empty()) return out;

  GroupHint& hint = cycle.hints.of(target.group_id());
  choose_dimensions(cycle, target, hint, out);
  if (!target.queue) return out;

  PopBudget budget{.messages = out.batch, .bytes = cycle.bounds.pop_bytes};
  PopContext context{cycle, target, out, budget};
  if (!pop.partition) {
    collect_cold(context, hint);
    collect_scanned(context, hint);
    collect(context, hint);
  } else if (target.pinned) {
    try_claim(context, *target.pinned);
    // The first attempt may have passed all that was scanned, and the second then asks for more.
    if (target.filtered() && out.claims.empty() && out.cold_reads.empty()) try_claim(context, *target.pinned);
    end_claims(context);
  }
  return out;
}

// Fills in the name of each partition that the pop has leased. The names share one allocation.
void name_partitions(const View& view, std::vector<PopClaim>& claims) {
  std::size_t bytes = 0;
  for (const PopClaim& claim : claims) bytes += view.partition_name(claim.pid).size();
  SharedBuffer names(bytes);
  for (PopClaim& claim : claims) claim.partition = names.copy(view.partition_name(claim.pid));
}

}  // namespace

PopOutcome plan(Cycle& cycle, const Command& command, const PopCommand& pop) {
  PopOutcome out = pop.labels ? discover(cycle, command, pop) : pop_queue(cycle, command, pop);
  INVARIANT(out.claims.empty() || out.scans.empty(), "a pop with claims would be submitted again");
  name_partitions(cycle.view, out.claims);
  return out;
}

}  // namespace queen::machine::detail
