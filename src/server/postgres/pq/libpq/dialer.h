// Opens connections, each on a short-lived thread of its own.
//
// Even libpq's non-blocking login takes long: it parses the certificate authorities and computes SCRAM. The
// lookup of a name can take minutes and cannot be cancelled. On the shared thread, or in a pool, one slow
// server would delay the connectors of every tenant.
#pragma once

#include <boost/scope/unique_fd.hpp>
#include <memory>
#include <optional>

#include "base/mutex.h"
#include "postgres/pq/driver.h"
#include "postgres/pq/libpq/hooks.h"

namespace queen::postgres {

// A connection that has logged in.
struct LoggedIn {
  PgHandle handle;
  GuardedInput input;
};

// A login in progress.
struct Dial {
  struct Outcome {
    std::optional<ConnectorResult<LoggedIn>> take() {
      const MutexLock lock(mutex);
      return std::move(result);
    }

    Mutex mutex;
    std::optional<ConnectorResult<LoggedIn>> result GUARDED_BY(mutex);
  };

  // Becomes readable when `outcome` has its result. Closing it ends the attempt, which is how it times out.
  boost::scope::unique_fd signal;
  std::shared_ptr<Outcome> outcome;
};

// The error of a login that takes too long.
ConnectorError login_timeout(const ConnectionSettings& settings);

// Thread-safe.
class Dialer {
 public:
  Dialer();
  // Close the signal of every Dial before. It waits for the threads that are in libpq, which must not run
  // while OpenSSL cleans up at exit, but not for those that look up a name.
  ~Dialer();

  // Errors: connection, if the node has no thread or descriptor to spare.
  ConnectorResult<Dial> dial(const Destination& destination);

 private:
  struct Threads;
  std::shared_ptr<Threads> threads_;
};

}  // namespace queen::postgres
