// A push from request to response. Deduplication is decided by the planner (machine/plan/push.cc).
#pragma once

#include <memory>

#include "broker/pipeline/submit.h"
#include "broker/query/reads.h"
#include "broker/write_service.h"

namespace queen::broker {

// A push to many partitions or queues is committed in slices, one after the other, so that other clients'
// commands are planned in between. If a slice other than the first fails, the error is `outcome_unknown`.
// Thread-safe.
class PushFlow {
 public:
  static constexpr machine::PushWidth kRequestMax{.partitions = 100'000, .queues = 4'096};
  static constexpr machine::PushWidth kSliceMax{.partitions = 2'048, .queues = 128};

  PushFlow(Submit submit, Reads& reads, Pool& readers, Clock& clock, Random& random)
      : submit_(std::move(submit)), reads_(reads), readers_(readers), clock_(clock), random_(random) {}

  void push(machine::Command command, Callback<PushResponse> done);

 private:
  struct Request {
    machine::Command command;
    Callback<PushResponse> done;
    machine::PushOutcome outcome;  // of the slices that are committed
  };

  void submit_slice(std::unique_ptr<Request> request);
  void on_slice(std::unique_ptr<Request> request, RequestResult<machine::Outcome> result);
  RequestResult<PushResponse> make_response(const machine::PushOutcome& outcome);

  const Submit submit_;
  Reads& reads_;
  Pool& readers_;
  Clock& clock_;
  Random& random_;
};

}  // namespace queen::broker
