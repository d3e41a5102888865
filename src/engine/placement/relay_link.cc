#include "placement/relay_link.h"

#include "base/invariant.h"
#include "base/small_vector.h"
#include "wire/binary.h"

namespace queen::placement {
namespace {

using peer::Channel;

// Small payloads take the two channels on which the transport writes from the sender's own thread.
constexpr Channel kSmallRequests = Channel::control, kSmallResponses = Channel::log;
constexpr Channel kLargeRequests = Channel::commands, kLargeResponses = Channel::snapshot;
constexpr std::size_t kSmallPayloadBytesMax = 64 << 10;

constexpr std::size_t kLinkCallsMax = 65'536, kLinkCallBytesMax = 256 << 20;
constexpr std::int64_t kLinkTickUs = 250'000, kLinkProbeUs = 1'000'000, kLinkSilenceUs = 5'000'000;

Channel request_channel(std::size_t bytes) {
  return bytes <= kSmallPayloadBytesMax ? kSmallRequests : kLargeRequests;
}

}  // namespace

// Collects callbacks while the link is locked, and runs them when it is destroyed. Declare it before the
// lock, so that the callbacks run after the mutex is released.
class RelayLink::Step {
 public:
  Step() = default;
  Step(const Step&) = delete;
  ~Step() {
    for (auto& work : after_) work();
  }
  void then(UniqueFunction<void()> work) {
    if (work) after_.push_back(std::move(work));
  }

