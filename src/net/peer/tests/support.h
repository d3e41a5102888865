// Nodes on loopback ports, raw sockets that imitate a node, and generated certificates.
#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <functional>
#include <mutex>
#include <string>
#include <vector>

#include "peer/detail/frame_stream.h"
#include "peer/detail/handshake.h"
#include "peer/tcp_transport.h"

namespace queen::peer::test {

// Polls `condition` for up to 20 s.
bool eventually(const std::function<bool()>& condition);

// The bytes of a frame.
Bytes encoded(detail::Frame frame);

class RecordedLog final : public LogSink {
 public:
  bool enabled(LogLevel, std::string_view) const override { return true; }
  void write(LogLevel level, std::string_view target, std::string_view event,
             std::span<const LogField> fields) override;
  // The number of lines, written as `[WARN ]event key=value ...`, that contain `text`.
  std::size_t count(std::string_view text) const;
  bool wait_for(std::string_view text) const;

 private:
  mutable std::mutex mutex_;
  std::vector<std::string> lines_;
};

class Descriptor {
 public:
  explicit Descriptor(int descriptor) : descriptor_(descriptor) {}
  Descriptor(Descriptor&& other) noexcept : descriptor_(std::exchange(other.descriptor_, -1)) {}
  ~Descriptor();
  int get() const { return descriptor_; }

 private:
  int descriptor_;
};

// A loopback port that no other process is given. A transport can still listen on it.
class ReservedPort {
 public:
  ReservedPort();
  std::uint16_t number() const { return number_; }
  std::string address() const { return "127.0.0.1:" + std::to_string(number_); }
  // Lets the kernel accept connections that nobody reads.
  void listen_silently() const;
  // After listen_silently(), returns the next connection, or nullopt if none arrives within `timeout`.
  std::optional<Descriptor> accept(std::chrono::milliseconds timeout) const;

 private:
  Descriptor socket_;
  std::uint16_t number_ = 0;
};

struct Received {
  NodeId from;
  Channel channel = Channel::control;
  Bytes message;
  Lane lane = 0;
  bool operator==(const Received&) const = default;
};

inline constexpr const char* kToken = "the token";

// A port whose transports record what they receive. Change the public members before start().
class TestNode {
 public:
  explicit TestNode(std::uint64_t node);
  ~TestNode() { stop(); }
  // Listens anew, and starts `transport` on lane 0.
  void start();
  void stop();
  // Returns the started transport of a lane. Destroy it before the node stops.
  std::unique_ptr<Transport> open(Lane lane);
  void learn_address_of(const TestNode& other) { transport->set_address(other.id(), other.port.address()); }
  NodeId id() const { return settings.self; }

  std::vector<Received> received() const;
  bool wait_for_messages(std::size_t count) const;
  std::size_t unreachable_count() const;
  bool wait_for_unreachable(std::size_t count = 1) const;

  ReservedPort port;
  TcpSettings settings;
  RecordedLog log;
  // Runs before a message is recorded. The message is not recorded if it fails.
  std::function<Status(Channel, const Bytes&)> inspect = [](Channel, const Bytes&) { return Status(); };
  std::unique_ptr<Port> listening;
  std::unique_ptr<Transport> transport;

 private:
  mutable std::mutex mutex_;
  std::vector<Received> received_;
  std::size_t unreachable_count_ = 0;
};

// Starts both nodes, and gives each the address of the other.
void start_pair(TestNode& one, TestNode& two);

// A blocking socket without TLS. Reads time out after 10 s.
class RawClient {
 public:
  // `source` is the loopback address to connect from.
  explicit RawClient(const char* source = "127.0.0.1");
  void connect(const TestNode& node);
  // Runs the handshake for the control channel.
  void authenticate(NodeId from, const TestNode& node, Lane lane = 0);
  void write(BytesView bytes) const;
  void send(detail::Frame frame);
  // Returns nullopt when the connection is closed.
  std::optional<detail::Frame> read_frame();
  // Returns the reason of the next frame, or nullopt if that is not a refusal.
  std::optional<detail::Reason> read_refusal();
  // Discards input. Returns false if the connection is still open at the read timeout.
  bool wait_until_closed() const;

 private:
  Descriptor socket_;
  detail::FrameStream stream_{detail::Side::connector, std::nullopt};
};

// A certificate authority whose files are in a temporary directory.
class TestAuthority {
 public:
  TestAuthority();
  ~TestAuthority();
  // Issues a certificate and key. A negative validity gives an expired certificate.
  TlsFiles issue(std::chrono::seconds validity = std::chrono::hours(1));

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace queen::peer::test
