#include "sink/runtime/sink_context.h"

#include "base/text.h"

namespace queen::sink {

std::string QueueContext::percent_name(std::string_view name) {
  return percent_encode_name(name);
}

void QueueContext::note_error(const char* event, const std::string& message) {
  row.last_error = LastError{.at_us = world.executor.clock().wall_us(), .message = message};
  publish();
  if (const auto suppressed = world.limit.pass(event, now_us(), kRepeatLogUs))
    log.warn(event, {{"error", message}, {"suppressed", *suppressed}});
}

void QueueContext::set_absent(bool now) {
  if (now == absent) return;
  absent = now;
  if (absent) {
    --world.queues;
    return;
  }
  ++world.queues;
  if (row.owned_here) sink_place = world.line.take();
}

void QueueContext::count_lost(std::uint64_t uncommitted) {
  if (uncommitted <= lost_counted) return;
  const std::uint64_t records = uncommitted - std::exchange(lost_counted, uncommitted);
  row.records_lost += records;
  world.shared.metrics.count_lost(world.tenant, queue, records);
  if (const auto suppressed = world.limit.pass("loss", now_us(), kRepeatLogUs))
    log.warn("loss_detected", {{"records", records}, {"suppressed", *suppressed}});
}

void QueueContext::report_memory(std::uint64_t bytes) {
  world.shared.memory.report(memory_key, bytes);
}

}  // namespace queen::sink
