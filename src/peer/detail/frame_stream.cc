#include "peer/detail/frame_stream.h"

#include <utility>

namespace queen::peer::detail {

namespace {

// The magic precedes TLS, so that both nodes can explain a difference in their TLS settings.
constexpr BytesView kPlainMagic = "QPRP";
constexpr BytesView kTlsMagic = "QPRS";

}  // namespace

FrameStream::FrameStream(Side side, const std::optional<TlsContext>& tls) {
  if (tls) tls_.emplace(*tls, side);
}

OrRefusal<void> FrameStream::receive(BytesView bytes) {
  if (peer_magic_.size() < kPlainMagic.size()) {
    if (auto checked = receive_magic(bytes); !checked) return checked;
  }
  input_.erase(0, std::exchange(input_used_bytes_, 0));
  if (tls_) return tls_->decrypt(bytes, input_);
  input_.append(bytes);
  return {};
}

OrRefusal<void> FrameStream::receive_magic(BytesView& bytes) {
  const BytesView taken = bytes.substr(0, kPlainMagic.size() - peer_magic_.size());
  peer_magic_.append(taken);
  bytes.remove_prefix(taken.size());
  if ((tls_ ? kTlsMagic : kPlainMagic).starts_with(peer_magic_)) return {};
  if (peer_magic_ == kPlainMagic || peer_magic_ == kTlsMagic)
    return refuse(Reason::tls, "only one of the two nodes uses TLS; set QUEEN_RAFT_TLS_CERT on all or none");
  return refuse(Reason::protocol, "the other side does not speak Queen's peer protocol; check the port");
}

OrRefusal<std::optional<Frame>> FrameStream::next() {
  BytesView rest = BytesView(input_).substr(input_used_bytes_);
  auto frame = reader_.next(rest);
  input_used_bytes_ = input_.size() - rest.size();
  return frame;
}

OrRefusal<void> FrameStream::take_output(Bytes& out) {
  if (!std::exchange(magic_sent_, true)) out.append(tls_ ? kTlsMagic : kPlainMagic);
  if (!tls_) {
    writer_.fill(out, kWriteBytes);
    return {};
  }
  if (tls_->can_encrypt() && !writer_.empty()) {
    // `out` holds the plain text for a moment, which saves an allocation per write.
    const std::size_t start = out.size();
    writer_.fill(out, start + kWriteBytes);
    auto encrypted = tls_->encrypt(BytesView(out).substr(start));
    out.resize(start);
    if (!encrypted) return encrypted;
  }
  tls_->take_output(out);
  return {};
}

}  // namespace queen::peer::detail
