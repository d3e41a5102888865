#include "postgres/pq/libpq/hooks.h"

#include <openssl/ssl.h>
#include <sys/stat.h>

#include <cerrno>

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker sets these names
extern "C" char* __real_getenv(const char* name);
extern "C" ssize_t __real_pqsecure_read(PGconn* connection, void* buffer, std::size_t size);
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace queen::postgres {
namespace {

// After this much, the other connections of the thread get their turn.
constexpr std::size_t kBytesPerPermit = 256 << 10;
constexpr std::size_t kReadsPerPermit = 1'024;  // with TLS, each returns one record, however small

thread_local ReadPermit* current_permit = nullptr;

ssize_t nothing_to_read() {
  errno = EAGAIN;
  return -1;
}

}  // namespace

ReadPermit::ReadPermit(GuardedInput& input) : input_(input) {
  current_permit = this;
}

ReadPermit::~ReadPermit() {
  current_permit = nullptr;
}

ssize_t ReadPermit::read(PGconn* connection, char* buffer, std::size_t size) {
  // The answer to the request for TLS is one byte, and not a message. More would get past the guard.
  if (PQstatus(connection) == CONNECTION_SSL_STARTUP) return __real_pqsecure_read(connection, buffer, 1);
  if (PQstatus(connection) != CONNECTION_OK) follow_socket(connection);

  // The rest of a TLS record has left the socket, so no event would announce it.
  auto* const tls = static_cast<SSL*>(PQsslStruct(connection, "OpenSSL"));
  const bool within_record = tls != nullptr && SSL_pending(tls) > 0;
  if (input_.guard.failure() || (is_spent() && !within_record)) return nothing_to_read();

  // Otherwise OpenSSL would not return while the server sends records without data, such as new keys.
  if (tls != nullptr) SSL_clear_mode(tls, SSL_MODE_AUTO_RETRY);
  const ssize_t count = __real_pqsecure_read(connection, buffer, size);
  ++reads_;

  // The end of the connection is left for the next permit, so that the messages before it are used first.
  if (count <= 0 && bytes_read_ == 0) return count;
  socket_is_empty_ = count <= 0 || (tls == nullptr && static_cast<std::size_t>(count) < size);
  if (count <= 0) return nothing_to_read();

  const std::size_t admitted = input_.guard.admit({buffer, static_cast<std::size_t>(count)});
  bytes_read_ += admitted;
  return admitted == 0 ? nothing_to_read() : static_cast<ssize_t>(admitted);
}

bool ReadPermit::is_spent() const {
  return socket_is_empty_ || input_.guard.failure() || bytes_read_ >= kBytesPerPermit ||
         reads_ >= kReadsPerPermit;
}

void ReadPermit::follow_socket(PGconn* connection) {
  struct stat status{};
  if (::fstat(PQsocket(connection), &status) != 0 || status.st_ino == input_.socket) return;
  input_.socket = status.st_ino;
  input_.guard = InputGuard(input_.row_bytes_max);
}

}  // namespace queen::postgres

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" [[gnu::used]] char* __wrap_getenv(const char* name) {
  return std::string_view(name).starts_with("PG") ? nullptr : __real_getenv(name);
}

extern "C" [[gnu::used]] ssize_t __wrap_pqsecure_read(PGconn* connection, void* buffer, std::size_t size) {
  using namespace queen::postgres;
  if (current_permit == nullptr) return nothing_to_read();
  return current_permit->read(connection, static_cast<char*>(buffer), size);
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
