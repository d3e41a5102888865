// Applies timer effects and maintains the `timers_due` index.
#include "machine/apply/run_effect.h"

namespace queen::machine::detail {
namespace {

// Removes the timer that `timer` names from the index by due time, and returns the timer's row, if it exists.
// Errors: corrupt.
Result<std::optional<store::TimerRow>> take(const EffectContext& context, const auto& timer) {
  auto row = store::kTimers.try_get(context.view, {timer.tenant, timer.queue, timer.key});
  if (row && *row)
    store::kTimersDue.erase(context.view, {(*row)->due(), timer.tenant, timer.queue, timer.key});
  return row;
}

void put(const EffectContext& context, const auto& timer, const store::TimerRow& row) {
  context.put(store::kTimers, {timer.tenant, timer.queue, timer.key}, row);
  context.put(store::kTimersDue, {row.due(), timer.tenant, timer.queue, timer.key}, {});
}

}  // namespace

Status run(const EffectContext& context, const TimerUpsert& timer) {
  if (const auto old = take(context, timer); !old) return old.error();
  put(context, timer, timer.row);
  return {};
}

Status run(const EffectContext& context, const TimerDelete& timer) {
  const auto old = take(context, timer);
  if (!old) return old.error();
  if (*old) store::kTimers.erase(context.view, {timer.tenant, timer.queue, timer.key});
  return {};
}

Status run(const EffectContext& context, const TimerAdvance& timer) {
  auto old = take(context, timer);
  if (!old) return old.error();
  if (!*old) return {};

  store::TimerRow& row = **old;
  row.deliver_at = timer.deliver_at;
  row.message_id = timer.message_id;
  row.visible_at.reset();
  row.attempts = 0;
  row.last_error.reset();
  put(context, timer, row);
  return {};
}

Status run(const EffectContext& context, const TimerBackoff& timer) {
  const auto old = take(context, timer);
  if (!old) return old.error();
  if (!*old) return {};
  store::TimerRow row = **old;
  row.visible_at = timer.visible_at;
  row.attempts = timer.attempts;
  row.last_error = timer.last_error;
  row.updated = timer.updated_at;
  put(context, timer, row);
  return {};
}

}  // namespace queen::machine::detail
