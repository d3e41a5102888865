// Applies timer effects and maintains the `timers_due` index.
#include "machine/apply/run_effect.h"

namespace queen::machine::detail {
namespace {

struct TimerAt {
  std::string_view tenant, queue, key;
};

// Erases the timer's `timers_due` entry and returns the timer, if it exists. Errors: corrupt.
Result<std::optional<store::TimerRow>> take(const EffectContext& context, const TimerAt& timer) {
  auto row = store::kTimers.try_get(context.view, {timer.tenant, timer.queue, timer.key});
  if (row && *row)
    store::kTimersDue.erase(context.view, {(*row)->due(), timer.tenant, timer.queue, timer.key});
  return row;
}

void put(const EffectContext& context, const TimerAt& timer, const store::TimerRow& row) {
  context.put(store::kTimers, {timer.tenant, timer.queue, timer.key}, row);
  context.put(store::kTimersDue, {row.due(), timer.tenant, timer.queue, timer.key}, {});
}

}  // namespace

Status run(const EffectContext& context, const TimerUpsert& effect) {
  const TimerAt timer{effect.tenant, effect.queue, effect.key};
  if (const auto old = take(context, timer); !old) return old.error();
  put(context, timer, effect.row);
  return {};
}

Status run(const EffectContext& context, const TimerDelete& effect) {
  const TimerAt timer{effect.tenant, effect.queue, effect.key};
  const auto old = take(context, timer);
  if (!old) return old.error();
  if (*old) store::kTimers.erase(context.view, {timer.tenant, timer.queue, timer.key});
  return {};
}

Status run(const EffectContext& context, const TimerBackoff& effect) {
  const TimerAt timer{effect.tenant, effect.queue, effect.key};
  const auto old = take(context, timer);
  if (!old) return old.error();
  if (!*old) return {};
  store::TimerRow row = **old;
  row.visible_at = effect.visible_at;
  row.attempts = effect.attempts;
  row.last_error = effect.last_error;
  row.updated = effect.updated_at;
  put(context, timer, row);
  return {};
}

}  // namespace queen::machine::detail
