#include "replica/raft/members/change_requests.h"

#include <utility>

namespace queen::replica {
namespace {

constexpr std::size_t kChangeRequestsMax = 16;

}  // namespace

void ChangeRequests::add(MemberChange change, std::int64_t deadline_mono_us, Done done) {
  if (calls_.size() == kChangeRequestsMax)
    return done({"in_flight", "other membership changes are waiting; retry after them"});
  calls_.push_back({{context_.random.next(), 0, std::move(change)}, deadline_mono_us, std::move(done)});
}

void ChangeRequests::on_response(const ChangeResponse& response) {
  for (Call& call : calls_)
    if (call.request.id == response.id && !call.response) call.response = response;
}

// After a success, waits until this node shows the new membership.
bool ChangeRequests::complete(const Call& call, EntryIndex membership) const {
  if (context_.now_us() >= call.deadline_us) return true;
  return call.response && (!call.response->result.code.empty() || membership >= call.response->membership);
}

void ChangeRequests::tick(NodeId leader, EntryIndex membership) {
  const std::int64_t now = context_.now_us();
  for (auto call = calls_.begin(); call != calls_.end();) {
    if (complete(*call, membership)) {
      finish(*call);
      call = calls_.erase(call);
      continue;
    }
    const bool due = !call->sent_us || now - *call->sent_us >= context_.settings.heartbeat_us;
    if (due && !call->response && leader.value != 0) {
      call->sent_us = now;
      call->request.timeout_us = call->deadline_us - now;
      send_(leader, call->request);
    }
    ++call;
  }
}

void ChangeRequests::fail_all() {
  for (Call& call : std::exchange(calls_, {})) finish(call);
}

void ChangeRequests::finish(Call& call) {
  if (call.response) return call.done(std::move(call.response->result));
  if (call.sent_us)
    return call.done({"timeout", "the change did not complete in time; repeat it to continue"});
  call.done({"retry", "no leader is known; nothing was changed"});
}

}  // namespace queen::replica
