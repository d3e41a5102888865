// A running replica of one Raft group, and the interfaces through which it is used.
#pragma once

#include <functional>
#include <memory>

#include "base/clock.h"
#include "broker/admin_service.h"
#include "broker/query_service.h"
#include "broker/write_service.h"

namespace queen {
class Logger;
}

namespace queen::disk {
class Disk;
}

namespace queen::broker {

class ClusterService;
struct Settings;

// A running replica of one Raft group. Thread-safe.
class Broker {
 public:
  virtual ~Broker() = default;

  // Opens or creates the data directory and replays the log; blocks until it is ready. `progress` (0 to
  // 1) may be empty, and is called on this thread. The disk, clock and random source must outlive the broker.
  // Errors: corrupt or unavailable, with a text for the operator.
  static Result<std::unique_ptr<Broker>> open(Settings settings, disk::Disk& disk, Clock& clock,
                                              Random& random, const Logger& log,
                                              const std::function<void(double)>& progress);

  // The services that these methods return are valid as long as the broker.
  virtual WriteService& writes() = 0;
  virtual QueryService& queries() = 0;
  virtual AdminService& admin() = 0;
  virtual ClusterService* cluster() { return nullptr; }  // null unless the node uses Raft

  // The first step of a shutdown: ends every long poll. Once draining() is true, callers must not start to
  // wait.
  virtual void drain() = 0;
  virtual bool draining() const = 0;

  // Completes the requests in flight, writes a last checkpoint and closes the files. Blocks. Idempotent.
  virtual void stop() = 0;
};

}  // namespace queen::broker
