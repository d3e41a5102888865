// Applies Watermark effects.
#include <fmt/format.h>

#include <algorithm>

#include "machine/apply/run_effect.h"

namespace queen::machine::detail {

Status run(const EffectContext& context, const Watermark& effect) {
  auto found = context.view.partition(effect.pid);
  if (!found) return {};
  store::Partition& partition = *found;
  if (effect.log_start > partition.last_offset + 1 || effect.rows_start > partition.last_offset + 1)
    return fatal(fmt::format("log_start {} or rows_start {} is past the end of partition {} (last offset {})",
                             effect.log_start, effect.rows_start, effect.pid.value, partition.last_offset));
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

}  // namespace queen::machine::detail
