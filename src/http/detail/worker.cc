#include "http/detail/worker.h"

#include <pthread.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <boost/asio/post.hpp>
#include <csignal>

#include "http/detail/connection.h"
#include "http/detail/response_head.h"

namespace queen::http::detail {

namespace {

// Limits write-timeout log lines per sweep and worker.
constexpr int kTimeoutLinesPerSweep = 10;
// The mailbox keeps memory for this many messages.
constexpr std::size_t kKeptMessagesMax = 1024;

// Deadlines are checked periodically because per-request timers are too costly. They fire up to this late.
std::chrono::microseconds sweep_period(const ServerSettings& settings) {
  const std::int64_t shortest = std::min({settings.header_timeout_us, settings.body_progress_timeout_us,
                                          settings.write_timeout_us, settings.idle_timeout_us});
  return std::chrono::microseconds(std::clamp<std::int64_t>(shortest / 4, 10'000, 1'000'000));
}

// OpenSSL writes to sockets without MSG_NOSIGNAL.
void block_sigpipe() {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGPIPE);
  ::pthread_sigmask(SIG_BLOCK, &signals, nullptr);
}

}  // namespace

void Shared::maybe_drained(Force force) {
  if (!draining.load() || (force == Force::no && connections.load() > 0)) return;
  UniqueFunction<void()> call;
  {
    const std::lock_guard lock(drain_mutex);
    call = std::move(drained);
    drained = nullptr;
  }
  if (call) call();
}

Worker::Worker(std::shared_ptr<Shared> shared)
    : shared_(std::move(shared)),
      work_(context_.get_executor()),
      sweep_timer_(context_),
      date_(http_date(shared_->clock.wall_us())) {}

Worker::~Worker() = default;

Worker::Mailbox::Mailbox(asio::io_context& context)
    : wake_fd(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)), wake(context, wake_fd) {}

void Worker::start(int number) {
  arm_sweep();
  await_mail();
  // `this` outlives the thread because the server joins it before releasing the worker.
  thread_ = std::jthread([this, number] {
    const std::string name = "http-" + std::to_string(number);
    ::pthread_setname_np(::pthread_self(), name.c_str());
    block_sigpipe();
    thread_id_.store(std::this_thread::get_id());
    context_.run();
  });
}

void Worker::Message::run_filters() {
  if (response) impl->run_filters(*response);
}

void Worker::Message::deliver() {
  run_filters();
  if (work) {
    impl->dispatching = true;
    work();
    impl->dispatching = false;
    response = std::exchange(impl->inline_response, std::nullopt);
    if (!response) return;
  }
  if (!response) {
    if (Connection::notify_disconnect(*impl) && impl->connection != nullptr) impl->connection->close();
  } else if (impl->connection != nullptr) {
    impl->connection->send_deferred(std::move(*response));
  }
}

void Worker::Message::abandon() {
  if (work) work();
  run_filters();
}

void Worker::post_response(std::shared_ptr<Responder::Impl> impl, Response response) {
  post({std::move(impl), std::move(response)});
}

void Worker::post_work(std::shared_ptr<Responder::Impl> impl, UniqueFunction<void()> work) {
  post({std::move(impl), std::nullopt, std::move(work)});
}

void Worker::post_disconnect(std::shared_ptr<Responder::Impl> impl) {
  post({std::move(impl), std::nullopt});
}

// Responses posted together, as after a group commit, share one wake-up. Messages posted after close_all()
// are dropped, because they would form a reference cycle with the worker.
void Worker::post(Message&& message) {
  std::unique_lock lock(mailbox_.mutex);
  if (mailbox_.closed) {
    lock.unlock();
    return message.abandon();
  }
  const bool first = mailbox_.messages.empty();
  mailbox_.messages.push_back(std::move(message));
  lock.unlock();
  if (!first) return;
  if (on_own_thread()) return asio::post(context_, [this] { drain_mailbox(); });
  // asio::post() would allocate, and wake the worker while it holds a mutex that the worker needs at once.
  ::eventfd_write(mailbox_.wake_fd, 1);
}

void Worker::await_mail() {
  mailbox_.wake.async_read_some(asio::buffer(&mailbox_.wake_count, sizeof mailbox_.wake_count),
                                [this](const boost::system::error_code&, std::size_t) {
                                  if (mailbox_.closed) return;
                                  drain_mailbox();
                                  await_mail();
                                });
}

void Worker::drain_mailbox() {
  std::vector<Message>& messages = mailbox_.delivering;
  {
    const std::lock_guard lock(mailbox_.mutex);
    messages.swap(mailbox_.messages);
  }
  for (Message& message : messages) message.deliver();
  messages.clear();
  if (messages.capacity() > kKeptMessagesMax) messages.shrink_to_fit();
}

void Worker::post_connection(Socket socket) {
  asio::post(context_, [this, socket = std::move(socket)]() mutable { adopt(std::move(socket)); });
}

void Worker::adopt(Socket socket) {
  if (shared_->draining.load() || mailbox_.closed) {
    shared_->connections.fetch_sub(1);
    shared_->maybe_drained();
    return;
  }
  connections_.push_back(std::make_shared<Connection>(*this, std::move(socket)));
  connections_.back()->start(std::prev(connections_.end()));
}

void Worker::remove(std::list<std::shared_ptr<Connection>>::iterator handle) {
  connections_.erase(handle);
  shared_->connections.fetch_sub(1);
  shared_->maybe_drained();
}

void Worker::post_drain(std::int64_t deadline_us) {
  asio::post(context_, [this, deadline_us] {
    drain_deadline_us_ = deadline_us;
    for (auto next = connections_.begin(); next != connections_.end();) {
      const std::shared_ptr<Connection> connection = *next++;
      connection->close_if_idle();
    }
    shared_->maybe_drained();
  });
}

void Worker::post_close() {
  asio::post(context_, [this] { close_all(); });
}

void Worker::close_all() {
  drain_mailbox();  // the wake-up for earlier responses may come after this call
  std::vector<Message> unread;
  {
    const std::lock_guard lock(mailbox_.mutex);
    mailbox_.closed = true;
    unread.swap(mailbox_.messages);
  }
  for (Message& message : unread) message.abandon();
  while (!connections_.empty()) {
    const std::shared_ptr<Connection> connection = connections_.front();
    connection->close();
  }
  sweep_timer_.cancel();
  mailbox_.wake.cancel();
  work_.reset();
}

void Worker::join() {
  if (thread_.joinable()) thread_.join();
}

const std::shared_ptr<const Routes>& Worker::routes() {
  const std::uint64_t generation = shared_->routes_generation.load(std::memory_order_acquire);
  if (generation != routes_.generation) {
    const std::lock_guard lock(shared_->routes_mutex);
    routes_.table = shared_->routes;
    routes_.generation = generation;
  }
  return routes_.table;
}

void Worker::arm_sweep() {
  sweep_timer_.expires_after(sweep_period(shared_->settings));
  sweep_timer_.async_wait([this](const boost::system::error_code& error) {
    if (error || mailbox_.closed) return;
    sweep();
    arm_sweep();
  });
}

void Worker::sweep() {
  timeout_lines_left_ = kTimeoutLinesPerSweep;
  date_ = http_date(shared_->clock.wall_us());
  const std::int64_t now = now_us();
  for (auto next = connections_.begin(); next != connections_.end();) {
    const std::shared_ptr<Connection> connection = *next++;
    connection->sweep(now);
  }
  if (timeout_lines_left_ < 0) {
    shared_->log.warn("http_write_timeout_more", {{"connections", -timeout_lines_left_}});
  }
  if (drain_deadline_us_ && now >= *drain_deadline_us_) {
    drain_deadline_us_.reset();
    shared_->maybe_drained(Shared::Force::yes);
  }
}

void Worker::log_write_timeout(const std::string& peer, const std::string& path, std::size_t unsent_bytes) {
  if (timeout_lines_left_-- > 0) {
    shared_->log.warn("http_write_timeout", {{"peer", peer}, {"path", path}, {"unsent_bytes", unsent_bytes}});
  }
  // Increment last, so that an observer of the counter also sees the log line.
  shared_->write_timeouts.fetch_add(1);
}

}  // namespace queen::http::detail
