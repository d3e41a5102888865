// Plans the deletion of queues and groups, and garbage collection, in bounded steps.
#include <algorithm>

#include "machine/plan/cycle.h"

namespace queen::machine::detail {
namespace {

constexpr std::size_t kStep = kDeleteChunkRowsMax;
// Partitions per DeleteChunk. Each has at least a row or two, so more would rarely fit the row limit.
constexpr std::size_t kChunkPids = kStep / 2;

std::vector<Uuid> dead_letters_of(const View& view, std::string_view tenant, std::string_view queue,
                                  std::size_t limit) {
  std::vector<Uuid> ids;
  view.scan(Keyspace::dlq, store::dlq_prefix(tenant, queue), {}, [&](BytesView key, BytesView) {
    const auto dead_letter = store::parse_dlq_key(key);
    INVARIANT(dead_letter.has_value(), "a dead letter key of queue {} is damaged", queue);
    if (ids.size() == limit) return false;
    ids.push_back(dead_letter->dlq_id);
    return true;
  });
  return ids;
}

void prepare_removal(Cycle& cycle, const std::vector<Pid>& pids) {
  std::vector<store::PartitionRow> partitions;
  for (const Pid pid : pids) {
    auto row = must(partition_row(cycle.view, pid));
    if (!row) continue;
    cycle.dedup.removed(pid, row->last_offset + 1 - row->rows_start);
    partitions.push_back(std::move(*row));
  }
  plan_tombstones(cycle, partitions);
}

}  // namespace

std::vector<Pid> partitions_of(const View& view, std::string_view tenant, std::string_view queue,
                               std::uint64_t from, std::uint64_t end, std::size_t limit) {
  std::vector<Pid> pids;
  view.scan(Keyspace::queue_partitions, store::queue_partitions_prefix(tenant, queue),
            store::queue_partition_key(tenant, queue, Pid{from}), [&](BytesView key, BytesView) {
              const auto pid = store::parse_queue_partition_key(key);
              INVARIANT(pid.has_value(), "a partition key of queue {} is damaged", queue);
              if (pids.size() == limit || pid->value >= end) return false;
              pids.push_back(*pid);
              return true;
            });
  return pids;
}

// A large queue is emptied in steps: dead letters first, then partitions, oldest first. Partitions created
// after the first step are deleted with the queue itself, so concurrent pushes cannot prolong the deletion.
QueueDeleteOutcome plan_queue_delete(Cycle& cycle, const Command& command, const QueueDeleteCommand& body) {
  const auto row = must(queue_row(cycle.view, command.tenant, body.queue));
  if (!row) return {body.pid_end != 0, true, body.pid_end};
  QueueDeleteOutcome out{true, true, body.pid_end == 0 ? cycle.log.next_pid : body.pid_end};
  const auto dead_letters = dead_letters_of(cycle.view, command.tenant, body.queue, kStep + 1);
  // Each partition has a pending row for each group.
  const std::size_t groups = std::max<std::size_t>(fan_out_of(cycle, command.tenant, body.queue), 1);
  const std::size_t pids_max = std::clamp<std::size_t>(kFanOutMax / groups, 1, kStep);
  auto pids = partitions_of(cycle.view, command.tenant, body.queue, 0, out.pid_end, pids_max + 1);
  if (pids.size() <= pids_max && dead_letters.size() + pids.size() <= kStep) {
    prepare_removal(cycle, partitions_of(cycle.view, command.tenant, body.queue, 0, ~0ULL, ~std::size_t{0}));
    cycle.emit(QueueDelete{command.tenant, body.queue});
    cycle.hints.forget(command.tenant, body.queue);
    return out;
  }
  out.done = false;
  const std::size_t dead_letter_count = std::min(dead_letters.size(), kStep);
  for (std::size_t i = 0; i < dead_letter_count; ++i)
    cycle.emit(DlqDelete{command.tenant, body.queue, dead_letters[i]});
  pids.resize(std::min({pids.size(), pids_max, kStep - dead_letter_count}));
  if (pids.empty()) return out;
  prepare_removal(cycle, pids);
  cycle.emit(GarbageAdd{row->uuid, cycle.now, std::move(pids)});
  return out;
}

// The registration is deleted before the cursors. A pop between two steps registers the group again and may
// resume from a cursor that is about to be deleted.
GroupDeleteOutcome plan_group_delete(Cycle& cycle, const Command& command, const GroupDeleteCommand& body) {
  GroupDeleteOutcome out;
  const bool first = body.from_pid == 0;
  if (first && !body.keep_registration &&
      must(group_row(cycle.view, command.tenant, body.queue, body.group))) {
    cycle.emit(GroupDelete{command.tenant, body.queue, body.group});
    cycle.hints.forget(command.tenant, body.queue);
    out.registration_deleted = true;
  }
  const auto pids = partitions_of(cycle.view, command.tenant, body.queue, body.from_pid, ~0ULL, kStep + 1);
  const std::size_t now = std::min(pids.size(), kStep);
  for (std::size_t i = 0; i < now; ++i) {
    if (!cycle.view.get(Keyspace::cursors, store::cursor_key(pids[i], body.group))) continue;
    cycle.emit(CursorDelete{pids[i], body.group, queue_id(command.tenant, body.queue)});
    ++out.cursors;
  }
  if (pids.size() > kStep) out.resume_from = pids[kStep].value;
  return out;
}

GarbageOutcome plan_garbage(Cycle& cycle) {
  DeleteChunk chunk;
  chunk.limit = kDeleteChunkRowsMax;
  cycle.view.scan(Keyspace::garbage, {}, {}, [&](BytesView key, BytesView) {
    const auto pid = store::parse_garbage_key(key);
    INVARIANT(pid.has_value(), "a garbage key is damaged");
    chunk.pids.push_back(*pid);
    return chunk.pids.size() < kChunkPids;
  });
  if (chunk.pids.empty()) return {};
  cycle.emit(std::move(chunk));
  bool more = false;
  cycle.view.scan(Keyspace::garbage, {}, {}, [&](BytesView, BytesView) {
    more = true;
    return false;
  });
  return {more};
}

}  // namespace queen::machine::detail
