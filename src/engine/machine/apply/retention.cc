// Applies the effects that remove messages: new partition starts, and the bases of compacted topics.
#include <fmt/format.h>

#include <algorithm>

#include "machine/apply/run_effect.h"
#include "store/typed/backlog.h"

namespace queen::machine::detail {

Status run(const EffectContext& context, const PartitionStartSet& effect) {
  auto found = context.view.partition(effect.pid);
  if (!found) return {};
  store::Partition& partition = *found;
  if (effect.log_start > partition.last_offset + 1 || effect.rows_start > partition.last_offset + 1)
    return fatal(fmt::format("log_start {} or rows_start {} is past the end of partition {} (last offset {})",
                             effect.log_start, effect.rows_start, effect.pid.value, partition.last_offset));

  const store::BacklogUpdate backlog(context.view, partition.queue, effect.pid);
  const bool deletes_messages = effect.log_start > partition.log_start;
  const bool evicts_rows = effect.rows_start > partition.rows_start;
  partition.log_start = std::max(partition.log_start, effect.log_start);
  partition.txns_start = std::max(partition.txns_start, effect.txns_start);
  partition.rows_start = std::max(partition.rows_start, effect.rows_start);

  if (deletes_messages) {
    const bool empties = partition.log_start > partition.last_offset;
    const std::int64_t freed = empties || std::cmp_greater(effect.retained_bytes, partition.retained_bytes)
                                   ? partition.retained_bytes
                                   : static_cast<std::int64_t>(effect.retained_bytes);
    partition.oldest_live_at = empties ? std::nullopt : effect.oldest_live_at;
    partition.retained_bytes -= freed;
    add_to_counter(context.view, partition.queue, &store::QueueCounters::retained_bytes, -freed);
  }

  if (evicts_rows) context.view.drop_appends(effect.pid, partition.rows_start);
  context.view.put_partition(effect.pid, partition);

  if (!deletes_messages || effect.dead_letters_max == 0) return {};
  return erase_dead_letters(context, partition.queue, effect.pid, {0, partition.log_start},
                            effect.dead_letters_max);
}

void set_base(View& view, Pid pid, const std::optional<store::BaseRow>& row) {
  const auto old = store::kBases.get(view, pid);
  if (old == row) return;

  const store::BaseRow from = old.value_or(store::BaseRow()), to = row.value_or(store::BaseRow());
  for (const Pid chain : {from.blocks.pid, from.pass.pid})
    if (chain.value != 0 && !to.names(chain)) store::kBaseOwners.erase(view, {chain.value, pid});
  for (const Pid chain : {to.blocks.pid, to.pass.pid})
    if (chain.value != 0 && !from.names(chain)) store::kBaseOwners.put(view, {chain.value, pid}, {});

  if (row)
    store::kBases.put(view, pid, *row);
  else
    store::kBases.erase(view, pid);
  add_to_counter(view, view.partition(pid).value().queue, &store::QueueCounters::retained_bytes,
                 to.blocks.bytes - from.blocks.bytes);
}

Status run(const EffectContext& context, const BaseSet& effect) {
  if (context.view.partition(effect.pid)) set_base(context.view, effect.pid, effect.row);
  return {};
}

Status run(const EffectContext&, const BlockAppend&) {
  return {};
}

}  // namespace queen::machine::detail