 private:
  SmallVector<UniqueFunction<void()>, 2> after_;
};

void RelayLink::send(Step& step, Channel channel, RelayTrailer trailer, Payload payload) {
  // The other node would reject a larger payload as malformed.
  INVARIANT(!payload || payload->size() <= kPayloadBytesMax, "the relay sends a payload of {} bytes",
            payload->size());

  Lane& to = lane(channel);
  trailer.total = payload ? static_cast<std::uint32_t>(payload->size()) : 0;
  if (to.queue.empty()) to.progress_us = now_us();
  to.queue.push_back({trailer, std::move(payload)});
  if (!to.retrying) flush(step, channel);
}

void RelayLink::send_list(Step& step, Channel channel, Kind kind, std::span<const std::uint64_t> ids) {
  if (ids.empty()) return;
  const auto list = std::make_shared<Bytes>();
  for (const std::uint64_t id : ids) append_le(*list, id);
  send(step, channel, {kind}, list);
}

bool RelayLink::send_piece(Channel channel, RelayTrailer trailer, BytesView piece) {
  trailer.cluster_id = parts_.view()->map.cluster_id;
  if (!delivered_.empty() && channel == kSmallRequests) trailer.delivered = delivered_.back();
  Bytes message;
  message.reserve(piece.size() + RelayTrailer::kBytes);
  wire::append_binary(message.append(piece), trailer);
  if (!parts_.transport.send(other_, channel, std::move(message))) return false;
  if (trailer.delivered != 0) delivered_.pop_back();
  return true;
}

// Sends the queued messages of a channel, and schedules itself again if any remain. The transport consumes a
// message even if it drops it, so it gets a copy, and sending in pieces keeps that copy small.
void RelayLink::flush(Step& step, Channel channel) {
  constexpr std::int64_t kRetryUs = 10'000;
  const Bounds& bounds = parts_.bounds;
  Lane& to = lane(channel);
  std::size_t bytes = 0;

  while (!to.queue.empty() && bytes < bounds.turn_bytes) {
    auto& [trailer, payload] = to.queue.front();
    const BytesView piece =
        payload ? BytesView(*payload).substr(trailer.offset, bounds.piece_bytes) : BytesView();
    if (is_obsolete(trailer)) {
      // The message is dropped. The other node discards any pieces of it that it has received.
    } else if (up_ && send_piece(channel, trailer, piece)) {
      bytes += piece.size();
      trailer.offset += static_cast<std::uint32_t>(piece.size());
      to.progress_us = now_us();
      if (trailer.offset < trailer.total) continue;
      on_sent(trailer);
    } else {
      // A request of which no piece has left is refused at once, so that the relay can try another node. Any
      // other message waits until the channel has made no progress for kLinkSilenceUs.
      const bool stuck = now_us() - to.progress_us >= kLinkSilenceUs;
      if (trailer.kind == Kind::request) {
        if (!stuck && trailer.offset > 0) break;
        fail(step, trailer.call, Kind::refused);
      } else {
        if (!stuck) break;
        forget(step, trailer.call, Kind::lost);
      }
    }
    to.queue.pop_front();
  }

  to.retrying = !to.queue.empty();
  if (!to.retrying) return;
  parts_.timers.post_after(bytes < bounds.turn_bytes ? kRetryUs : 0,
                           [this, self = shared_from_this(), channel] {
                             Step next;
                             const MutexLock lock(mutex_);
                             flush(next, channel);
                           });
}

// Returns true if the call of a queued request or held response has ended. The owner of the message has then
// been told that it was not delivered, so it must not be sent.
bool RelayLink::is_obsolete(const RelayTrailer& message) const {
  if (message.kind == Kind::request) return !calls_.contains(message.call);
  if (message.kind != Kind::held_response) return false;

  // The other node chooses the ids of the calls that this node serves, and a faulty one may use an id again.
  // A call that has no response yet is not the one for which this response was queued.
  const auto found = served_.find(message.call);
  return found == served_.end() || !found->second.responded_on;
}

void RelayLink::on_sent(const RelayTrailer& message) {
  if (message.kind == Kind::request) {
    Outgoing& outgoing = calls_.at(message.call);
    INVARIANT(!outgoing.sent, "the request of call {} was sent to node {} twice", message.call, other_.value);
    outgoing.sent = true;
  }
  if (message.kind == Kind::held_response) served_.at(message.call).sent = true;
}

// Collects the pieces of a payload. Returns true once it is complete, and then leaves all of it in `piece`.
bool RelayLink::assemble(Lane& from, const RelayTrailer& trailer, Bytes& piece) {
  if (trailer.offset == 0 && piece.size() == trailer.total) return true;
  if (trailer.offset == 0) {
    from.arriving_call = trailer.call;
    from.arriving.clear();
  }
  if (from.arriving_call != trailer.call || from.arriving.size() != trailer.offset) return false;
  if (from.arriving.append(piece).size() < trailer.total) return false;
  piece = std::exchange(from.arriving, {});
  return true;
}

std::optional<Relay::Incoming> RelayLink::receive(Channel channel, const RelayTrailer& trailer, Bytes piece) {
  Step step;
  const MutexLock lock(mutex_);
  if (closed_) return std::nullopt;

  up_ = true;
  heard_us_ = now_us();
  keep_ticking();
  if (trailer.delivered != 0) forget(step, trailer.delivered, Kind::delivered);

  if (!assemble(lane(channel), trailer, piece)) return std::nullopt;
  switch (trailer.kind) {
    case Kind::request:
      return accept(step, trailer, std::move(piece));
    case Kind::response:
    case Kind::held_response:
      on_response(step, trailer, std::move(piece));
      break;
    case Kind::refused:
    case Kind::lost:
      fail(step, trailer.call, trailer.kind);
      break;
    case Kind::alive:
      break;
    default:
      for (ByteReader in(piece); in.left() >= sizeof(std::uint64_t);)
        on_listed(step, trailer.kind, in.le<std::uint64_t>());
      if (trailer.kind == Kind::keep) send(step, kSmallResponses, {Kind::alive});
  }
  return std::nullopt;
}

void RelayLink::call(std::uint64_t id, const Relay::Call& call, Payload request, Completer<Outcome> done) {
  constexpr std::int64_t kGreetingUs = 50'000;
  Step step;
  const MutexLock lock(mutex_);
  const std::int64_t now = now_us();
  const Channel channel = request_channel(request->size());
  const bool full = calls_.size() >= kLinkCallsMax ||
                    call_bytes_ >= (channel == kLargeRequests ? 1 : 2) * kLinkCallBytesMax;
  INVARIANT(!calls_.contains(id), "call {} to node {} is made twice", id, other_.value);
  calls_.emplace(id, Outgoing{.done = std::move(done),
                              .started_us = now,
                              .deadline_us = call.deadline_mono_us,
                              .bytes = request->size()});
  call_bytes_ += request->size();

  // This call is refused, but the reply to an empty `keep` brings the link up for the next attempt.
  if (!up_ && !closed_ && now >= next_greeting_us_) {
    next_greeting_us_ = now + kGreetingUs;
    send_piece(kSmallRequests, {Kind::keep}, {});
  }
  if (closed_ || !up_ || full) return fail(step, id, Kind::refused);

  keep_ticking();
  send(step, channel,
       {.kind = Kind::request,
        .call = id,
        .service = static_cast<std::uint8_t>(call.service),
        .group = static_cast<std::uint8_t>(call.group)},
       std::move(request));
}

void RelayLink::cancel(std::uint64_t id) {
  Step step;
  const MutexLock lock(mutex_);
  const auto found = calls_.find(id);
  if (found == calls_.end() || !found->second.done) return;
  found->second.cancelled = true;
  send_list(step, request_channel(found->second.bytes), Kind::cancel, {&id, 1});
}

void RelayLink::on_response(Step& step, const RelayTrailer& trailer, Bytes body) {
  const std::uint64_t id = trailer.call;
  const auto found = calls_.find(id);
  if (found == calls_.end()) return send_list(step, kSmallRequests, Kind::undelivered, {&id, 1});
  if (!found->second.done) return;

  Completer<Outcome> done = std::move(found->second.done);
  call_bytes_ -= std::exchange(found->second.bytes, body.size());
  Relay::Response response{other_, std::move(body)};

  if (trailer.kind == Kind::held_response) {
    // The unique_ptr is a scope guard: destroying the callback without calling it confirms the delivery.
    auto confirm = [self = shared_from_this(), id](RelayLink* link) { link->settle(id, Kind::delivered); };
    response.undelivered = [link = std::unique_ptr<RelayLink, decltype(confirm)>(this, std::move(confirm)),
                            id]() mutable {
      if (link) link.release()->settle(id, Kind::undelivered);
    };
  } else {
    calls_.erase(found);
  }

  step.then(
      [done = std::move(done), response = std::move(response)]() mutable { done(std::move(response)); });
}

// Ends a call of this node with an error. Its outcome is unknown only if the whole request was sent and the
// server has not refused it.
void RelayLink::fail(Step& step, std::uint64_t id, Kind why) {
  const auto found = calls_.find(id);
  if (found == calls_.end() || !found->second.done) return;
  const ErrorCode code =
      why == Kind::lost && found->second.sent ? ErrorCode::outcome_unknown : ErrorCode::no_leader;
  step.then([done = std::move(found->second.done), code]() mutable { done(RequestError{code, {}}); });
  call_bytes_ -= found->second.bytes;
  calls_.erase(found);
}

// Tells the server whether a held response has reached its client. A small response costs the server little
// memory, so the confirmation of its delivery waits to travel with another message.
void RelayLink::settle(std::uint64_t id, Kind how) {
  constexpr std::size_t kUnconfirmedMax = 64;
  Step step;
  const MutexLock lock(mutex_);
  const auto settled = calls_.extract(id);
  INVARIANT(!settled.empty() && !settled.mapped().done, "call {} is settled without a held response", id);
  if (closed_) return;

  if (how == Kind::undelivered) return send_list(step, kSmallRequests, how, {&id, 1});
  delivered_.push_back(id);
  if (settled.mapped().bytes > kSmallPayloadBytesMax || delivered_.size() >= kUnconfirmedMax)
    send_list(step, kSmallRequests, how, std::exchange(delivered_, {}));
}

std::optional<Relay::Incoming> RelayLink::accept(Step& step, const RelayTrailer& trailer, Bytes request) {
  const std::uint64_t id = trailer.call;
  if (served_.size() >= kLinkCallsMax) {
    send(step, kSmallResponses, {Kind::refused, id});
    return std::nullopt;
  }
  const auto [entry, added] = served_.emplace(id, Served{heard_us_});
  if (!added) return std::nullopt;

  // The unique_ptr is a scope guard: if the handler drops the callback, the caller is told that the call is
  // lost.
  auto drop = [self = shared_from_this(), id](RelayLink* link) { link->respond(id, Kind::lost, {}, {}); };
  return Relay::Incoming{trailer.group, std::move(request), entry->second.cancel.get_token(),
                         [link = std::unique_ptr<RelayLink, decltype(drop)>(this, std::move(drop)), id](
                             std::optional<Bytes> response, UniqueFunction<void()> undelivered) mutable {
                           const Kind kind = response ? Kind::response : Kind::refused;
                           link.release()->respond(id, kind, std::move(response).value_or(Bytes()),
                                                   std::move(undelivered));
                         }};
}

void RelayLink::respond(std::uint64_t id, Kind kind, Bytes response, UniqueFunction<void()> undelivered) {
  Step step;
  const MutexLock lock(mutex_);
  const auto found = served_.find(id);
  if (found == served_.end() || found->second.responded_on) return step.then(std::move(undelivered));

  const Channel channel = response.size() <= kSmallPayloadBytesMax ? kSmallResponses : kLargeResponses;
  // A large response is always held, so that the server remembers its channel. A later `lost` must take the
  // same channel, or it could overtake the response.
  if (kind == Kind::response && (undelivered || channel == kLargeResponses)) {
    kind = Kind::held_response;
    found->second.responded_on = channel;
    found->second.undelivered = std::move(undelivered);
    if (response.size() > kPayloadBytesMax) return forget(step, id, Kind::lost);
  } else {
    served_.erase(found);
  }
  send(step, channel, {kind, id}, std::make_shared<const Bytes>(std::move(response)));
}

// Handles one call in the list of a `keep`, `ask`, `cancel`, `delivered` or `undelivered`.
void RelayLink::on_listed(Step& step, Kind kind, std::uint64_t id) {
  if (kind == Kind::delivered || kind == Kind::undelivered) return forget(step, id, kind);
  const auto found = served_.find(id);
  Served* call = found != served_.end() ? &found->second : nullptr;
  if (kind == Kind::ask && (call == nullptr || call->sent))
    return send(step, call != nullptr ? *call->responded_on : kSmallResponses, {Kind::lost, id});
  if (call == nullptr) return;
  call->wanted_us = heard_us_;
  if (kind == Kind::cancel) step.then([source = call->cancel]() mutable { source.request_stop(); });
}

// Drops a call that this node serves. If its response was sent and the caller then fell silent, the client
// may have the messages. Releasing their leases could give them to two consumers at once, so they are left to
// expire.
void RelayLink::forget(Step& step, std::uint64_t id, Kind how) {
  auto entry = served_.extract(id);
  if (!entry) return;
  step.then([entry = std::move(entry), how] {
    Served& call = entry.mapped();
    if (!call.responded_on) call.cancel.request_stop();
    if (call.undelivered && (how == Kind::undelivered || !call.sent)) call.undelivered();
  });
}

void RelayLink::on_unreachable() {
  Step step;
  const MutexLock lock(mutex_);
  if (closed_ || !std::exchange(up_, false)) return;
  down_us_ = now_us();
  for (const auto& [id, call] : served_)
    if (!call.responded_on) step.then([source = call.cancel]() mutable { source.request_stop(); });
  send_piece(kSmallRequests, {Kind::keep}, {});  // perhaps only one connection has failed
}

void RelayLink::keep_ticking() {
  if (!std::exchange(ticking_, true))
    parts_.timers.post_after(kLinkTickUs, [self = shared_from_this()] { self->tick(); });
}

void RelayLink::tick() {
  Step step;
  const MutexLock lock(mutex_);
  if (closed_) return;
  // Bytes that were never released would add up until the link refused every call.
  INVARIANT(!calls_.empty() || call_bytes_ == 0,
            "the link to node {} has no calls but counts {} bytes of requests", other_.value, call_bytes_);

  const std::int64_t now = now_us();
  // After a connection has failed, all calls end, but only one tick later: the last responses of a node that
  // has stopped may still arrive on another connection.
  expire(step, !up_ && now - down_us_ >= kLinkTickUs);
  if (now >= next_probe_us_) {
    next_probe_us_ = now + kLinkProbeUs;
    probe(step);
  }

  ticking_ = false;
  if (!calls_.empty() || !served_.empty() || !delivered_.empty() || now - heard_us_ < kLinkSilenceUs)
    return keep_ticking();
  for (Lane& one : lanes_) Bytes().swap(one.arriving);
}

// Ends the calls, in both directions, that have reached their deadline or whose other side is silent. With
// `all`, ends every call.
void RelayLink::expire(Step& step, bool all) {
  const std::int64_t now = now_us();
  std::vector<std::uint64_t> ended;
  for (const auto& [id, call] : calls_) {
    if (!call.done) continue;
    const bool silent = now - std::max(heard_us_, call.started_us) >= kLinkSilenceUs;
    if (silent && std::exchange(up_, false)) down_us_ = now;
    if (all || silent || now >= call.deadline_us) ended.push_back(id);
  }
  for (const std::uint64_t id : ended) fail(step, id, Kind::lost);
  if (up_) send_list(step, kSmallRequests, Kind::cancel, ended);

  ended.clear();
  for (const auto& [id, call] : served_)
    if (all || now - call.wanted_us >= kLinkSilenceUs) ended.push_back(id);
  for (const std::uint64_t id : ended) forget(step, id, Kind::lost);
}

// Tells the server which calls are still wanted, and asks about those that have no response. An `ask` takes
// the channel of its request, because on another it could overtake the request and find nothing running.
void RelayLink::probe(Step& step) {
  std::map<std::pair<Channel, Kind>, std::vector<std::uint64_t>> lists;
  lists[{kSmallRequests, Kind::delivered}].swap(delivered_);
  const std::int64_t recent_us = now_us() - kLinkTickUs;
  for (const auto& [id, call] : calls_) {
    if (call.started_us > recent_us) continue;
    lists[{kSmallRequests, Kind::keep}].push_back(id);
    if (call.done && call.sent) lists[{request_channel(call.bytes), Kind::ask}].push_back(id);
    if (call.done && call.cancelled) lists[{kSmallRequests, Kind::cancel}].push_back(id);
  }
  if (!up_) return;
  for (const auto& [to, ids] : lists) send_list(step, to.first, to.second, ids);
}

bool RelayLink::is_serving() const {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(served_, [](const auto& one) { return !one.second.sent; }) ||
         (up_ && !lanes_[static_cast<std::size_t>(kSmallResponses)].queue.empty());
}

void RelayLink::close() {
  Step step;
  const MutexLock lock(mutex_);
  if (std::exchange(closed_, true)) return;
  up_ = false;
  expire(step, true);
  for (Lane& one : lanes_) one.queue.clear();
}

}  // namespace queen::placement
