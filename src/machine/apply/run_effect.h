// Helpers shared by the files that execute effects.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "machine/model/coalescing_view.h"
#include "machine/model/effects.h"
#include "machine/model/row_lookup.h"

namespace queen::machine::detail {

using store::Counter;
using store::CounterScope;

struct EffectContext {
  CoalescingView& view;
  EntryIndex index;
  std::uint32_t ordinal = 0;
  std::int64_t now_us = 0;
};

// Like machine::run_effect(), within an entry whose effects share `view`.
Status run_effect(CoalescingView& view, const Effect& effect, EntryIndex index, std::uint32_t ordinal,
                  std::int64_t now_us);

// Returns the error for an effect that contradicts the store. During apply, it stops the node.
Error fatal(std::string what);

enum class CounterOp : std::uint8_t { add, greatest };
Status count(View& view, CounterScope scope, BytesView id, Counter counter, std::int64_t value, CounterOp op);

void put_pending(View& view, BytesView key, std::int64_t ready_at);
// Returns when the cursor's live lease or retry delay ends, or `now_us` if it has neither.
std::int64_t ready_after_lease(const std::optional<store::CursorRow>& cursor, std::int64_t now_us);

struct GroupName {
  std::string_view tenant, queue, group;
};
// Marks the partition as pending if it has messages for the group. `wanted_us` is the group's subscription
// start, which applies only if it has no cursor.
Status mark_pending(const EffectContext& context, const GroupName& group, Pid pid, std::int64_t wanted_us);

// subtract_retained() lowers the retained-bytes counters by `bytes`, or by the partition's total if it is
// empty.
enum class Remaining : std::uint8_t { something, nothing };
Status subtract_retained(const EffectContext& context, const store::PartitionRow& partition, Pid pid,
                         std::uint64_t bytes, Remaining left);
// Erases a dead letter and its `dlq_by_pos` entry, and updates the queue's counter.
Status erase_dead_letter(const EffectContext& context, std::string_view tenant, std::string_view queue,
                         const Uuid& dlq_id);
// Erases a trace event and its entries in `trace_names` and `trace_expiry`.
Status erase_trace(View& view, BytesView key);

Status run(const EffectContext& context, const QueueDelete& effect);
Status run(const EffectContext& context, const GroupDelete& effect);
Status run(const EffectContext& context, const PartitionDelete& effect);
Status run(const EffectContext& context, const CursorDelete& effect);
Status run(const EffectContext& context, const DlqDelete& effect);
Status run(const EffectContext& context, const GarbageAdd& effect);
Status run(const EffectContext& context, const DeleteChunk& effect);
Status run(const EffectContext& context, const Watermark& effect);
Status run(const EffectContext& context, const TraceAppend& effect);
Status run(const EffectContext& context, const TraceExpire& effect);
Status run(const EffectContext& context, const TimerUpsert& effect);
Status run(const EffectContext& context, const TimerDelete& effect);
Status run(const EffectContext& context, const TimerBackoff& effect);
Status run(const EffectContext& context, const StreamsQueryUpsert& effect);
Status run(const EffectContext& context, const StreamsStatePut& effect);
Status run(const EffectContext& context, const StreamsStateDelete& effect);
Status run(const EffectContext& context, const FlagSet& effect);
Status run(const EffectContext& context, const QuotaSet& effect);
Status run(const EffectContext& context, const EphemeralConfigSet& effect);
Status run(const EffectContext& context, const EphemeralConfigDelete& effect);
Status run(const EffectContext& context, const MembershipSet& effect);
Status run(const EffectContext& context, const TenantPurge& effect);

}  // namespace queen::machine::detail
