#include "broker/consume/group_flow.h"

#include <algorithm>

namespace queen::broker {
namespace {

// Log lookups per step. More rows may be evicted during each lookup.
constexpr int kSeekColdRoundsMax = 8;

std::optional<RequestError> request_error_of(const RequestResult<machine::Outcome>& result) {
  if (!result) return result.error();
  if (!result->code.empty()) return RequestError{result->code, result->error};
  return std::nullopt;
}

}  // namespace

struct GroupFlow::Seek {
  machine::Command command;  // the SeekCommand of the next step
  Done done;
  std::uint32_t partitions = 0;
  bool found = false;
  int cold_rounds = 0;

  machine::SeekCommand& body() { return std::get<machine::SeekCommand>(command.body); }
};

void GroupFlow::seek(machine::Command first, Done done) {
  auto call = std::make_shared<Seek>();
  call->command = std::move(first);
  call->done = std::move(done);
  seek_step(call);
}

void GroupFlow::seek_step(const std::shared_ptr<Seek>& call) {
  call->command.request_id = new_request_id();
  submit_(call->command,
          [this, call](RequestResult<machine::Outcome> result) { on_seek_step(call, std::move(result)); });
}

void GroupFlow::on_seek_step(const std::shared_ptr<Seek>& call, RequestResult<machine::Outcome> result) {
  if (request_error_of(result)) return call->done(std::move(result));
  auto& outcome = std::get<machine::SeekOutcome>(result->body);
  call->body().pid_end = outcome.pid_end;
  if (!outcome.cold_reads.empty()) {
    if (++call->cold_rounds > kSeekColdRoundsMax)
      return call->done(tl::unexpected(RequestError{"retry", "partitions changed during the read; retry"}));
    return parts_.readers.post([this, call, lookups = std::move(outcome.cold_reads)] {
      if (const Status status = parts_.cold.read(lookups, call->body().cold); !status)
        return call->done(tl::unexpected(RequestError{"internal", status.error().what}));
      seek_step(call);
    });
  }
  call->partitions += outcome.partitions;
  call->found = call->found || outcome.found;
  if (!outcome.resume_from) {
    outcome.partitions = call->partitions;
    outcome.found = call->found;
    return call->done(std::move(result));
  }
  call->body().from_pid = *outcome.resume_from;
  call->body().cold = {};
  call->cold_rounds = 0;
  seek_step(call);
}

void GroupFlow::subscribe(machine::Command first, Done done) {
  subscribe_step(std::move(first), 0, std::move(done));
}

void GroupFlow::subscribe_step(machine::Command step, std::uint32_t rows, Done done) {
  step.request_id = new_request_id();
  machine::Command next = step;
  submit_(std::move(step), [this, next = std::move(next), rows,
                            done = std::move(done)](RequestResult<machine::Outcome> result) mutable {
    if (request_error_of(result)) return done(std::move(result));
    auto& outcome = std::get<machine::SubscribeOutcome>(result->body);
    outcome.rows += rows;
    if (!outcome.resume_from) return done(std::move(result));
    std::get<machine::SubscribeCommand>(next.body).from_queue = *outcome.resume_from;
    subscribe_step(std::move(next), outcome.rows, std::move(done));
  });
}

struct GroupFlow::Erase {
  std::string tenant;
  GroupDeletion deletion;
  Callback<GroupDeleted> done;
  std::vector<std::string> queues;  // remaining; the current one is last
  std::uint64_t from_pid = 0;
  bool registered = false;    // the current queue had a registration
  std::uint64_t cursors = 0;  // deleted from the current queue
  GroupDeleted out;
};

void GroupFlow::erase(std::string tenant, GroupDeletion deletion, Callback<GroupDeleted> done) {
  auto call = std::make_shared<Erase>();
  call->tenant = tenant;
  call->deletion = std::move(deletion);
  call->done = std::move(done);
  if (call->deletion.queue) {
    call->queues.push_back(*call->deletion.queue);
    return erase_next(call);
  }
  // The barrier ensures that the scan sees the cursors of all earlier requests.
  submit_({std::move(tenant), new_request_id(), machine::BarrierCommand{}},
          [this, call](const RequestResult<machine::Outcome>& result) {
            if (auto failure = request_error_of(result))
              return call->done(tl::unexpected(std::move(*failure)));
            parts_.admin_readers.post([this, call] {
              call->queues = parts_.reads.queues_of(call->tenant, call->deletion.group);
              std::reverse(call->queues.begin(), call->queues.end());
              erase_next(call);
            });
          });
}

void GroupFlow::erase_next(const std::shared_ptr<Erase>& call) {
  if (call->queues.empty()) return call->done(std::move(call->out));
  machine::GroupDeleteCommand body{call->queues.back(), call->deletion.group,
                                   call->deletion.keep_registration, call->from_pid};
  submit_({call->tenant, new_request_id(), std::move(body)},
          [this, call](const RequestResult<machine::Outcome>& result) { on_erased(call, result); });
}

void GroupFlow::on_erased(const std::shared_ptr<Erase>& call, const RequestResult<machine::Outcome>& result) {
  if (auto failure = request_error_of(result)) return call->done(tl::unexpected(std::move(*failure)));
  const auto& outcome = std::get<machine::GroupDeleteOutcome>(result->body);
  call->cursors += outcome.cursors;
  call->registered = call->registered || outcome.registration_deleted;
  call->from_pid = outcome.resume_from.value_or(0);
  if (!outcome.resume_from) {
    call->out.cursors += call->cursors;
    if (call->cursors > 0 || call->registered) call->out.queues.push_back(std::move(call->queues.back()));
    call->queues.pop_back();
    call->cursors = 0;
    call->registered = false;
  }
  erase_next(call);
}

}  // namespace queen::broker
