// The input and output of one libpq connection, without blocking.
#pragma once

#include <optional>

#include "postgres/pq/driver.h"
#include "postgres/pq/libpq/dialer.h"
#include "postgres/pq/server_error.h"

namespace queen::postgres {

// It reads only when libpq has used up every whole message in its buffer. So that buffer holds at most one
// message and one ReadPermit's bytes, and a slow reader makes the server wait.
//
// After the first failure it is closed, and returns that failure from then on. Any co_await may end with the
// link closed, so handle() must not be kept across one.
class PgLink {
 public:
  PgLink(EventLoop& loop, Dialer& dialer, Destination destination);

  Task<Done> open();
  // Closes the link, unless it is closed, and returns its first failure.
  ConnectorError fail(ConnectorError error);
  // The same after a call of libpq has failed, and for a message that is out of place.
  ConnectorError fail_with_libpq();
  ConnectorError fail_with_protocol(std::string_view what);

  bool is_open() const { return login_.has_value(); }
  // Why it is not open.
  ConnectorError failure() const;
  // Null unless it is open. libpq's calls then fail.
  PGconn* handle() const { return login_ ? login_->handle.get() : nullptr; }
  const Destination& destination() const { return destination_; }

  // Sends libpq's output: what fits now, and the rest in the background.
  void flush();
  bool has_unsent_output() const { return has_unsent_output_; }

  // Waits for more input, and gives it to libpq. Returns how many bytes, which may be none, or nothing if
  // `us` have passed.
  Task<ConnectorResult<std::optional<std::size_t>>> read(std::int64_t us);
  // Reads until PQgetResult() would not block. A `timeout_us` of 0 means no limit.
  Task<Done> await_result(std::int64_t timeout_us);
  bool has_result() const { return is_open() && PQisBusy(handle()) == 0; }

  // Converts a result with the status PGRES_FATAL_ERROR, and closes the link if the session has ended.
  ConnectorError error_of(const PGresult* result, Exposure exposure);

 private:
  Task<ConnectorResult<LoggedIn>> log_in();
  void discard_notifications() const;

  Dialer& dialer_;
  const Destination destination_;
  std::optional<LoggedIn> login_;
  SocketWatch watch_;
  std::optional<ConnectorError> failure_;
  bool has_unsent_output_ = false;
};

}  // namespace queen::postgres
