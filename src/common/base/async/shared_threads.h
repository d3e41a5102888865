// Executors and pools that run their tasks on one set of threads, so that a task can pass its work to the
// next stage without waking a thread (Executor::defer). A request that finds the write pipeline idle is then
// planned, written, synced and applied by one thread, while under load the stages run in parallel. The idea
// is that of the Go scheduler's `runnext` slot and of Asio's defer().
#pragma once

#include <map>
#include <memory>
#include <string>

#include "base/async/executor.h"

namespace queen {

// There is a thread for every task that may run at a time, so a task that blocks never delays another
// executor. The threads end when this object and everything that it made are destroyed. Thread-safe.
class SharedThreads final : public Executors {
 public:
  // The threads are named `name`-N. `clock` must outlive them.
  SharedThreads(std::string name, Clock& clock);
  std::unique_ptr<Executor> thread(std::string name) override;
  std::unique_ptr<Pool> pool(std::string name, std::size_t threads_max) override;

  // Estimates the CPU time that the tasks of each executor have used, by its name. Reading a thread's clock
  // takes a system call, so only a random sixteenth of the tasks is timed.
  std::map<std::string, std::int64_t> cpu_us() const;

 private:
  class Scheduler;
  class SerialExecutor;
  class LimitedPool;
  const std::shared_ptr<Scheduler> scheduler_;
};

}  // namespace queen
