// A sink's side of the broker: pops, acks and leases of its consumer group.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "connector/model/group_consumer.h"
#include "postgres/sink/batch.h"

namespace queen::postgres {

// What one pop has leased.
struct SinkLease {
  Uuid id;
  broker::PopResponse response;             // owns the messages, and counts their memory
  std::vector<LeasedPartition> partitions;  // in the order of their ids
};

// Shared by the workers of a run, on its executor. Arguments are borrowed until a task ends.
class SinkQueue {
 public:
  explicit SinkQueue(SinkShared& shared);

  // Releases the leases that earlier runs have left. Call it before the first pop.
  Task<Done> release_abandoned();
  // Renews the leases from pop() until the run stops.
  Task<void> renew_leases() { return consumer_.renew_leases(); }

  // Leases a batch, which may be empty. Pass the result to finish().
  Task<ConnectorResult<SinkLease>> pop(bool wait);
  // The same for one partition, without waiting.
  Task<ConnectorResult<SinkLease>> pop_from(std::string partition, std::int64_t messages_max);
  // Acks what write_batch() has written, and makes its dead letters. A held partition stays leased. Removes
  // from the lease the partitions that have been acked to their end. `count` is stored no later than that.
  Task<Done> ack(SinkLease& lease, std::vector<machine::KvOp> count);
  // Stops renewing the lease, and releases its partitions without waiting.
  void finish(SinkLease& lease);

  // These succeed also if the lease has ended.
  Task<Done> extend(Uuid lease, Pid pid, std::int64_t seconds);
  Task<Done> release(Uuid lease, std::vector<Pid> pids);

  struct Seek {
    std::string partition;
    std::int64_t offset = 0;  // which the group reads next
  };
  // Fails if another run has begun.
  Task<Done> seek(std::span<const Seek> seeks);

  // Returns the group's cursor, unless the partition or the group is gone.
  std::optional<store::CursorRow> cursor(Pid pid) const { return consumer_.cursor(pid); }

 private:
  Task<ConnectorResult<SinkLease>> submit_pop(machine::PopCommand body, bool wait);
  std::vector<LeasedPartition> describe(const SinkLease& lease) const;
  Task<ConnectorResult<machine::AckOutcome>> submit_ack(std::vector<machine::AckItem> items,
                                                        std::vector<machine::KvOp> count);
  Task<Done> dead_letter(Uuid lease, const LeasedPartition& leased);

  Context& context_;
  const SinkSettings& settings_;
  SinkState& state_;
  connector::GroupConsumer consumer_;
};

// Writes a lease's messages and acks them. The caller has the session's turn.
Task<Done> write_and_ack(SinkShared& shared, SinkQueue& queue, SinkTransactions& session, SinkLease& lease);

}  // namespace queen::postgres
