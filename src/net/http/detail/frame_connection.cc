#include "http/detail/frame_connection.h"

#include <poll.h>

namespace queen::http::detail {
namespace {

constexpr std::size_t kFrameSizeBytes = 4;
constexpr std::size_t kFramesInFlightMax = 16;
constexpr std::size_t kFrameReadBytes = 32 << 10;
// Smaller requests, such as heartbeats, never wait for memory.
constexpr std::uint64_t kUnchargedFrameBytesMax = 8 << 10;
// A connection that is held back for less is only slow, and the requests that it has received still run.
constexpr std::int64_t kHeldBackUsMin = 500'000;

// The end of the input does not count, because a client that expects no response may close after sending.
bool was_reset(int descriptor) {
  pollfd socket{.fd = descriptor, .events = 0, .revents = 0};
  return ::poll(&socket, 1, 0) > 0 && (socket.revents & (POLLHUP | POLLERR)) != 0;
}

}  // namespace

// The memory of one request. One thread at a time may add to it.
class FrameConnection::Charge : public BodyCharge {
 public:
  using BodyCharge::BodyCharge;

  // `frame_bytes` is given while the frame arrives.
  bool add(std::uint64_t bytes, std::optional<std::uint64_t> frame_bytes = std::nullopt) {
    if (bytes > bytes_max() - total_) return false;
    const std::uint64_t total = total_ + bytes;
    if (total > kUnchargedFrameBytesMax &&
        !(frame_bytes ? try_receive(total, *frame_bytes) : try_grow(total)))
      return false;
    total_ = total;
    return true;
  }

