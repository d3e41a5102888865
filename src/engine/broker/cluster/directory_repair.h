// Repairs the data directory of a cluster member after Broker::open() has refused it.
#pragma once

#include <memory>
#include <optional>

#include "broker/settings.h"

namespace queen::broker {

class DirectoryRepair {
 public:
  // Locks the data directory and starts to fetch its damaged log records from other nodes. It uses the
  // transport of `settings`, which no broker can use afterwards. Blocks while it reads the directory. The
  // references must outlive the result. Any error means that a repair would not help, and that nothing was
  // changed.
  static Result<std::unique_ptr<DirectoryRepair>> start(const Settings& settings, disk::Disk& disk,
                                                        Executor& executor, Random& random,
                                                        const Logger& log);
  // Stops the transport and the executor, and unlocks the directory.
  virtual ~DirectoryRepair() = default;
  // Returns the result of the repair, or nullopt while it is running. After a success, open the broker again.
  virtual std::optional<Status> result() const = 0;
};

}  // namespace queen::broker
