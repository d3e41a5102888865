// Admission control: limits the total bytes of commands in progress, such as the writes that are not yet
// planned. A command that does not fit waits without blocking a thread, and is rejected after the hold time.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "base/async/executor.h"
#include "base/ids.h"
#include "base/log.h"
#include "base/unique_function.h"

namespace queen::broker {

// Limits the total bytes of the commands in progress. Thread-safe.
class Admission {
 public:
  struct Limits {
    std::uint64_t bytes_max = 0;  // the budget for admitted commands; 0 = admit everything at once
    std::int64_t hold_us = 15'000'000;
  };
  struct State;

  // A part of the byte budget, released on destruction.
  class Permit {
   public:
    Permit() = default;
    Permit(std::shared_ptr<State> state, std::uint64_t bytes) : state_(std::move(state)), bytes_(bytes) {}
    Permit(Permit&&) noexcept = default;
    Permit& operator=(Permit&& other) noexcept;
    ~Permit() { release(); }

   private:
    void release();
    std::shared_ptr<State> state_;  // a permit may outlive the Admission
    std::uint64_t bytes_ = 0;
  };
  // Receives a permit, or nullopt if the command has waited for Limits::hold_us or close() was called.
  using Decided = UniqueFunction<void(std::optional<Permit>)>;

  Admission(Limits limits, Executor& timers, Random& random, Logger log);
  ~Admission();

  // Admits in FIFO order. A command larger than the whole budget is admitted when no permit is outstanding.
  // `decided` runs once: immediately, on the thread that releases a permit, or on `timers`.
  void enter(std::uint64_t bytes, Decided decided);
  // Returns a permit if enter() would grant one without waiting, and otherwise nullopt.
  std::optional<Permit> try_enter(std::uint64_t bytes);
  // Rejects all waiting and future commands.
  void close();

  struct Stats {
    std::uint64_t held_bytes = 0, waiting = 0, rejected = 0;
  };
  Stats stats() const;

 private:
  std::shared_ptr<State> state_;
};

}  // namespace queen::broker
