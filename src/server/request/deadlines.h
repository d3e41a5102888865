// Timers that can be cancelled.
#pragma once

#include <cstdint>
#include <memory>

#include "base/async/executor.h"

namespace queen::request {

// Only the earliest deadline arms an executor timer, so requests with the same deadline share one wake-up,
// and cancelling frees the callback immediately. Thread-safe.
class Deadlines {
  struct State;
  using Key = std::pair<std::int64_t, std::uint64_t>;  // the time and a serial number
  struct Cancel {
    void operator()(State* state) const;
    Key key;
  };

 public:
  // Destroying it cancels the callback, unless that has started. It must not outlive the Deadlines.
  using Timer = std::unique_ptr<State, Cancel>;

  explicit Deadlines(Executor& executor);
  // Runs `on_expiry` on the executor when its clock reaches `mono_us`.
  [[nodiscard]] Timer add(std::int64_t mono_us, UniqueFunction<void()> on_expiry);
  std::size_t waiting() const;
  std::int64_t now_us() const;

 private:
  std::shared_ptr<State> state_;  // executor timers may outlive this object, so they hold a weak_ptr
};

}  // namespace queen::request
