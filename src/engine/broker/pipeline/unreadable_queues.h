// The queues that pops by namespace or task have lately failed to read on this node.
//
// Such a pop serves the other queues instead, so its client may never see the error. The operator learns of
// the error from this list, which the advice reads, and from the log. The list is neither replicated nor
// stored.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "base/time_units.h"
#include "broker/replica_context.h"
#include "machine/commands/pop.h"
#include "query/resources.h"

namespace queen::broker {

// Thread-safe. Call it without the store's lock.
class UnreadableQueues {
 public:
  static constexpr std::int64_t kListedUs = kMinuteUs;
  // For this long after the lake of a queue was unavailable, pops serve their other queues first. A read from
  // an unavailable bucket can use up all the time that a pop has.
  static constexpr std::int64_t kOutageUs = 10 * kSecondUs;
  // The most pairs of a queue and a consumer group whose read failures are listed for one tenant.
  static constexpr std::size_t kPerTenantMax = 256;

  // `context` must outlive this object.
  explicit UnreadableQueues(const ReplicaContext& context) : context_(context) {}

  // Records that `pop` could not read the partition. Does nothing for a pop of one queue.
  void record(const machine::PopCommand& pop, Pid pid, const RequestError& error);
  // Makes the next attempt of `pop` serve the partition's queue after all others. Returns false if that
  // changes nothing.
  bool serve_last(machine::PopCommand& pop, Pid pid) const;
  // Makes `pop` serve last the queues whose lake was unavailable within the last kOutageUs.
  void avoid_outages(const std::string& tenant, machine::PopCommand& pop) const;

  // Returns the latest failed read of each queue and consumer group, ordered by queue.
  std::vector<query::ReadFailure> list(const std::string& tenant) const;

 private:
  struct Entry {
    query::ReadFailure failure;
    bool outage = false;
    std::int64_t mono_us = 0;
  };
  // The latest failed read of each queue and consumer group.
  using Entries = std::map<std::pair<std::string, std::string>, Entry>;

  void forget_old(std::int64_t now_us) REQUIRES(mutex_);

  const ReplicaContext& context_;
  mutable Mutex mutex_;
  std::map<std::string, Entries> tenants_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
