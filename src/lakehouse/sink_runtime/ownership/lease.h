// The lease that makes one node the owner of a queue.
//
// The lease is a KV row with a TTL. A node claims it by creating the row, and refreshes it every third of the
// TTL (lease_renewer.h). If the node stops, the row expires and another node claims it.
//
// Expiry alone does not exclude two owners: a node can pause for longer than the TTL, and then go on as if it
// still held the lease. So safety rests on versions, not on clocks. Every write of a KV row gives it a new
// version, and a batch of KV operations is atomic. The owner sends its writes through write_fenced(), in a
// batch that first rewrites the lease row, on the condition that the row still has the version of this
// owner's last write. Once the row has expired or another node has claimed it, the whole batch is rolled
// back:
//
//   node A   claim (version 7)   refresh (8)   pauses ...                 write, expecting 8: fails
//   node B                                     row expires   claim (12)
//
// A write whose response is lost may have changed the version too. The next write then fails, and the owner
// gives up a lease that nobody else holds. That is safe, and it can claim the row again at once, as a node
// that has restarted does.
//
// The bucket cannot check the lease. For requests to it there is only overdue(), which measures the TTL from
// the moment at which the last successful write was sent, and so errs on the early side. See
// commit/commit_sequence.h for why a late request does no harm.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "base/async/semaphore.h"
#include "base/log.h"
#include "sink_format/documents.h"
#include "sink_runtime/io/calls.h"

namespace queen::sink {

// Return the TTL, in seconds, of the KV rows for a queue's lease and a node's presence, and how often those
// rows are refreshed, in µs.
std::int64_t ttl_seconds_of(std::int64_t lease_ttl_us);
std::int64_t refresh_interval_us(std::int64_t lease_ttl_us);
// Returns a unique id for one claim of a KV row: 16 random lower-case hex digits.
std::string make_incarnation(Random& random);
// Deletes the KV row `key`, which holds a queue's lease or announces this node, if the row still has the id
// `incarnation` that this node wrote to it. Retries transient errors for ten seconds, then logs a warning and
// lets the row expire.
Task<void> delete_own_row(BrokerCalls& calls, std::string key, std::string incarnation, Logger log);

struct LeasePollResult {
  enum class Row : std::uint8_t { free, mine, other };
  Row row = Row::free;
  std::string holder;  // name of the node that holds the lease; "unknown" if its KV row is corrupt
};
struct ClaimResult {
  bool taken = false;
  std::string holder;  // name of the node that holds the lease, if this claim did not take it
};

// One node's lease on copying one queue, kept in a KV row. Used on a single executor. claim(), refresh(),
// write_fenced() and release() are serialised, so that each expects the row version written by the previous
// one, and a node's own writes never make each other fail.
class Lease {
 public:
  struct Names {
    std::string key;
    std::string instance;
    std::string incarnation;
    bool has_any_instance = false;  // see NodeSettings::is_only_owner

    bool has_instance(std::string_view name) const { return has_any_instance || name == instance; }
  };
  Lease(BrokerCalls& calls, Names names, std::int64_t lease_ttl_us, Logger log);

  // Reads which node holds the queue's lease, without writing.
  Task<CallOutcome<LeasePollResult>> poll();
  // Acquires the lease on copying the queue. Succeeds if no node holds it, or if this same node still holds
  // it from earlier, as after a restart.
  Task<CallOutcome<ClaimResult>> claim();
  // Extends the lease's TTL. Any non-retriable error marks the lease as lost.
  Task<CallOutcome<machine::Nothing>> refresh();
  // Atomically refreshes the lease and applies `ops`, and returns the results of `ops`. A failed precondition
  // returns CallFailure::precondition, naming the row. If that is the lease row, the lease is lost.
  Task<CallOutcome<std::vector<machine::KvOpOutcome>>> write_fenced(std::vector<machine::KvOp> ops);
  // Gives up the lease by deleting its KV row. Does nothing if the lease was never acquired.
  Task<void> release();

  bool held() const { return version_ != 0 && !lost_; }
  // Returns true if the lease may have expired, for example after a process pause or a broker stall.
  bool overdue() const { return calls_.executor().clock().mono_us() - written_at_us_ > lease_ttl_us_; }
  // Returns whether this node has lost the lease. Once true, it stays true.
  bool lost() const { return lost_; }
  void mark_lost();
  // Returns how many write_fenced() calls were rolled back by a failed precondition. Plain refreshes of the
  // lease do not count.
  std::uint64_t batches_rolled_back() const { return batches_rolled_back_; }
  // Sets a hook that runs once, when the lease is lost.
  void on_lost(std::function<void()> hook) { on_lost_ = std::move(hook); }
  std::int64_t refresh_every_us() const { return refresh_interval_us(lease_ttl_us_); }

 private:
  friend class LeaseRenewer;
  std::string row() const;
  machine::KvOp refresh_op() const;
  // Takes the result of a refresh_op() that was not required.
  void refreshed(const machine::KvOpOutcome& put, std::int64_t sent_at_us);
  void lose(const CallError& error);
  Task<CallOutcome<ClaimResult>> take_over(std::uint64_t version);

  BrokerCalls& calls_;
  Names names_;
  std::int64_t lease_ttl_us_;
  Logger log_;
  AsyncSemaphore writer_;
  std::int64_t since_ms_ = 0;
  // Monotonic time at which the last successful write of the lease row was sent.
  std::int64_t written_at_us_ = 0;
  std::uint64_t version_ = 0;  // version of the lease's KV row at this node's last write; 0 if not held
  bool lost_ = false;
  std::uint64_t batches_rolled_back_ = 0;
  std::function<void()> on_lost_;
};

}  // namespace queen::sink
