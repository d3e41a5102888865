// Shares the connections of one listener among its clients.
//
// A connection is anonymous until its first login, and then belongs to the tenant of its last one. Tenants
// together get seven eighths of the limit, so that a new client can always be asked who it is.
// - When the listener is full and a client waits, the oldest anonymous connections are closed. A connection
//   is spared for the time that a handshake takes, and silent ones cannot displace those that have spoken.
// - When the tenants' part is full, a login closes the longest idle connection of the tenant that has the
//   most. This is max-min fairness by longest queue drop (Suter et al., "Design Considerations for Supporting
//   TCP with Per-flow Queueing", 1998). The login of such a tenant is itself refused, or its clients would
//   displace each other without end.
#pragma once

#include <atomic>
#include <list>
#include <memory>
#include <unordered_set>
#include <vector>

#include "base/mutex.h"
#include "http/server.h"

namespace queen::http::detail {

class Worker;
class WorkerConnection;

// One connection's place under the limit. Use it on the connection's thread.
class ConnectionSlot {
 public:
  // Call when bytes have arrived.
  void note_input(std::int64_t now_us);
  bool has_spoken() const { return spoken_.load(std::memory_order_relaxed); }
  // Call when a request starts, and when none is left.
  void note_busy(std::int64_t now_us) { rank_.store(kBusy + now_us, std::memory_order_relaxed); }
  void note_idle(std::int64_t now_us) { rank_.store(now_us, std::memory_order_relaxed); }
  bool logged_in() const { return logged_in_; }

  Worker* worker = nullptr;                // never changes, so any thread may read it
  WorkerConnection* connection = nullptr;  // null unless it is open

 private:
  friend class ConnectionLimit;
  using List = std::list<std::shared_ptr<ConnectionSlot>>;
  static constexpr std::int64_t kBusy = std::int64_t{1} << 62;

  std::string address_, tenant_;
  bool logged_in_ = false;
  // Other threads read these when they choose a connection to close.
  std::atomic<bool> spoken_ = false;
  std::atomic<std::int64_t> spared_until_us_ = 0;  // while it is anonymous
  std::atomic<std::int64_t> rank_ = 0;             // the lowest of a tenant is closed first
  std::atomic<std::uint64_t> tenant_hash_ = 0;
  // Guarded by the mutex of the limit. `list_` is null once the connection is closed or has to close.
  List* list_ = nullptr;
  List::iterator position_;
};

// Decides which connections close; the caller closes them. Thread-safe, but a call that takes a slot belongs
// on that slot's thread. It locks when a connection opens, first logs in or closes, and never for a request.
class ConnectionLimit {
 public:
  using Slot = std::shared_ptr<ConnectionSlot>;
  // An anonymous connection is spared for this long after it was made, and after its first byte.
  static constexpr std::int64_t kSilenceUs = 1'000'000, kHandshakeUs = 2'000'000;
  // A tenant's login may replace a connection of its own that has been idle for this long.
  static constexpr std::int64_t kUnusedUs = 10'000'000;

  ConnectionLimit(std::size_t connections_max, Clock& clock, Logger log);

  // Adds an anonymous connection, which has already waited `waited_us` to be accepted.
  Slot add(Worker* worker, std::string address, std::int64_t waited_us = 0);
  void remove(ConnectionSlot& slot);
  // Keeps the connection open whatever happens. For a listener without logins.
  void exempt(ConnectionSlot& slot);

  struct Login {
    bool admitted = true;
    Slot displaced{};  // if set, pass it to evict() and close it
  };
  // Gives the connection to `tenant`. Only its first login can be refused, and it then stays anonymous.
  Login log_in(ConnectionSlot& slot, std::string_view tenant);
  // Counts and logs the end of a connection that a login has displaced.
  void evict(const ConnectionSlot& slot);

  // Returns the anonymous connections that should make room, oldest first. Pass each to drop().
  std::vector<Slot> overdue();
  // Returns true if the connection is to be closed, and false if it has made progress since overdue().
  bool drop(ConnectionSlot& slot);

  ConnectionStats stats() const;  // without `open`

 private:
  struct Event {
    std::string_view name, reason;
    std::uint64_t count = 0;
    std::int64_t next_line_us = INT64_MIN;
  };
  Slot choose_displaced(std::uint64_t tenant_hash, std::int64_t now_us) REQUIRES(mutex_);
  void unlink(ConnectionSlot& slot) REQUIRES(mutex_);
  void report(Event& event, const ConnectionSlot& slot, std::string_view tenant);

  const std::size_t connections_max_, reserve_;
  Clock& clock_;
  Logger log_;
  mutable Mutex mutex_;
  ConnectionSlot::List anonymous_ GUARDED_BY(mutex_);  // oldest first
  ConnectionSlot::List of_tenants_ GUARDED_BY(mutex_);
  // A refusal stands for a moment, so that a client which reconnects in a loop does not cause a scan each
  // time.
  std::unordered_set<std::uint64_t> refused_tenants_ GUARDED_BY(mutex_);
  std::int64_t refused_until_us_ GUARDED_BY(mutex_) = 0;
  // The mutex guards their counts and times.
  Event dropped_{"connection_dropped", "the port is full, and the client has not logged in"};
  Event evicted_{"connection_evicted", "the port is full, and no tenant has more connections"};
  Event refused_{"connection_refused", "the port is full, and the tenant has its share of the connections"};
};

}  // namespace queen::http::detail
