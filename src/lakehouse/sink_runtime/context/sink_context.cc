#include "sink_runtime/context/sink_context.h"

namespace queen::sink {

Task<void> SinkContext::run_for_partitions(std::size_t partitions, std::function<void()> work) {
  if (partitions <= node.bounds.inline_partitions) co_return work();
  std::exception_ptr failure;
  co_await builder_turn();
  try {
    work();
  } catch (...) {
    failure = std::current_exception();
  }
  co_await resume_on(executor);
  if (failure) std::rethrow_exception(failure);
}

Task<WindowSlot> SinkContext::acquire_window_slot(UploadSize size) {
  if (size == UploadSize::small) {
    AsyncSemaphore::Permit own = co_await small_windows.acquire();
    co_return WindowSlot{.sink = std::move(own), .node = AsyncSemaphore::Permit(nullptr), .reserved = true};
  }

  AsyncSemaphore::Permit sink_slot = co_await windows.acquire();
  const bool reserved = !shared.windows.available();
  AsyncSemaphore& slots = reserved ? reserved_window : shared.windows;
  AsyncSemaphore::Permit node_slot = co_await slots.acquire();
  co_return WindowSlot{std::move(sink_slot), std::move(node_slot), reserved};
}

Task<RecoveryPermit> SinkContext::acquire_recovery_permit() {
  if (!unit.untrusted_endpoint) co_return std::nullopt;
  AsyncSemaphore::Permit permit = co_await recoveries.acquire();
  co_return RecoveryPermit(std::move(permit));
}

void QueueContext::record_error(const char* event, const std::string& message) {
  if (mirroring != nullptr) return mirroring->record_error(event, message);
  row.last_error = LastError{.at_us = sink.executor.clock().wall_us(), .message = message};
  publish();
  if (const auto suppressed = sink.limit.allow(event, now_us(), kLogIntervalUs))
    log.warn(event, {{"error", message}, {"suppressed", *suppressed}});
}

void QueueContext::set_absent(bool now) {
  if (now == absent) return;
  absent = now;
  if (absent) {
    --sink.queues;
    return;
  }
  ++sink.queues;
  if (row.owned_here) sink_ticket = sink.claims.take();
}

void QueueContext::wake() {
  interrupt.add_news();
  if (!std::exchange(row.is_asleep, false)) return;

  row.advance_to(*sink.quiet);
  sink.board.health_report(queue, *row.lag_us, sink.quiet->seen_us);
  publish();
}

void QueueContext::report_memory(std::uint64_t bytes) {
  if (mirroring == nullptr) return sink.shared.memory.report(memory_key, bytes);
  sink.shared.memory.report_rewrite(memory_key, std::exchange(job_bytes, bytes), bytes);
}

void QueueContext::set_checkpoint_bytes(std::uint64_t bytes) {
  sink.checkpoint_bytes += bytes - std::exchange(checkpoint_bytes, bytes);
}

}  // namespace queen::sink
