// Waits between two looks at a queue that has nothing to read.
//
// A run that has no work left *sleeps*, and costs nothing until the broker reports a change or a duty of its
// table is due. No change is lost: a report is kept as news until the wait ends, and the next look begins
// only afterwards. So a change that a look has missed is still news when the run would go to sleep.
//
//   look ── pause ── no news, no work? ── asleep ─────────────── news taken ── look
//                                           append, report ──▶ │
//
// A run that waits for time to pass, as for the end of a window, polls. The more runs do, the less often each
// one looks, so together they take a small part of a core. News still ends the wait.
#pragma once

#include "base/function_ref.h"
#include "sink_runtime/context/sink_context.h"

namespace queen::sink {

// `next_duty_us` returns the monotonic time until which the run has no work of its own. Returns whether the
// run has slept; its row then has the times through which it did.
Task<bool> wait_while_idle(QueueContext& context, FunctionRef<std::int64_t()> next_duty_us);

}  // namespace queen::sink
