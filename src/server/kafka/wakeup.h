// A wait that the first of several events ends.
#pragma once

#include <stop_token>

#include "kafka/context.h"

namespace queen::kafka {

// Copies share their state. Calling one, on any thread, ends the wait or keeps it from starting.
class Wakeup {
 public:
  void operator()() const { std::stop_source(woken_).request_stop(); }

  // Also ends at `mono_us` and when `cancelled` is stopped. Continues on the thread that has ended it, which
  // the caller should leave.
  Task<void> wait(Context& context, std::int64_t mono_us, std::stop_token cancelled) const {
    const request::Deadlines::Timer timer = context.deadlines.add(mono_us, *this);
    const std::stop_callback on_cancel(cancelled, *this);
    std::optional<std::stop_callback<Completer<void>>> on_wake;
    co_await completion<void>(
        [&](Completer<void> done) { on_wake.emplace(woken_.get_token(), std::move(done)); });
  }

 private:
  std::stop_source woken_;
};

}  // namespace queen::kafka
