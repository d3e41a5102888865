// Many requests at a time on one thread, over kept connections, with libcurl's multi interface.
#pragma once

#include <expected>
#include <memory>

#include "base/unique_function.h"
#include "http_client/client.h"

namespace queen::http_client {

// The owner waits for descriptor() on its event loop, and then calls advance(). Nothing here blocks. Not
// thread-safe; the thread must block or ignore SIGPIPE.
class AsyncClient {
 public:
  using Done = UniqueFunction<void(std::expected<Response, Failure>)>;

  // Returns null if the process has no descriptors left.
  static std::unique_ptr<AsyncClient> open(Settings settings, std::size_t connections_max);
  // Destroys the callbacks of the requests that have not ended, without calling them.
  virtual ~AsyncClient() = default;

  // Starts one attempt, as Client::send() makes it. The body is borrowed until `done` is called, which any of
  // these three functions may do. `done` must not call them. Request::stop and is_cancelled have no effect.
  virtual void send(const Request& request, Done done) = 0;
  // Does all that can be done without waiting.
  virtual void advance() = 0;
  // Ends every request with FailureKind::cancelled.
  virtual void cancel_all() = 0;

  // It is readable while advance() has something to do.
  virtual int descriptor() const = 0;
};

}  // namespace queen::http_client
