// The two places where Queen stands between libpq and the system. libpq has no option for either, so it is
// linked statically, and the linker redirects its calls (--wrap, in cmake/FindLibpq.cmake).
//
// getenv(): no variable that begins with PG is visible. Otherwise libpq would send the node's PGPASSWORD to a
// tenant's server. Setting every parameter is not enough, because PGSERVICE, PGTZ and others apply anyway.
//
// pqsecure_read(): libpq reads from its socket, or from TLS, through this one function. It gets bytes only
// while a ReadPermit exists, and only those that an InputGuard admits. Otherwise it would also read whenever
// it cannot write, and go on for as long as the server is faster.
#pragma once

#include <libpq-fe.h>
#include <sys/types.h>

#include <memory>

#include "postgres/pq/input_guard.h"

namespace queen::postgres {

template <auto Release>
struct ReleasedBy {
  void operator()(auto* pointer) const { Release(pointer); }
};
using PgHandle = std::unique_ptr<PGconn, ReleasedBy<PQfinish>>;
using PgResult = std::unique_ptr<PGresult, ReleasedBy<PQclear>>;

// The state of one connection's input.
struct GuardedInput {
  explicit GuardedInput(std::size_t limit) : row_bytes_max(limit), guard(limit) {}

  std::size_t row_bytes_max;
  InputGuard guard;
  ino_t socket = 0;  // that `guard` follows; libpq opens another if it tries again without TLS
};

// Lets the calls of libpq on this thread read a bounded number of bytes. Do not keep it across a co_await.
class ReadPermit {
 public:
  explicit ReadPermit(GuardedInput& input);
  ~ReadPermit();
  ReadPermit(const ReadPermit&) = delete;
  ReadPermit& operator=(const ReadPermit&) = delete;

  // As pqsecure_read().
  ssize_t read(PGconn* connection, char* buffer, std::size_t size);

  std::size_t bytes_read() const { return bytes_read_; }
  // Whether a read has returned bytes, and another may return more.
  bool has_more() const { return bytes_read_ != 0 && !is_spent(); }

 private:
  bool is_spent() const;
  void follow_socket(PGconn* connection);

  GuardedInput& input_;
  std::size_t bytes_read_ = 0, reads_ = 0;
  bool socket_is_empty_ = false;
};

}  // namespace queen::postgres
