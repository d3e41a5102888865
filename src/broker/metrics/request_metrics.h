// Counts pushes, pops, acks and transactions as they are answered (operations.md 6.1): wraps their callbacks.
#pragma once

#include "broker/broker.h"
#include "broker/metrics/node_metrics.h"
#include "store/store.h"

namespace queen::broker {

// Thread-safe. Each call looks at the command before it is handed on.
class RequestMetrics {
 public:
  using OutcomeDone = Callback<machine::Outcome>;
  RequestMetrics(NodeMetrics& metrics, const store::Store& store, Clock& clock)
      : metrics_(metrics), store_(store), clock_(clock) {}

  Callback<PushResponse> push(const machine::Command& command, Callback<PushResponse> done);
  Callback<PopResponse> pop(const machine::Command& command, Callback<PopResponse> done);
  // Of an AckCommand or a TransactionCommand.
  OutcomeDone ack(const machine::Command& command, OutcomeDone done);
  // Partitions that an entry makes and removes, before it is applied.
  void entry(const machine::Entry& entry);

 private:
  void count_pop(const std::string& tenant, const Tally& queue, const RequestResult<PopResponse>& answer);

  NodeMetrics& metrics_;
  const store::Store& store_;
  Clock& clock_;
};

}  // namespace queen::broker
