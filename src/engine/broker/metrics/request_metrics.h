// Counts pushes, pops, acks and transactions.
#pragma once

#include "broker/broker.h"
#include "broker/metrics/replica_metrics.h"
#include "store/store.h"

namespace queen::broker {

// Updates the metrics of client requests. Thread-safe. Call push(), pop() or ack() before submitting the
// command, and pass the command's result to the function that it returns.
class RequestMetrics {
 public:
  template <class T>
  using Count = UniqueFunction<void(const RequestResult<T>&)>;

  RequestMetrics(ReplicaMetrics& metrics, const store::SharedStore& store, Clock& clock)
      : metrics_(metrics), store_(store), clock_(clock) {}

  struct PushCount {
    void operator()(const RequestResult<PushResponse>& response) const;
    // Counts each batch as a request.
    void each_batch(const RequestResult<MergedResponse>& merged) const;

    OpCounters& node;
    SmallVector<CounterHandle, 1> queues{};
    // For each pushed batch, the position of its queue's counters in `queues`.
    SmallVector<std::uint32_t, 1> queue_of_batch{};
  };
  PushCount push(const machine::Command& command);
  Count<PopResponse> pop(const machine::Command& command);
  // `command` must hold an AckCommand or a TransactionCommand.
  Count<machine::Outcome> ack(const machine::Command& command);
  // Counts a Kafka Produce as a push, and the commit of a Kafka transaction that has records as a
  // transaction.
  void produced(std::string_view tenant, const RequestResult<machine::Outcome>& result);
  // Counts the outcomes of firing timers, of redelivering dead letters and of a stream-processing cycle.
  // Ignores other outcomes.
  void other(const machine::Outcome& outcome);
  // Counts the partitions that a log entry creates and deletes and the messages that retention removes in it,
  // and drops the metrics of a tenant that it deletes. Call it before the entry is applied.
  void entry(const machine::Entry& entry);

 private:
  void count_pop(const std::string& tenant, const CounterHandle& queue,
                 const RequestResult<PopResponse>& response);
  void count_removal(const machine::PartitionStartSet& start, std::int64_t now_us);

  ReplicaMetrics& metrics_;
  const store::SharedStore& store_;
  Clock& clock_;
};

}  // namespace queen::broker