 private:
  std::uint64_t total_ = 0;
};

FrameConnection::FrameConnection(Worker& worker, Socket socket)
    : worker_(worker), stream_(std::move(socket), worker.shared().certificate.get()) {}

void FrameConnection::start(Handle handle) {
  handle_ = handle;
  read_us_ = written_us_ = worker_.now_us();
  session_ = worker_.shared().protocol->connect(*this, worker_.executor(), stream_.peer_address(),
                                                stream_.local_address());
  if (!session_) return worker_.remove(handle_);
  if (!worker_.poller().watch(stream_.descriptor(), static_cast<WorkerConnection*>(this))) close();
}

void FrameConnection::schedule() {
  if (!std::exchange(scheduled_, true)) worker_.run_soon(shared_from_this());
}

void FrameConnection::on_events(std::uint32_t events) {
  stream_.on_events(events);
  if (!slot->has_spoken() && stream_.may_read()) slot->note_input(worker_.now_us());
  schedule();
}

// Nothing is read while a request waits in the buffer, so the end of the input loses no request.
bool FrameConnection::wants_input() const {
  if (!session_ || draining_ || !stream_.may_read()) return false;
  return incoming_ ? !incoming_->throttled : buffer_.size() < kFrameSizeBytes;
}

void FrameConnection::receive() {
  scheduled_ = false;
  if (!wants_input()) return;
  const auto [bytes, input] =
      stream_.read_some(incoming_ ? std::span(incoming_->bytes).subspan(incoming_->received)
                                  : buffer_.prepare(kFrameSizeBytes, kFrameReadBytes));
  if (input != Received::Input::open) return close();
  if (bytes == 0) return;
  if (worker_.shared().certificate && !stream_.encrypted()) return close();
  read_us_ = worker_.now_us();
  if (!incoming_) return buffer_.commit(bytes);
  const ServerSettings& settings = worker_.shared().settings;
  const MinimumRate rate{settings.body_bytes_per_s_min, settings.body_progress_timeout_us};
  incoming_->received += bytes;
  incoming_->deadline_us = rate.postpone(incoming_->deadline_us, read_us_, bytes);
  incoming_->contended_deadline_us =
      kContendedRate.postpone(incoming_->contended_deadline_us, read_us_, bytes);
}

void FrameConnection::process() {
  const std::shared_ptr<FrameSession> session = session_;
  while (session_ && !draining_ && (incoming_ || begin_frame()) && fill_frame()) {
    if (!worker_.shared().settings.has_logins) worker_.shared().limit.exempt(*slot);
    slot->note_busy(read_us_);
    in_flight_.push_back({read_us_, incoming_->charge});
    RequestFrame frame{std::move(incoming_->bytes),
                       [charge = incoming_->charge](std::uint64_t bytes) { return charge->add(bytes); },
                       incoming_->charge->bytes_max() - incoming_->size};
    incoming_.reset();
    session->receive(std::move(frame));
  }
  if (!outgoing_.empty()) worker_.send_soon(shared_from_this());
  if (wants_input()) schedule();
}

bool FrameConnection::begin_frame() {
  if (buffer_.size() < kFrameSizeBytes) return false;
  awaits_response_ = in_flight_.size() == kFramesInFlightMax || session_->holds_back();
  if (awaits_response_) return false;

  const auto size = load_be<std::uint32_t>(buffer_.view().data());
  if (!session_->accepts(size)) return close(), false;
  buffer_.consume(kFrameSizeBytes);
  if (!account_ || session_->account() != account_name_) {
    account_name_ = session_->account();
    account_ = worker_.shared().body_budget->account_of(account_name_);
  }
  const std::int64_t now_us = worker_.now_us();
  incoming_ = Incoming{.size = size,
                       .bytes = {},
                       .charge = std::make_shared<Charge>(worker_.shared().body_budget, account_),
                       .deadline_us = now_us + worker_.shared().settings.body_progress_timeout_us,
                       .contended_deadline_us = now_us + kContendedRate.grace_us};
  return true;
}

// Returns true if the frame is complete. Otherwise it is throttled, or has room for the next read.
bool FrameConnection::fill_frame() {
  constexpr std::size_t kFirstBytes = 256 << 10, kGrowth = 4;
  static_assert(kFirstBytes > kFrameReadBytes);
  Incoming& frame = *incoming_;
  if (frame.throttled) return false;
  if (frame.received == frame.bytes.size()) {
    const std::size_t bytes = std::min(frame.size, std::max(kFirstBytes, kGrowth * frame.received));
    frame.throttled = !frame.charge->add(bytes - frame.received, frame.size);
    if (frame.throttled) return worker_.retry_soon(shared_from_this()), false;
    frame.bytes.resize(bytes);
  }
  const std::size_t copied =
      buffer_.view().copy(frame.bytes.data() + frame.received, frame.bytes.size() - frame.received);
  buffer_.consume(copied);
  frame.received += copied;
  return frame.received == frame.size;
}

void FrameConnection::retry_body() {
  if (!incoming_) return;
  incoming_->throttled = false;
  incoming_->contended_deadline_us = worker_.now_us() + kContendedRate.grace_us;
  process();
}

void FrameConnection::send(Bytes frame, UniqueFunction<void()> written) {
  if (outgoing_.empty()) {
    written_us_ = worker_.now_us();
    worker_.send_soon(shared_from_this());
  }
  outgoing_.push_back({std::move(frame), std::move(written)});
}

void FrameConnection::send() {
  while (!outgoing_.empty()) {
    Outgoing& first = outgoing_.front();
    if (!first.frame.empty()) {
      const auto sent = stream_.write_some({BytesView(first.frame).substr(first.sent), {}});
      if (!sent) return close();
      if (*sent == 0) return;
      if (!evicted_) written_us_ = worker_.now_us();
      first.sent += *sent;
      if (first.sent < first.frame.size()) return schedule();
    }
    UniqueFunction<void()> written = std::move(first.written);
    outgoing_.pop_front();
    if (std::exchange(awaits_response_, false)) schedule();
    in_flight_.pop_front();
    if (in_flight_.empty()) slot->note_idle(written_us_);
    written();
  }
}

// A request that holds memory which others wait for must arrive fast, and must not be a long wait.
bool FrameConnection::delays_others(std::int64_t now_us) const {
  if (incoming_ && now_us >= incoming_->contended_deadline_us && incoming_->charge->delays_others() &&
      !stream_.has_input())
    return true;
  return std::ranges::any_of(in_flight_, [&](const InFlight& request) {
    if (now_us < request.since_us + worker_.shared().settings.body_budget_wait_us / 2) return false;
    const auto charge = request.charge.lock();
    return charge && charge->delays_others();
  });
}

void FrameConnection::sweep(std::int64_t now_us) {
  const ServerSettings& settings = worker_.shared().settings;
  if (!outgoing_.empty() &&
      now_us >= written_us_ + (evicted_ ? kEvictedWriteUs : settings.write_timeout_us)) {
    worker_.log_write_timeout(fmt::format("{}:{}", stream_.peer_address(), stream_.peer_port()),
                              worker_.shared().protocol->name,
                              outgoing_.front().frame.size() - outgoing_.front().sent);
    return close();
  }

  // No read notices that the client of a held connection has left. It has retried its requests elsewhere by
  // then, so they must not go on waiting here.
  const std::int64_t quiet_us = now_us - std::max(read_us_, written_us_);
  const bool held_back = session_ && session_->holds_back() && quiet_us >= kHeldBackUsMin;
  if (held_back && was_reset(stream_.descriptor())) return close();

  const std::int64_t idle_us = in_flight_.empty() ? quiet_us : 0;
  if (idle_us >= (stream_.handshaking() ? settings.header_timeout_us : settings.idle_timeout_us) ||
      (incoming_ && now_us >= incoming_->deadline_us) || delays_others(now_us))
    return close();
  if (buffer_.size() == 0) buffer_.release();
}

void FrameConnection::close_if_idle() {
  draining_ = true;
  incoming_.reset();  // no more of it is read, so it must not keep the overdraft or a turn for it
  std::shared_ptr(session_)->drain();
}

void FrameConnection::evict() {
  const auto self = shared_from_this();
  evicted_ = true;
  close_if_idle();
}

void FrameConnection::close() {
  const std::shared_ptr<FrameSession> session = std::exchange(session_, nullptr);
  if (!session) return;
  const auto self = shared_from_this();
  worker_.poller().forget(stream_.descriptor());
  stream_.close();
  session->disconnect();
  incoming_.reset();
  outgoing_.clear();
  worker_.remove(handle_);
}

}  // namespace queen::http::detail
