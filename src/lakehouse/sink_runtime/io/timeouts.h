// Timeouts that nearly never expire. An executor's timer cannot be cancelled, so with one for each call, a
// sink would stay busy with them long after its last response.
#pragma once

#include <cstdint>
#include <map>
#include <memory>

#include "base/async/executor.h"

namespace queen::sink {

// Timeouts that end at about the same time share a timer, which owns them. Used only on `executor`.
class Timeouts {
  using Slot = std::map<std::uint64_t, Executor::Work>;

 public:
  // It may outlive the Timeouts and the executor.
  struct Handle {
    void cancel() const;

    std::weak_ptr<Slot> slot;
    std::uint64_t id = 0;
  };

  explicit Timeouts(Executor& executor) : executor_(executor) {}

  // Runs `on_expiry` after `timeout_us`, or up to a tenth later.
  Handle add(std::int64_t timeout_us, Executor::Work on_expiry);

 private:
  Executor& executor_;
  std::map<std::int64_t, std::weak_ptr<Slot>> slots_;  // by their time
  std::uint64_t last_id_ = 0;
};

}  // namespace queen::sink
