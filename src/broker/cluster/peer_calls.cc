#include "broker/cluster/peer_calls.h"

#include <fmt/format.h>

#include <set>
#include <vector>

namespace queen::broker {
namespace {

constexpr std::size_t kPeerCallsMax = 65'536;
constexpr std::int64_t kPeerCallExpiryUs = 50'000;
constexpr std::int64_t kResendIntervalUs = 50'000, kResendUsMax = 10'000'000;

}  // namespace

void PeerCalls::call(NodeId to, CallRequest request, std::int64_t deadline_mono_us, Callback<Bytes> done) {
  std::unique_lock lock(mutex_);
  if (stopped_ || calls_.size() == kPeerCallsMax) {
    lock.unlock();
    return done(
        tl::unexpected(RequestError{"retry", "this node is stopping or has too many calls to other nodes"}));
  }
  request.id = ++last_id_;
  calls_.emplace(request.id, Waiting{deadline_mono_us, std::move(done)});
  if (!std::exchange(expiry_scheduled_, true)) timers_.post_after(kPeerCallExpiryUs, [this] { expire(); });
  lock.unlock();
  if (!send_(to, encode_broker_message(request)))
    finish(request.id,
           tl::unexpected(RequestError{"retry", fmt::format("node {} is unreachable", to.value)}));
}

void PeerCalls::serve(PeerService service, ClusterService::Handler handler) {
  const std::unique_lock lock(handlers_mutex_);
  handlers_[service] = std::move(handler);
}

void PeerCalls::on_request(NodeId from, const CallRequest& request) {
  const std::shared_lock lock(handlers_mutex_);
  const auto found = handlers_.find(request.service);
  if (found == handlers_.end() || !found->second) {
    respond(from, {request.id, false, {}});
    return;
  }
  found->second(from, request.body,
                [this, from, id = request.id](const Bytes& body) { respond(from, {id, true, body}); });
}

void PeerCalls::respond(NodeId to, const CallResponse& response) {
  Bytes message = encode_broker_message(response);
  if (send_(to, message)) return;
  const std::lock_guard lock(mutex_);
  if (stopped_ || unsent_.size() >= kPeerCallsMax) return;
  unsent_.push_back({to, std::move(message), timers_.clock().mono_us() + kResendUsMax});
  if (!std::exchange(resend_scheduled_, true)) timers_.post_after(kResendIntervalUs, [this] { resend(); });
}

void PeerCalls::resend() {
  std::unique_lock lock(mutex_);
  std::list<Unsent> unsent = std::exchange(unsent_, {});
  lock.unlock();
  const std::int64_t now_us = timers_.clock().mono_us();
  std::set<NodeId> blocked;
  std::erase_if(unsent, [&](const Unsent& one) {
    if (now_us >= one.give_up_us || (!blocked.contains(one.to) && send_(one.to, one.message))) return true;
    blocked.insert(one.to);
    return false;
  });
  lock.lock();
  unsent_.splice(unsent_.begin(), unsent);
  resend_scheduled_ = !unsent_.empty() && !stopped_;
  if (resend_scheduled_) timers_.post_after(kResendIntervalUs, [this] { resend(); });
}

void PeerCalls::on_response(const CallResponse& response) {
  if (response.served) return finish(response.id, Bytes(response.body));
  finish(response.id, tl::unexpected(RequestError{"retry", "the other node is starting or stopping"}));
}

void PeerCalls::finish(std::uint64_t id, RequestResult<Bytes> result) {
  std::unique_lock lock(mutex_);
  auto call = calls_.extract(id);
  lock.unlock();
  if (!call.empty()) call.mapped().done(std::move(result));
}

void PeerCalls::expire() {
  fail_before(timers_.clock().mono_us());
  const std::lock_guard lock(mutex_);
  expiry_scheduled_ = !calls_.empty();
  if (expiry_scheduled_) timers_.post_after(kPeerCallExpiryUs, [this] { expire(); });
}

void PeerCalls::fail_before(std::int64_t deadline_us) {
  std::vector<std::uint64_t> late;
  {
    const std::lock_guard lock(mutex_);
    for (const auto& [id, call] : calls_)
      if (call.deadline_us <= deadline_us) late.push_back(id);
  }
  for (const std::uint64_t id : late)
    finish(id, tl::unexpected(RequestError{"timeout", "the other node did not respond in time"}));
}

void PeerCalls::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
  }
  fail_before(INT64_MAX);
}

}  // namespace queen::broker
