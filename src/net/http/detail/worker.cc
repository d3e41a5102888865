#include "http/detail/worker.h"

#include <pthread.h>

#include <algorithm>
#include <csignal>

#include "base/async/wake_batch.h"
#include "http/detail/connection.h"
#include "http/detail/frame_connection.h"
#include "http/detail/response_head.h"

namespace queen::http::detail {

namespace {

// Limits write-timeout log lines per sweep and worker.
constexpr int kTimeoutLinesPerSweep = 10;
// The mailbox keeps memory for this many messages.
constexpr std::size_t kKeptMessagesMax = 1024;
constexpr std::chrono::milliseconds kBudgetPollInterval{10};
// After this long, the threads that have work from a turn's handlers do not wait for the other handlers.
constexpr std::int64_t kWakeDelayMaxUs = 1000;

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

class WorkerExecutor final : public Executor {
 public:
  explicit WorkerExecutor(Worker& worker) : worker_(worker) {}

  void post(Work work) override { worker_.post_task(std::move(work)); }
  void post_at(std::int64_t mono_us, Work work) override {
    worker_.shared().protocol->timers.post_at(
        mono_us, [worker = worker_.shared_from_this(), work = std::move(work)]() mutable {
          worker->post_task(std::move(work));
        });
  }
  Clock& clock() override { return worker_.shared().clock; }
  void stop() override {
    worker_.post_close();
    worker_.join();
  }
  void run_until(const std::function<bool()>& done) override {
    while (!done()) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }

 private:
  Worker& worker_;
};

}  // namespace

void Shared::maybe_drained(Force force) {
  if (!draining.load() || (force == Force::no && connections.load() > 0)) return;
  UniqueFunction<void()> call;
  {
    const MutexLock lock(drain_mutex);
    call = std::move(drained);
  }
  if (call) call();
}

Worker::Worker(std::shared_ptr<Shared> shared)
    : shared_(std::move(shared)),
      executor_(std::make_unique<WorkerExecutor>(*this)),
      date_(http_date(shared_->clock.wall_us())) {}

void Worker::start(int number) {
  sweep_timer_.expire_after(sweep_period(shared_->settings));
  // `this` outlives the thread because the server joins it before releasing the worker.
  thread_ = std::jthread([this, number] {
    const std::string name = shared_->name() + "-" + std::to_string(number);
    ::pthread_setname_np(::pthread_self(), name.c_str());
    block_sigpipe();
    thread_id_.store(std::this_thread::get_id());
    while (!closing_) run_turn();
    close_all();
  });
}

std::span<const epoll_event> Worker::wait() {
  MutexLock lock(mailbox_.mutex);
  const bool idle = mailbox_.must_wake = mailbox_.messages.empty() && runnable_.empty() && unsent_.empty();
  lock.unlock();
  const auto events = poller_.wait(idle);
  lock.lock();
  mailbox_.must_wake = false;
  return events;
}

void Worker::run_turn() {
  bool sweep_due = false, retry_due = false;
  for (const epoll_event& event : wait()) {
    if (event.data.ptr == &sweep_timer_) {
      sweep_due = true;
    } else if (event.data.ptr == &retry_timer_) {
      retry_due = true;
    } else if (event.data.ptr != nullptr) {
      static_cast<WorkerConnection*>(event.data.ptr)->on_events(event.events);
    }
  }
  now_us();  // for recent_us()
  running_.swap(runnable_);
  for (const auto& connection : running_) connection->receive();
  if (retry_due)
    for (const auto& connection : std::exchange(throttled_, {})) connection->retry_body();
  run_handlers();
  drain_mailbox();
  send_responses();
  if (sweep_due) sweep();
}

void Worker::run_handlers() {
  if (running_.empty()) return;

  WakeBatch wakes;
  std::int64_t wake_us = now_us() + kWakeDelayMaxUs;
  for (const auto& connection : running_) {
    connection->process();
    if (now_us() < wake_us) continue;
    wakes.flush();
    wake_us = recent_us() + kWakeDelayMaxUs;
  }
  running_.clear();
}

void Worker::send_responses() {
  running_.swap(unsent_);
  for (const auto& connection : running_) connection->send();
  running_.clear();
}

void Worker::retry_soon(std::shared_ptr<WorkerConnection> connection) {
  if (throttled_.empty()) retry_timer_.expire_after(kBudgetPollInterval);
  throttled_.push_back(std::move(connection));
}

void Worker::Message::run_filters() {
  if (response) impl->run_filters(*response);
}

void Worker::Message::deliver() {
  if (!impl) return work();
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
    impl->connection->write(std::move(*response));
  } else if (impl->done) {
    impl->done(std::move(*response));
  }
}

