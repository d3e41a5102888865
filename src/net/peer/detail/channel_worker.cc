#include "peer/detail/channel_worker.h"

#include <array>

namespace queen::peer::detail {

namespace {

constexpr std::array<const char*, kChannels> kThreadNames = {"queen-peer-ctl", "queen-peer-log",
                                                             "queen-peer-cmd", "queen-peer-snap"};
// An outgoing connection receives nothing but a refusal.
constexpr ReadLimits kOutgoingReadLimits{.buffer_bytes = 4 << 10};

std::shared_ptr<Connection> resume(Established established, ReadLimits limits) {
  return std::make_shared<Connection>(std::move(established.socket), std::move(established.stream), limits);
}

}  // namespace

void ChannelWorker::start() {
  thread_.start(kThreadNames[static_cast<std::size_t>(channel_)]);
}

void ChannelWorker::stop() {
  thread_.stop([this] {
    while (!outgoing_.empty()) close_outgoing(outgoing_.begin()->first);
    for (const auto& entry : incoming_) entry.second->close();
    incoming_.clear();
  });
}

void ChannelWorker::post_wake(NodeId to) {
  asio::post(thread_.context(), [this, to] { wake(to); });
}

bool ChannelWorker::try_write(NodeId to) {
  const MutexLock lock(mutex_);
  const auto found = writable_.find(to);
  return found != writable_.end() && found->second->try_flush();
}

void ChannelWorker::remove_writable(NodeId to) {
  const MutexLock lock(mutex_);
  writable_.erase(to);
}

void ChannelWorker::post_reconnect(NodeId to) {
  remove_writable(to);  // the next message must go to the new address
  asio::post(thread_.context(), [this, to] {
    if (close_outgoing(to)) shared_.handlers.on_unreachable(to, channel_);
    wake(to);
  });
}

void ChannelWorker::wake(NodeId to) {
  if (const auto entry = outgoing_.find(to); entry != outgoing_.end()) {
    if (entry->second.connection) entry->second.connection->flush();
    return;
  }
  const auto address = shared_.peers.address_to_dial(to, channel_);
  if (!address) return;
  const std::uint64_t attempt = ++attempts_;
  outgoing_[to] = {attempt, *address, nullptr};
  shared_.dialer.dial(
      {.address = *address,
       .request = {.to = to,
                   .lane = shared_.lane,
                   .channel = channel_,
                   .announced_address = shared_.addresses.own_address()},
       .context = &thread_.context(),
       .done = [this, to, attempt](DialResult result) { on_dialed(to, attempt, std::move(result)); }});
}

void ChannelWorker::on_dialed(NodeId to, std::uint64_t attempt, DialResult result) {
  const auto entry = outgoing_.find(to);
  if (entry == outgoing_.end() || entry->second.attempt != attempt) return;  // the address has changed
  if (!result) return on_outgoing_failure(to, result.error());
  shared_.peers.connected(to, channel_);
  const auto connection = entry->second.connection = resume(std::move(*result), kOutgoingReadLimits);
  connection->start(
      {.on_frame = [](const Frame& frame) -> OrRefusal<void> { return refuse_unexpected(frame); },
       .on_failure = [this, to](const Failure& failure) { on_outgoing_failure(to, failure); },
       .next_messages = [this, to] { return shared_.peers.take(to, channel_, kWriteBytes); }});
  if (!outgoing_.contains(to)) return;  // it has failed already
  const MutexLock lock(mutex_);
  writable_[to] = connection;
}

void ChannelWorker::on_outgoing_failure(NodeId to, const Failure& failure) {
  shared_.peers.failed(to, channel_, failure.is_closed_lane() ? kClosedLaneBackoffUsMax : kBackoffUsMax);
  shared_.failures.write(to, outgoing_.at(to).address, failure);
  close_outgoing(to);
  shared_.handlers.on_unreachable(to, channel_);
}

bool ChannelWorker::close_outgoing(NodeId to) {
  remove_writable(to);
  const auto entry = outgoing_.extract(to);
  if (entry.empty() || !entry.mapped().connection) return false;
  entry.mapped().connection->close();
  return true;
}

void ChannelWorker::adopt(const Caller& caller, Connection& connection) {
  auto established = connection.release(thread_.context());
  if (!established) return;  // the caller sees the connection close, and reports it
  asio::post(thread_.context(), [this, caller, moved = std::move(*established)]() mutable {
    receive_from(caller, std::move(moved));
  });
}

// The older connection is closed before the newer one is read, so that messages stay in order.
void ChannelWorker::receive_from(const Caller& caller, Established established) {
  if (const auto older = incoming_.find(caller.node); older != incoming_.end()) older->second->close();
  std::erase_if(incoming_, [](const auto& entry) { return entry.second->is_closed(); });

  established.stream.set_message_bytes_max(shared_.message_bytes_max);
  const auto connection = resume(std::move(established), {});
  const auto on_failure = [this, caller](const Failure& failure) {
    // The sender reports a lost connection.
    if (failure.kind != Failure::Kind::lost) shared_.failures.write(caller.node, caller.ip, failure);
  };
  if (incoming_.size() >= kCallersMax) {
    const Refusal refusal{Reason::too_many_peers, fmt::format("{} nodes are already connected", kCallersMax)};
    connection->send(encode_refusal(refusal));
    connection->flush();
    connection->close();
    return on_failure({Failure::Kind::refused, refusal});
  }
  incoming_[caller.node] = connection;
  connection->start(
      {.on_frame = [this, from = caller.node](Frame frame) { return deliver(from, std::move(frame)); },
       .on_failure = on_failure,
       .next_messages = nullptr});
}

OrRefusal<void> ChannelWorker::deliver(NodeId from, Frame frame) const {
  if (frame.type != FrameType::message) return refuse_unexpected(frame);
  const Status handled = shared_.handlers.on_message(from, channel_, std::move(frame.payload));
  if (!handled) return refuse(Reason::message, handled.error().what);
  return {};
}

}  // namespace queen::peer::detail
