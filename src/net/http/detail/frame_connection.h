// A connection that carries the frames of a FrameProtocol. Used only on its worker's thread.
#pragma once

#include <deque>

#include "http/detail/read_buffer.h"
#include "http/detail/stream.h"

namespace queen::http::detail {

class FrameConnection final : public WorkerConnection,
                              public FrameTransport,
                              public std::enable_shared_from_this<FrameConnection> {
 public:
  FrameConnection(Worker& worker, Socket socket);

  void start(Handle handle) override;
  void on_events(std::uint32_t events) override;
  void receive() override;
  void process() override;
  void send() override;
  void retry_body() override;
  void sweep(std::int64_t now_us) override;
  void close_if_idle() override;
  void close() override;
  void evict() override;
  bool log_in(std::string_view tenant) override { return worker_.log_in(*slot, tenant); }
  void send(Bytes frame, UniqueFunction<void()> written) override;

 private:
  class Charge;
  struct Incoming {
    std::size_t size = 0, received = 0;
    Bytes bytes;  // grows as they arrive, so that a size alone takes no memory
    std::shared_ptr<Charge> charge;
    std::int64_t deadline_us = 0, contended_deadline_us = 0;
    bool throttled = false;
  };
  struct InFlight {
    std::int64_t since_us;
    std::weak_ptr<Charge> charge;
  };
  struct Outgoing {
    Bytes frame;
    UniqueFunction<void()> written;
    std::size_t sent = 0;
  };

  void schedule();
  bool wants_input() const;
  bool begin_frame();
  bool fill_frame();
  bool delays_others(std::int64_t now_us) const;

  Worker& worker_;
  Stream stream_;
  Handle handle_;
  std::shared_ptr<FrameSession> session_;  // null once closed
  std::string account_name_;               // a login changes it
  std::shared_ptr<BodyBudget::Account> account_;
  ReadBuffer buffer_;
  std::optional<Incoming> incoming_;
  std::deque<InFlight> in_flight_;  // until their responses are written
  std::deque<Outgoing> outgoing_;
  std::int64_t read_us_ = 0, written_us_ = 0;  // of the last progress
  bool scheduled_ = false, draining_ = false, evicted_ = false;
  bool awaits_response_ = false;  // the request in the buffer does not begin before one
};

}  // namespace queen::http::detail