void Worker::Message::abandon() {
  if (impl && work) work();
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
  MutexLock lock(mailbox_.mutex);
  if (mailbox_.closed) {
    lock.unlock();
    return message.abandon();
  }
  mailbox_.messages.push_back(std::move(message));
  if (!std::exchange(mailbox_.must_wake, false)) return;
  auto self = shared_from_this();
  lock.unlock();
  WakeBatch::add([self = std::move(self)] { self->poller_.wake(); });
}

void Worker::drain_mailbox() {
  // One message may complete many requests, which then post their responses. Those leave in this turn too.
  constexpr int kRounds = 2;
  for (int round = 0; round < kRounds; ++round) {
    {
      const MutexLock lock(mailbox_.mutex);
      delivering_.swap(mailbox_.messages);
    }
    if (delivering_.empty()) break;
    for (Message& message : delivering_) message.deliver();
    delivering_.clear();
  }
  if (delivering_.capacity() > kKeptMessagesMax) delivering_.shrink_to_fit();
}

void Worker::post_connection(Socket socket, ConnectionLimit::Slot slot) {
  post_task([this, socket = std::move(socket), slot = std::move(slot)]() mutable {
    adopt(std::move(socket), std::move(slot));
  });
}

void Worker::post_drop(ConnectionLimit::Slot slot) {
  post_task([this, slot = std::move(slot)] {
    if (slot->connection != nullptr && shared_->limit.drop(*slot)) slot->connection->evict();
  });
}

bool Worker::log_in(ConnectionSlot& slot, std::string_view tenant) {
  if (!shared_->settings.has_logins) return shared_->limit.exempt(slot), true;
  const ConnectionLimit::Login login = shared_->limit.log_in(slot, tenant);
  if (login.displaced) {
    login.displaced->worker->post_task([displaced = login.displaced] {
      if (displaced->connection == nullptr) return;
      displaced->worker->shared().limit.evict(*displaced);
      displaced->connection->evict();
    });
  }
  return login.admitted;
}

void Worker::adopt(Socket socket, ConnectionLimit::Slot slot) {
  if (shared_->draining.load()) {
    shared_->limit.remove(*slot);
    shared_->connections.fetch_sub(1);
    shared_->maybe_drained();
    return;
  }
  if (shared_->protocol) {
    connections_.push_back(std::make_shared<FrameConnection>(*this, std::move(socket)));
  } else {
    connections_.push_back(std::make_shared<Connection>(*this, std::move(socket)));
  }
  slot->connection = connections_.back().get();
  connections_.back()->slot = std::move(slot);
  connections_.back()->start(std::prev(connections_.end()));
}

void Worker::remove(WorkerConnection::Handle handle) {
  ConnectionSlot& slot = *(*handle)->slot;
  slot.connection = nullptr;
  shared_->limit.remove(slot);
  connections_.erase(handle);
  shared_->connections.fetch_sub(1);
  shared_->maybe_drained();
}

void Worker::post_drain(std::int64_t deadline_us) {
  post_task([this, deadline_us] {
    drain_deadline_us_ = deadline_us;
    for (auto next = connections_.begin(); next != connections_.end();) {
      const std::shared_ptr<WorkerConnection> connection = *next++;
      connection->close_if_idle();
    }
    shared_->maybe_drained();
  });
}

void Worker::post_close() {
  post_task([this] { closing_ = true; });
}

void Worker::close_all() {
  std::vector<Message> unread;
  {
    const MutexLock lock(mailbox_.mutex);
    mailbox_.closed = true;
    unread.swap(mailbox_.messages);
  }
  for (Message& message : unread) message.abandon();
  while (!connections_.empty()) {
    const std::shared_ptr<WorkerConnection> connection = connections_.front();
    connection->close();
  }
  runnable_ = unsent_ = throttled_ = {};
}

void Worker::join() {
  if (thread_.joinable()) thread_.join();
}

const std::shared_ptr<const Routes>& Worker::routes() {
  const std::uint64_t generation = shared_->routes_generation.load(std::memory_order_acquire);
  if (generation != routes_.generation) {
    const MutexLock lock(shared_->routes_mutex);
    routes_.table = shared_->routes;
    routes_.generation = generation;
  }
  return routes_.table;
}

void Worker::sweep() {
  sweep_timer_.expire_after(sweep_period(shared_->settings));
  timeout_lines_left_ = kTimeoutLinesPerSweep;
  date_ = http_date(shared_->clock.wall_us());
  const std::int64_t now = now_us();
  for (auto next = connections_.begin(); next != connections_.end();) {
    const std::shared_ptr<WorkerConnection> connection = *next++;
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
