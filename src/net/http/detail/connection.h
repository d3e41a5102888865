// A client connection. Handles requests sequentially and reads ahead at most one buffer. Used only on its
// worker's thread.
#pragma once

#include <cstdint>
#include <limits>
#include <list>
#include <memory>
#include <string>

#include "http/detail/read_buffer.h"
#include "http/detail/request_parser.h"
#include "http/detail/stream.h"
#include "http/detail/worker.h"

namespace queen::http::detail {

class Connection final : public WorkerConnection, public std::enable_shared_from_this<Connection> {
 public:
  Connection(Worker& worker, Socket socket);
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  void start(Handle handle) override;
  void on_events(std::uint32_t events) override;
  void receive() override;
  void process() override;  // at most one request
  void send() override;
  void retry_body() override;
  void sweep(std::int64_t now_us) override;
  void close_if_idle() override;
  void close() override;
  void evict() override;
  // Takes the response to the current request.
  void write(Response response);
  // Whether write() calls nothing outside the connection for this response, and sends it at the end of the
  // turn.
  static bool only_buffers(const Response& response);

  // Runs the disconnect callback. Returns false if none is registered.
  static bool notify_disconnect(Responder::Impl& impl);

 private:
  enum class State : std::uint8_t {
    idle,       // waiting for a request
    receiving,  // head or body
    deferred,   // the guard has not decided yet; nothing is read
    throttled,  // the body waits for memory; nothing is read
    parked,     // waiting for the handler's response
    writing,    // the response is not yet in the socket
    lingering,  // discarding input after the final response
    closed,
  };
  enum class Retried : bool { no, yes };

  static constexpr std::size_t kReadBytes = 8U << 10;
  static constexpr std::size_t kLoggedPathBytesMax = 256;
  static constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::max();

  void schedule();
  void start_read();
  void receive_long_head();
  std::size_t read(std::span<char> space);
  void on_input_closed(Received::Input how);
  void begin_request();
  void parse();
  bool receive_head();
  void restart_body_deadlines();
  void note_body_progress(std::size_t bytes);
  bool reserve_body();
  void throttle();
  bool body_too_slow(std::int64_t now_us) const;
  void detach_responder();

  // Routing, the guard and the handler.
  void match_route();
  bool ask_guard(Retried retried);
  void wait_for_guard(Verdict verdict);
  void retry_guard();
  void reject_head(Response response);
  void reject_body(Response response);
  Request take_request();
  void write_own(Response response);
  void dispatch();

  // Writing the response.
  bool send_continue();
  void finish_response();
  void linger();
  void discard_input();

  Worker& worker_;
  Stream stream_;
  Handle handle_;
  State state_ = State::idle;
  bool scheduled_ = false;  // for the next turn
  bool reading_ = false;    // input is wanted
  bool routed_ = false;     // the guard has been shown the current request
  bool keep_alive_ = true;
  bool peer_closed_ = false;
  bool evicted_ = false;
  std::shared_ptr<BodyCharge> body_charge_;  // null while the incoming body is small
  std::int64_t contended_deadline_us_ = 0;   // for the body or the response, while others wait for its memory
  std::int64_t throttled_since_us_ = 0;
  std::int64_t deadline_us_ = 0;
  std::int64_t active_us_ = 0;         // time of the last read
  std::uint64_t discarded_bytes_ = 0;  // while lingering
  ReadBuffer buffer_;
  RequestParser parser_;
  // Set from the end of a request's head until its dispatch or rejection.
  struct MatchedRoute {
    std::shared_ptr<const Routes> table;
    const Handler* handler = nullptr;
    ResponseFilter filter;  // from the guard
  } route_;
  std::string path_;  // truncated request path, for logging
  std::shared_ptr<Responder::Impl> responder_;
  struct Output {
    std::string head;  // followed by the body, if that is small
    std::string body;
    std::size_t sent = 0;  // bytes of head and body written
    std::shared_ptr<Undelivered> undelivered;
    std::shared_ptr<BodyCharge> charge;  // of the request; null unless it and the response are large
    ResponseBudget::Charge response_charge;

    std::size_t left() const { return head.size() + body.size() - sent; }
  } output_;
};

}  // namespace queen::http::detail
