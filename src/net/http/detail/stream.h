// The byte stream of a connection, plain or TLS. OpenSSL reads and writes the non-blocking socket directly.
// Nothing here waits. Used only on its worker's thread.
#pragma once

#include <openssl/types.h>

#include <array>
#include <memory>
#include <span>
#include <string>

#include "http/detail/worker.h"

namespace queen::http::detail {

using WriteBuffers = std::array<std::string_view, 2>;

// Returns what follows the first `bytes`.
WriteBuffers skip_bytes(WriteBuffers buffers, std::size_t bytes);

struct Received {
  enum class Input : std::uint8_t { open, ended, broken };

  std::size_t bytes = 0;  // may be 0 while the input is open
  Input input = Input::open;
};

class Stream {
 public:
  // `certificate` is null on a plain port. Otherwise the first reads perform the TLS handshake, unless the
  // client sends something else, in which case the stream is plain.
  Stream(Socket socket, const TlsCertificate* certificate);

  int descriptor() const { return socket_.fd.get(); }
  bool encrypted() const { return session_ != nullptr; }
  bool handshaking() const { return handshaking_; }
  const std::string& peer_address() const { return socket_.peer_address; }
  const std::string& local_address() const { return socket_.local_address; }
  std::uint16_t peer_port() const { return socket_.peer_port; }
  // Whether received bytes are waiting to be read.
  bool has_input() const;

  // Takes the events of the Poller.
  void on_events(std::uint32_t events);
  // If false, read_some() gets nothing before the next event.
  bool may_read() const { return readable_; }
  Received read_some(std::span<char> space);
  // Returns the number of bytes written, or nullopt if the connection is broken. After 0, an event follows
  // when there is room. The next call must continue with the bytes that were not written.
  std::optional<std::size_t> write_some(WriteBuffers buffers);

  // Ends the output. Later reads return the input without decrypting it. Returns false on failure.
  bool shutdown_send();
  void close();

 private:
  Received read_plain(std::span<char> space, int flags);
  bool begin_session(char first_byte);
  Received read_tls(std::span<char> space);
  std::optional<std::size_t> write_tls(WriteBuffers buffers);
  void end_session();

  Socket socket_;
  const TlsCertificate* certificate_;  // null once the first byte has been examined
  std::unique_ptr<SSL, void (*)(SSL*)> session_;
  bool handshaking_;
  bool readable_ = false;
  bool hung_up_ = false;                    // no further event announces the end of the input
  std::uint32_t read_waits_for_ = EPOLLIN;  // a TLS read may have to write
};

}  // namespace queen::http::detail
