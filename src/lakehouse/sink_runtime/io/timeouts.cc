#include "sink_runtime/io/timeouts.h"

#include <algorithm>
#include <utility>

namespace queen::sink {

void Timeouts::Handle::cancel() const {
  if (const auto waiting = slot.lock()) waiting->erase(id);
}

Timeouts::Handle Timeouts::add(std::int64_t timeout_us, Executor::Work on_expiry) {
  const std::int64_t now_us = executor_.clock().mono_us();
  const std::int64_t slack_us = std::max<std::int64_t>(timeout_us / 10, 1);
  const std::int64_t due_us = (now_us + timeout_us + slack_us - 1) / slack_us * slack_us;
  slots_.erase(slots_.begin(), slots_.upper_bound(now_us));

  std::shared_ptr<Slot> slot = slots_[due_us].lock();
  if (!slot) {
    slots_[due_us] = slot = std::make_shared<Slot>();
    executor_.post_at(due_us, [slot] {
      while (!slot->empty()) slot->extract(slot->begin()).mapped()();
    });
  }

  slot->emplace(++last_id_, std::move(on_expiry));
  return {.slot = slot, .id = last_id_};
}

}  // namespace queen::sink
