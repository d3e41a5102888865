#include "machine/plan/prefetch.h"

#include <ranges>

#include "base/prefetch.h"
#include "store/typed/lookups.h"

namespace queen::machine::detail {
namespace {

using PrefetchedPids = SmallVector<Pid, kPrefetchedMax>;

struct Prefetcher {
  const std::string& tenant;
  const store::Store& store;
  const Cycle& cycle;

  void operator()(const PopCommand& pop) const {
    if (pop.partitions_max < 2 && !pop.autopilot_partitions) return;
    const store::Group* group = store::group_of(store, tenant, pop.queue, pop.group);
    if (group == nullptr) return;

    constexpr std::size_t kClaimsMax = 64;
    PrefetchedPids pids;
    Pid from = cycle.hints.of(group->id).next_pid;
    while (pids.size() < std::min<std::size_t>(pop.batch, kClaimsMax)) {
      const auto ready = store.next_ready(group->id, from, store::kPidEnd, cycle.now).pid;
      if (!ready) break;
      pids.push_back(*ready);
      from = Pid{ready->value + 1};
    }
    store.prefetch(pids);
  }

  void operator()(const AckCommand& ack) const {
    const auto items = ack.items | std::views::take(kPrefetchedMax);
    for (const AckItem& item : items)
      for (const SharedBytes* text : {&item.partition_id, &item.lease_id})
        if (!text->empty()) prefetch_bytes(text->data(), std::min(text->size(), kCacheLineBytes));

    PrefetchedPids pids;
    for (const AckItem& item : items)
      if (const auto pid = parse_pid(item.partition_id); pid && (pids.empty() || pids.back() != *pid))
        pids.push_back(*pid);
    store.prefetch(pids);
  }

  void operator()(const auto&) const {}
};

}  // namespace

void prefetch_for(const Command& command, const Cycle& cycle) {
  std::visit(Prefetcher{command.tenant, cycle.store, cycle}, command.body);
}

void prefetch_ahead(const Cycle& cycle, std::string_view tenant, const PushCommand& push, std::size_t next) {
  const std::size_t left = push.batches.size() - next;
  if (next % kPrefetchedMax != 0 || left < 2) return;

  // The batches are assumed to be for one queue, because most pushes have only one.
  const auto batches = std::span(push.batches).subspan(next, std::min(left, kPrefetchedMax));
  const store::Queue* queue = cycle.store.find_queue(tenant, batches.front().queue);
  if (queue == nullptr) return;

  // Prefetch the push's batches too: another core has written them, so they are not in this core's cache.
  prefetch_bytes(batches.data(), batches.size_bytes());
  SmallVector<std::string_view, kPrefetchedMax> names;
  for (const PushBatch& batch : batches) {
    __builtin_prefetch(batch.partition.data());
    __builtin_prefetch(batch.hashes.data());
    names.push_back(batch.partition);
  }

  PrefetchedPids pids(names.size());
  cycle.store.guess_pids(queue->id, names, pids);
  for (std::size_t i = 0; i < batches.size(); ++i) cycle.dedup.prefetch(pids[i], batches[i].hashes);
  cycle.store.prefetch(pids);
}

}  // namespace queen::machine::detail
