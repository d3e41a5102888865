// Refreshes all leases that one sink holds on this node, with one timer and a few KV calls.
//
// Each put of a batch expects the version of its own row, as a single refresh does. None is `required`, so a
// lease that is lost fails alone. The batch holds the write permit of each of its leases, which keeps the
// versions in order. A lease whose permit is taken is left out, because that write refreshes it.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "sink_runtime/io/backoff.h"
#include "sink_runtime/ownership/lease.h"

namespace queen::sink {

// Used on the thread of the leases.
class LeaseRenewer {
 public:
  // `calls` must outlive the last remove().
  LeaseRenewer(BrokerCalls& calls, std::int64_t lease_ttl_us, Logger log);

  // `before_renewal` runs each time that the lease is due, and may give it up with Lease::mark_lost().
  void add(Lease& lease, std::function<void()> before_renewal);
  // Ends once no call refers to the lease.
  Task<void> remove(Lease& lease);

 private:
  struct Held {
    Lease* lease = nullptr;
    std::function<void()> before_renewal;
  };
  // The timer may outlive this object.
  struct State {
    BrokerCalls& calls;
    std::int64_t interval_us = 0;
    Logger log;
    std::map<std::string, Held> by_key = {};
    bool is_scheduled = false;
    LogRateLimiter limit = {};
  };
  static void schedule(const std::shared_ptr<State>& state);
  static Task<void> renew_all(std::shared_ptr<State> state);
  static Task<void> renew(std::shared_ptr<State> state, std::vector<Lease*> leases,
                          std::vector<AsyncSemaphore::Permit> permits);

  const std::shared_ptr<State> state_;
};

}  // namespace queen::sink
