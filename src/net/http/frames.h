// Lets a Server speak a protocol of frames instead of HTTP, with the same threads, TLS, timeouts and memory
// budget. A frame starts with its size, as 32 bits in big-endian order. Clients may pipeline requests.
#pragma once

#include <functional>
#include <memory>

#include "base/async/executor.h"
#include "base/bytes.h"

namespace queen::http {

// The client's end of a session. Use it only on the session's executor.
class FrameTransport {
 public:
  virtual ~FrameTransport() = default;
  // Responds to the oldest request. `frame` starts with its size, or is empty if the request has no response.
  // Calls `written` afterwards, or destroys it after a failure.
  virtual void send(Bytes frame, UniqueFunction<void()> written) = 0;
  // Closes the connection at once. No call follows.
  virtual void close() = 0;
  // Counts the connection among those of `tenant`. Returns false if the port is full and the tenant has its
  // share. That is logged, and the session must then close.
  virtual bool log_in(std::string_view /*tenant*/) { return true; }
};

// One request, without its size.
struct RequestFrame {
  Bytes bytes;
  // Charges further bytes to the request, before they are allocated, or returns false and charges nothing.
  // Destroy it when the response has been written. One thread at a time.
  UniqueFunction<bool(std::uint64_t)> reserve = [](std::uint64_t) { return true; };
  // The most that `reserve` grants in all; the frame itself is charged already. A request that needs more can
  // never succeed. Any other refusal means that the node or the tenant is busy, and the client should retry.
  std::uint64_t bytes_max = UINT64_MAX;
};

// The protocol state of one connection. Use it only on its executor.
class FrameSession {
 public:
  virtual ~FrameSession() = default;
  virtual void receive(RequestFrame frame) = 0;
  // While this is true, no further request is read. It is asked again after each response.
  virtual bool holds_back() const = 0;
  // Returns whether the next request may have this size. If not, the connection is closed.
  virtual bool accepts(std::uint32_t bytes) = 0;
  // Returns the tenant to which its requests are charged, together with those over HTTP. Empty = the default.
  virtual std::string_view account() const = 0;
  // Ends long waits, and closes the transport after the requests that it has received.
  virtual void drain() = 0;
  // Reports that the connection is gone. The transport is not used afterwards.
  virtual void disconnect() = 0;
};

struct FrameProtocol {
  std::string name;  // of the server's threads
  Executor& timers;  // waits for the timers of the sessions; outlives the server
  // Runs on `executor`, which lives as long as the server. The addresses are the client's and the server's.
  // Returns null to close the connection.
  std::function<std::shared_ptr<FrameSession>(FrameTransport&, Executor& executor, std::string address,
                                              std::string local_address)>
      connect;
};

}  // namespace queen::http
