// Starts the program again in the same process, for a node that needs a new boot and may have no supervisor.
#pragma once

#include <cstddef>
#include <span>

namespace queen::app {

// Use it on the main thread.
class Restarter {
 public:
  // Copies the environment to memory that is left out of core dumps. Construct it before any secret is erased
  // from the environment, and before any thread starts. `argv` is that of main().
  explicit Restarter(char** argv);
  Restarter(const Restarter&) = delete;
  Restarter& operator=(const Restarter&) = delete;
  ~Restarter();

  // Executes the running binary, even if its file has been replaced since, with the original arguments and
  // environment. Returns only if that fails.
  void restart() const;

 private:
  char** argv_;
  std::span<char> environment_;  // each variable ends with a zero byte; empty if it could not be kept
};

}  // namespace queen::app
