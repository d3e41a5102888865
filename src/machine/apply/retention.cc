// Applies Watermark effects.
#include <fmt/format.h>

#include <algorithm>

#include "machine/apply/run_effect.h"

namespace queen::machine::detail {
namespace {

// Erases the append rows that end below `rows_start`.
Status erase_rows(const EffectContext& context, Pid pid, std::int64_t rows_start) {
  std::vector<Bytes> to_erase;
  bool corrupt = false;
  context.view.scan(Keyspace::txns, store::txns_prefix(pid), {}, [&](BytesView key, BytesView value) {
    const auto row = store::AppendRowView::decode(value);
    corrupt = !row;
    if (corrupt || row->end >= rows_start) return false;
    to_erase.emplace_back(key);
    return true;
  });
  if (corrupt) return fatal(fmt::format("an append row of partition {} does not decode", pid.value));
  for (const Bytes& key : to_erase) context.view.erase(Keyspace::txns, key);
  return {};
}

Status erase_dead_letters(const EffectContext& context, const store::PartitionRow& partition, Pid pid,
                          std::uint32_t dead_letters_max) {
  std::vector<Uuid> to_erase;
  bool corrupt = false;
  if (dead_letters_max == 0) return {};
  context.view.scan(Keyspace::dlq_by_pos, store::dlq_by_pos_prefix(pid), {},
                    [&](BytesView key, BytesView value) {
                      const auto position = store::parse_dlq_by_pos_key(key);
                      const auto ids = store::decode_uuids_row(value);
                      corrupt = !position || !ids;
                      if (corrupt) return false;
                      if (position->offset < 0 || position->offset >= partition.log_start) return true;
                      for (const Uuid& id : *ids)
                        if (to_erase.size() < dead_letters_max) to_erase.push_back(id);
                      return to_erase.size() < dead_letters_max;
                    });
  if (corrupt)
    return fatal(fmt::format("a dead letter's position in partition {} does not decode", pid.value));
  for (const Uuid& id : to_erase)
    if (Status status = erase_dead_letter(context, partition.tenant, partition.queue, id); !status)
      return status;
  return {};
}

}  // namespace

Status run(const EffectContext& context, const Watermark& effect) {
  auto found = partition_row(context.view, effect.pid);
  if (!found) return found.error();
  if (!*found) return {};
  store::PartitionRow& partition = **found;
  if (effect.log_start > partition.last_offset + 1 || effect.rows_start > partition.last_offset + 1)
    return fatal(fmt::format("log_start {} or rows_start {} is past the end of partition {} (last offset {})",
                             effect.log_start, effect.rows_start, effect.pid.value, partition.last_offset));
  const bool deletes_messages = effect.log_start > partition.log_start;
  const bool evicts_rows = effect.rows_start > partition.rows_start;
  partition.log_start = std::max(partition.log_start, effect.log_start);
  partition.txns_start = std::max(partition.txns_start, effect.txns_start);
  partition.rows_start = std::max(partition.rows_start, effect.rows_start);
  const Remaining left =
      partition.log_start > partition.last_offset ? Remaining::nothing : Remaining::something;
  if (deletes_messages)
    partition.oldest_live_at = left == Remaining::nothing ? std::nullopt : effect.oldest_live_at;
  context.view.put(Keyspace::partitions, store::partition_key(effect.pid), partition.encode());
  if (evicts_rows)
    if (Status status = erase_rows(context, effect.pid, partition.rows_start); !status) return status;
  if (!deletes_messages) return {};
  if (Status status = subtract_retained(context, partition, effect.pid, effect.retained_bytes, left); !status)
    return status;
  return erase_dead_letters(context, partition, effect.pid, effect.dead_letters_max);
}

}  // namespace queen::machine::detail
