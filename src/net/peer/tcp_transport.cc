// Wires the parts of the transport together and orders their start and stop.
#include "peer/tcp_transport.h"

#include <mutex>
#include <vector>

#include "peer/detail/channel_worker.h"

namespace queen::peer {

namespace {

using detail::ChannelWorker;
using detail::PeerTable;

constexpr std::chrono::milliseconds kStopFlushTimeout{100};

detail::Identity identity_of(const TcpSettings& settings) {
  return {settings.self, settings.group, settings.token, {}, settings.shared_settings};
}

// A commit waits for these messages, and writing one takes less time than waking the channel's thread. Raft
// has batched them already, whereas commands are batched by waiting for that thread.
bool is_written_by_sender(Channel channel, std::size_t bytes) {
  constexpr std::size_t kBytesMax = 16 << 10;
  return (channel == Channel::control || channel == Channel::log) && bytes <= kBytesMax;
}

class TcpTransport final : public Transport {
 public:
  TcpTransport(const TcpSettings& settings, const std::optional<detail::TlsContext>& tls, const Logger& log)
      : peers_(settings.self, settings.queue_bytes_max, clock_),
        failures_(log, clock_),
        dialer_(handshake_thread_.context(), identity_of(settings), tls),
        listener_(handshake_thread_.context(), identity_of(settings), tls, log, clock_) {
    const detail::WorkerContext shared{peers_, dialer_, failures_, handlers_, settings.message_bytes_max};
    for (std::size_t channel = 0; channel < kChannels; ++channel)
      workers_.push_back(std::make_unique<ChannelWorker>(static_cast<Channel>(channel), shared));
  }
  // NOLINTNEXTLINE(bugprone-exception-escape): Asio throws here only on resource exhaustion
  ~TcpTransport() override { TcpTransport::stop(); }

  Status bind(const std::string& address) { return listener_.bind(address); }

  void start(Handlers handlers) override {
    handlers_ = std::move(handlers);
    listener_.start([this](const detail::Caller& caller, detail::Connection& connection) {
      on_authenticated(caller, connection);
    });
    for (const auto& worker : workers_) worker->start();
    handshake_thread_.start("queen-peer");
  }

  void set_address(NodeId node, std::string address) override {
    update_address(node, std::move(address), PeerTable::Source::configured);
  }

  bool send(NodeId to, Channel channel, Bytes message) override {
    const bool by_sender = is_written_by_sender(channel, message.size());
    const PeerTable::Pushed pushed = peers_.push(to, channel, std::move(message));
    if (pushed == PeerTable::Pushed::wake && !(by_sender && worker_of(channel).try_write(to)))
      worker_of(channel).post_wake(to);
    return pushed != PeerTable::Pushed::dropped;
  }

  // The handshake thread stops first, so that no connection is passed to a worker that has stopped.
  void stop() override {
    std::call_once(stopped_, [this] {
      peers_.close(kStopFlushTimeout);
      handshake_thread_.stop([this] {
        listener_.close();
        dialer_.close();
      });
      for (const auto& worker : workers_) worker->stop();
    });
  }

 private:
  ChannelWorker& worker_of(Channel channel) { return *workers_[static_cast<std::size_t>(channel)]; }

  void update_address(NodeId node, std::string address, PeerTable::Source source) {
    const auto outdated = peers_.set_address(node, std::move(address), source);
    if (!outdated) return;
    for (const auto& worker : workers_) worker->post_reconnect(*outdated);
  }

  // The caller is evidently up, so the response to its first message must not wait for a reconnect delay.
  void on_authenticated(const detail::Caller& caller, detail::Connection& connection) {
    if (!caller.request.announced_address.empty())
      update_address(caller.node, caller.request.announced_address, PeerTable::Source::announced);
    peers_.reset_backoff(caller.node);
    worker_of(caller.request.channel).adopt(caller, connection);
  }

  SystemClock clock_;
  Handlers handlers_;
  PeerTable peers_;
  detail::FailureLog failures_;
  detail::IoThread handshake_thread_;
  detail::Dialer dialer_;
  detail::Listener listener_;
  std::vector<std::unique_ptr<ChannelWorker>> workers_;
  std::once_flag stopped_;
};

}  // namespace

Result<std::unique_ptr<Transport>> listen_tcp(TcpSettings settings, const Logger& log) {
  std::optional<detail::TlsContext> tls;
  if (settings.tls) {
    auto loaded = detail::TlsContext::load(*settings.tls);
    if (!loaded) return std::move(loaded).error();
    tls = std::move(*loaded);
  }
  try {
    auto transport = std::make_unique<TcpTransport>(settings, tls, log);
    if (auto bound = transport->bind(settings.listen); !bound) return std::move(bound).error();
    return std::unique_ptr<Transport>(std::move(transport));
  } catch (const boost::system::system_error& error) {
    return Error{Errc::unavailable,
                 "QUEEN_RAFT_LISTEN: cannot listen on " + settings.listen + ": " + error.code().message(),
                 error.code().value()};
  }
}

}  // namespace queen::peer
