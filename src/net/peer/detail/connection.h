// A socket that carries frames. It reads and writes on the thread of the socket's io_context, and all its
// methods but try_flush() must be called there.
#pragma once

#include <chrono>
#include <functional>
#include <limits>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <tuple>
#include <vector>

#include "base/clock.h"
#include "base/log.h"
#include "base/mutex.h"
#include "peer/detail/frame.h"
#include "peer/detail/frame_stream.h"
#include "peer/detail/io_thread.h"
#include "peer/node_id.h"

namespace queen::peer::detail {

// Why a connection ended or could not be made.
struct Failure {
  enum class Kind : std::uint8_t {
    refused,          // by this node
    refused_by_peer,  // the peer sent a refusal
    lost,             // a network error or a timeout
  };
  static Failure lost(std::string text) { return {Kind::lost, {Reason::protocol, std::move(text)}}; }

  // The other node is up, but the lane is not open there.
  bool is_closed_lane() const { return cause.reason == Reason::lane_closed; }

  Kind kind = Kind::lost;
  Refusal cause;  // of a lost connection, only the text is meaningful
};

// Logs why connections ended, at most once per 10 s for each peer and reason. A closed lane is not
// logged. Thread-safe.
class FailureLog {
 public:
  static constexpr std::int64_t kPeriodUs = 10'000'000;
  // Also the most lines that are written in one period.
  static constexpr std::size_t kEntriesMax = 256;

  FailureLog(Logger log, Clock& clock) : log_(std::move(log)), clock_(clock) {}
  // `node` is 0 if it is unknown. `address` must not contain an ephemeral port.
  void write(NodeId node, const std::string& address, const Failure& failure);

 private:
  using Key = std::tuple<NodeId, std::string, Failure::Kind, Reason>;
  bool is_due(Key key);

  Logger log_;
  Clock& clock_;
  Mutex mutex_;
  std::map<Key, std::int64_t> logged_at_us_ GUARDED_BY(mutex_);
};

// The time allowed to resolve a name, connect and authenticate.
inline constexpr std::chrono::seconds kHandshakeTimeout{2};

struct ReadLimits {
  std::size_t buffer_bytes = 64 << 10;
  std::uint64_t total_bytes = std::numeric_limits<std::uint64_t>::max();
};
// The total leaves room for a certificate chain.
inline constexpr ReadLimits kHandshakeReadLimits{4 << 10, 64 << 10};

// An authenticated connection on its way from the port's thread to the thread of its channel.
struct Established {
  Socket socket;
  FrameStream stream;
};

// Sets TCP_NODELAY, and the timeouts after which the kernel gives up on a silent peer.
void set_socket_options(Socket& socket);

// Shared, because its pending reads and writes keep it alive.
class Connection : public std::enable_shared_from_this<Connection> {
 public:
  // No handler is called after on_failure, close() or release().
  struct Handlers {
    // Never called for a refusal frame. A refusal that it returns is sent to the peer.
    std::function<OrRefusal<void>(Frame)> on_frame;
    // If this node refused, the socket stays open for up to a second, so that the peer can read the reason.
    std::function<void(const Failure&)> on_failure;
    // Optional. Called when everything has been written; returns the messages to write next.
    std::function<std::vector<Bytes>()> next_messages;
  };

  Connection(Socket socket, FrameStream stream, ReadLimits limits);
  void start(Handlers handlers);
  // Fails the connection after `timeout`.
  void expire_after(std::chrono::milliseconds timeout);

  // Queues a frame. It is written when on_frame returns, or by flush().
  void send(Frame frame) { stream_.send(std::move(frame)); }
  // Starts to write, unless a write is in progress.
  void flush();
  // Like flush(), but from any thread, on which it calls next_messages and no other handler. Never blocks.
  // Returns false, having done nothing, if the connection is in use or not open.
  bool try_flush();

  // Moves the socket to `context`, together with unwritten frames. Call it only from on_frame.
  Result<Established> release(asio::io_context& context);
  void close();
  bool is_closed() const { return state_ == State::closed; }

 private:
  enum class State : std::uint8_t { open, refusing, closed };

  void read();
  void on_read(const IoError& error, std::size_t bytes);
  void deliver_frames();
  void fill_write_buffer();
  void write();
  void refuse(Refusal refusal);
  void fail(const Failure& failure);

  // Keeps try_flush() out while the connection's own thread uses any member. Recursive, because handlers call
  // the public methods.
  std::recursive_mutex mutex_;
  Socket socket_;
  asio::steady_timer timer_;
  FrameStream stream_;
  Handlers handlers_;
  State state_ = State::open;
  std::vector<char> read_buffer_;
  std::uint64_t read_bytes_left_;
  Bytes write_buffer_;  // not empty while a write is in progress
  std::size_t written_bytes_ = 0;
};

}  // namespace queen::peer::detail
