// One side of a connection, without the socket: the magic, optional TLS and the frames.
// Bytes: docs/formats/peer.md.
#pragma once

#include <optional>

#include "peer/detail/frame.h"
#include "peer/detail/tls.h"

namespace queen::peer::detail {

// The size of one write. A larger message is written in pieces, between which the thread serves other nodes.
inline constexpr std::size_t kWriteBytes = 256 << 10;

// One thread at a time. After a refusal, only send() and take_output() may be called.
class FrameStream {
 public:
  FrameStream(Side side, const std::optional<TlsContext>& tls);

  void set_message_bytes_max(std::uint64_t bytes) { reader_.set_message_bytes_max(bytes); }
  // Takes bytes from the peer. Call next() until it returns nullopt before passing more.
  OrRefusal<void> receive(BytesView bytes);
  // Returns the next complete frame, if there is one.
  OrRefusal<std::optional<Frame>> next();

  void send(Frame frame) { writer_.add(std::move(frame)); }
  bool has_unsent_frames() const { return !writer_.empty(); }
  // Appends about kWriteBytes at most of the bytes to send to the peer.
  OrRefusal<void> take_output(Bytes& out);

 private:
  OrRefusal<void> receive_magic(BytesView& bytes);

  std::optional<TlsSession> tls_;
  bool magic_sent_ = false;
  Bytes peer_magic_;
  Bytes input_;  // decrypted
  std::size_t input_used_bytes_ = 0;
  FrameReader reader_;
  FrameWriter writer_;
};

}  // namespace queen::peer::detail
