// Counts pushes, pops, acks and transactions by wrapping their callbacks.
#pragma once

#include "broker/broker.h"
#include "broker/metrics/node_metrics.h"
#include "broker/pipeline/submit.h"
#include "store/store.h"

namespace queen::broker {

// Thread-safe. Call it before submitting a command, and submit with the returned callback.
class RequestMetrics {
 public:
  using OutcomeDone = Callback<machine::Outcome>;
  RequestMetrics(NodeMetrics& metrics, const store::Store& store, Clock& clock)
      : metrics_(metrics), store_(store), clock_(clock) {}

  Callback<PushResponse> push(const machine::Command& command, Callback<PushResponse> done);
  Callback<PopResponse> pop(const machine::Command& command, Callback<PopResponse> done);
  // `command` must hold an AckCommand or a TransactionCommand.
  OutcomeDone ack(const machine::Command& command, OutcomeDone done);
  // Counts timer firings and stream cycles. For other commands it returns `done` as it is.
  OutcomeDone other(const machine::Command& command, OutcomeDone done);
  // Returns a `submit` that passes every command through other().
  Submit counting(Submit submit);
  // Counts the partitions that an entry creates and deletes and the messages that retention removes, and
  // drops the metrics of a tenant that it purges. Call it before the entry is applied.
  void entry(const machine::Entry& entry);

 private:
  void count_pop(const std::string& tenant, const CounterHandle& queue,
                 const RequestResult<PopResponse>& response);
  void count_removal(const machine::Watermark& watermark, std::int64_t now_us);

  NodeMetrics& metrics_;
  const store::Store& store_;
  Clock& clock_;
};

}  // namespace queen::broker
