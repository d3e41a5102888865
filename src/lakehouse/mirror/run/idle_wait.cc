#include "mirror/run/idle_wait.h"

#include <algorithm>

namespace queen::sink {
namespace {

// A timer stays until it is due, also if the sleep ends early.
constexpr std::int64_t kSleepUsMax = 3600 * kSecondUs;

// While memory is short, any queue may have to close its window for the others.
std::int64_t extra_pause_us(const SinkContext& sink) {
  constexpr std::size_t kLooksPerInterval = 100;
  if (!sink.quiet || sink.shared.memory.total() > sink.shared.memory.limit() / 2) return 0;
  const auto intervals = static_cast<std::int64_t>(sink.polling_queues / kLooksPerInterval);
  return std::min(intervals * sink.node.discovery_interval_us, sink.unit.max_window_us);
}

}  // namespace

Task<bool> wait_while_idle(QueueContext& context, FunctionRef<std::int64_t()> next_duty_us) {
  SinkContext& sink = context.sink;
  Interrupt& interrupt = context.interrupt;
  ++sink.polling_queues;
  co_await interrupt.pause(sink.node.discovery_interval_us);

  const bool may_wait = sink.quiet && !interrupt.has_news() && !interrupt.any();
  const std::int64_t free_us = may_wait ? next_duty_us() - context.now_us() : 0;
  const bool sleeps = free_us > 0;
  if (may_wait && !sleeps) co_await interrupt.await_news(extra_pause_us(sink));
  --sink.polling_queues;

  if (sleeps) {
    context.row.is_asleep = true;
    context.publish();
    co_await interrupt.await_news(std::min(free_us, kSleepUsMax));
    context.wake();
  }
  interrupt.take_news();
  co_return sleeps;
}

}  // namespace queen::sink
