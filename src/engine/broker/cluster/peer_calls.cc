#include "broker/cluster/peer_calls.h"

#include <fmt/format.h>

#include <vector>

namespace queen::broker {
namespace {

constexpr std::size_t kPeerCallsMax = 65'536;
constexpr std::int64_t kPeerCallExpiryUs = 50'000;
constexpr std::int64_t kResendIntervalUs = 50'000, kResendUsMax = 10'000'000;
constexpr std::size_t kCongestedBytes = 16 << 20;

}  // namespace

void PeerCalls::call(NodeId to, CallRequest request, std::int64_t deadline_mono_us, Callback<Bytes> done) {
  MutexLock lock(mutex_);
  if (stopped_ || calls_.size() == kPeerCallsMax) {
    lock.unlock();
    return done(RequestError{ErrorCode::retry, "this node is stopping or has too many calls to other nodes"});
  }

  request.id = ++last_id_;
  calls_.emplace(request.id, Waiting{deadline_mono_us, std::move(done)});
  if (!std::exchange(expiry_scheduled_, true)) timers_.post_after(kPeerCallExpiryUs, [this] { expire(); });
  lock.unlock();

  if (!send_(to, encode_broker_message(request)))
    finish(request.id, RequestError{ErrorCode::retry, fmt::format("node {} is unreachable", to.value)});
}

void PeerCalls::serve(PeerService service, ClusterService::Handler handler) {
  const MutexLock lock(handlers_mutex_);
  handlers_[service] = std::move(handler);
}

void PeerCalls::on_request(NodeId from, const CallRequest& request) {
  const SharedLock lock(handlers_mutex_);
  const auto found = handlers_.find(request.service);
  if (found == handlers_.end() || !found->second || is_congested(from)) {
    respond(from, {request.id, false, {}});
    return;
  }
  found->second(from, request.body,
                [this, from, id = request.id](const Bytes& body) { respond(from, {id, true, body}); });
}

bool PeerCalls::is_congested(NodeId to) {
  const MutexLock lock(mutex_);
  const auto backlog = backlogs_.find(to);
  return backlog != backlogs_.end() && backlog->second.bytes >= kCongestedBytes;
}

void PeerCalls::respond(NodeId to, const CallResponse& response) {
  Bytes message = encode_broker_message(response);
  MutexLock lock(mutex_);
  if (!backlogs_.contains(to)) {  // send at once, unless earlier responses to this node still wait
    lock.unlock();
    if (send_(to, message)) return;
    lock.lock();
  }

  if (stopped_) return;
  Backlog& backlog = backlogs_[to];
  if (backlog.responses.size() == kPeerCallsMax) return;
  backlog.bytes += message.size();
  backlog.responses.push_back({std::move(message), timers_.clock().mono_us() + kResendUsMax});
  if (!std::exchange(resend_scheduled_, true)) timers_.post_after(kResendIntervalUs, [this] { resend(); });
}

// Sends again the responses that the transport did not accept. Only this function removes anything from
// `backlogs_`, so its references stay valid while it sends without the lock.
void PeerCalls::resend() {
  const std::int64_t now_us = timers_.clock().mono_us();
  MutexLock lock(mutex_);
  for (auto& [to, backlog] : backlogs_) {
    while (!backlog.responses.empty()) {
      const Backlog::Response& oldest = backlog.responses.front();
      lock.unlock();
      const bool finished = now_us >= oldest.give_up_us || send_(to, oldest.message);
      lock.lock();
      if (!finished) break;
      backlog.bytes -= oldest.message.size();
      backlog.responses.pop_front();
    }
  }

  std::erase_if(backlogs_, [](const auto& one) { return one.second.responses.empty(); });
  resend_scheduled_ = !backlogs_.empty() && !stopped_;
  if (resend_scheduled_) timers_.post_after(kResendIntervalUs, [this] { resend(); });
}

void PeerCalls::on_response(const CallResponse& response) {
  if (response.served) return finish(response.id, Bytes(response.body));
  finish(response.id, RequestError{ErrorCode::retry, "the other node is starting, stopping or overloaded"});
}

void PeerCalls::finish(std::uint64_t id, RequestResult<Bytes> result) {
  MutexLock lock(mutex_);
  auto call = calls_.extract(id);
  lock.unlock();
  if (!call.empty()) call.mapped().done(std::move(result));
}

void PeerCalls::expire() {
  fail_before(timers_.clock().mono_us());
  const MutexLock lock(mutex_);
  expiry_scheduled_ = !calls_.empty();
  if (expiry_scheduled_) timers_.post_after(kPeerCallExpiryUs, [this] { expire(); });
}

void PeerCalls::fail_before(std::int64_t deadline_us) {
  std::vector<std::uint64_t> late;
  {
    const MutexLock lock(mutex_);
    for (const auto& [id, call] : calls_)
      if (call.deadline_us <= deadline_us) late.push_back(id);
  }
  for (const std::uint64_t id : late)
    finish(id, RequestError{ErrorCode::timeout, "the other node did not respond in time"});
}

void PeerCalls::stop() {
  {
    const MutexLock lock(mutex_);
    stopped_ = true;
  }
  fail_before(INT64_MAX);
}

}  // namespace queen::broker
