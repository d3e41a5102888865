#include "broker/pipeline/queue_deletion.h"

namespace queen::broker {

void delete_queue(Submit submit, machine::Command first, Clock& clock, Random& random,
                  Callback<machine::Outcome> done) {
  machine::Command step = first;
  step.request_id = make_uuid_v7(clock.wall_us(), random);
  submit(std::move(step), [submit, first = std::move(first), &clock, &random,
                           done = std::move(done)](RequestResult<machine::Outcome> response) mutable {
    const auto* outcome = response && response->code.empty()
                              ? std::get_if<machine::QueueDeleteOutcome>(&response->body)
                              : nullptr;
    if (outcome == nullptr || outcome->done) return done(std::move(response));
    std::get<machine::QueueDeleteCommand>(first.body).pid_end = outcome->pid_end;
    first.deadline_mono_us = 0;  // a deletion that has begun is completed
    delete_queue(std::move(submit), std::move(first), clock, random, std::move(done));
  });
}

}  // namespace queen::broker
