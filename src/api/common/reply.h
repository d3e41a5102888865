// Ensures that a request gets exactly one response, whether the broker finishes or the deadline expires
// first.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <unordered_map>

#include "base/async/executor.h"
#include "base/unique_function.h"
#include "http/server.h"

namespace queen::api {

// The destination of a response. In production it wraps an http::Responder.
class Reply {
 public:
  virtual ~Reply() = default;
  virtual void send(http::Response response) = 0;
  // Like send(), but the connection's thread calls `render`, so that the apply thread need not.
  virtual void send_rendered(UniqueFunction<http::Response()> render) { send(render()); }
  virtual void on_disconnect(UniqueFunction<void()> gone) = 0;
  virtual bool client_gone() const = 0;
  // See http::Responder::reserve_body. Without a connection there is no budget.
  virtual bool reserve_body(std::uint64_t /*bytes*/) { return true; }
};
// The text of the error `overloaded`, for a request whose reserve_body() has failed.
inline constexpr std::string_view kBodyBudgetFull =
    "request bodies fill QUEEN_HTTP_BODY_BUDGET_MB; retry later";
std::unique_ptr<Reply> reply_to(http::Responder responder);

// Cancellable timers. Only the earliest deadline arms an executor timer, so requests with the same deadline
// share one wake-up, and cancelling frees the callback immediately. Thread-safe.
class Deadlines {
 public:
  using Ticket = std::uint64_t;  // 0 = none
  // `grace_us` is how long Pending waits for the broker after the deadline of a request.
  explicit Deadlines(Executor& executor, std::int64_t grace_us = 0);
  ~Deadlines();
  // Runs `on_expiry` on the executor when its clock reaches `mono_us`.
  Ticket add(std::int64_t mono_us, UniqueFunction<void()> on_expiry);
  // Returns false if the callback has run, is running or was already cancelled.
  bool cancel(Ticket ticket);
  std::size_t waiting() const;
  std::int64_t now_us() const;
  std::int64_t grace_us() const { return grace_us_; }

 private:
  struct State;
  const std::int64_t grace_us_;
  std::shared_ptr<State> state_;  // executor timers may outlive this object, so they hold a weak_ptr
};

// A request that is waiting for the broker. Thread-safe.
class Pending {
 public:
  Pending(Deadlines& deadlines, std::unique_ptr<Reply> reply)
      : deadlines_(deadlines), reply_(std::move(reply)) {}

  // Runs `on_expiry` if no response has been sent by `mono_us` plus Deadlines::grace_us(). Call at most once,
  // before submitting the request to the broker.
  void set_deadline(std::int64_t mono_us, UniqueFunction<void()> on_expiry) {
    set_timer(mono_us + deadlines_.grace_us(), std::move(on_expiry));
  }
  // Like set_deadline(), without the grace period. Call only one of the two.
  void set_timer(std::int64_t mono_us, UniqueFunction<void()> on_expiry) {
    ticket_ = deadlines_.add(mono_us, std::move(on_expiry));
  }
  // Returns true for exactly one caller, which may then call send() or release().
  bool claim() { return !claimed_.exchange(true); }
  void send(http::Response response);
  void send_rendered(UniqueFunction<http::Response()> render);
  // Combines claim() and send(). Returns false if the request was already claimed.
  bool respond(http::Response response);
  // Cancels the deadline and transfers the reply to the caller. Requires a successful claim().
  std::unique_ptr<Reply> release();
  void on_disconnect(UniqueFunction<void()> gone) { reply_->on_disconnect(std::move(gone)); }
  bool client_gone() const { return reply_->client_gone(); }

 private:
  void cancel_deadline();

  Deadlines& deadlines_;
  std::unique_ptr<Reply> reply_;
  std::atomic<Deadlines::Ticket> ticket_ = 0;  // atomic: a short deadline may pass while it is being set
  std::atomic<bool> claimed_ = false;
};

}  // namespace queen::api
