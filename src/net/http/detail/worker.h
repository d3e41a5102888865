// A server thread. It owns its connections, receives responses from other threads through a mailbox, and
// enforces timeouts with a periodic sweep.
//
// It works in turns: it reads all sockets that are ready, runs all handlers, and then writes all responses.
// System calls between the handlers would evict their code from the caches and branch predictors (Larus and
// Parkes, "Using Cohort Scheduling to Enhance Server Performance", 2002).
#pragma once

#include <atomic>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "base/mutex.h"
#include "http/detail/connection_limit.h"
#include "http/detail/poller.h"
#include "http/detail/responder_impl.h"
#include "http/detail/spare_buffers.h"
#include "http/detail/tls_certificate.h"
#include "http/frames.h"
#include "http/server.h"

namespace queen::http::detail {

// An accepted, non-blocking socket.
struct Socket {
  Descriptor fd;
  std::string peer_address;
  std::uint16_t peer_port = 0;
  std::string local_address{};  // only for a FrameProtocol
};

// What a worker needs from a connection.
class WorkerConnection {
 public:
  using Handle = std::list<std::shared_ptr<WorkerConnection>>::iterator;

  virtual ~WorkerConnection() = default;
  // `handle` is this connection's position in the worker's list.
  virtual void start(Handle handle) = 0;
  // Takes the events of the Poller. It closes no connection, so the owners of the other events stay valid.
  virtual void on_events(std::uint32_t events) = 0;
  // The steps of a worker's turn: reading once, running handlers, and writing.
  virtual void receive() = 0;
  virtual void process() = 0;
  virtual void send() = 0;
  // Tries again to get memory for the body.
  virtual void retry_body() = 0;
  // Enforces timeouts and releases the buffer of an idle connection.
  virtual void sweep(std::int64_t now_us) = 0;
  virtual void close_if_idle() = 0;
  virtual void close() = 0;
  // Makes room for another connection: ends long waits, and closes after the responses that are owed.
  virtual void evict() = 0;

  ConnectionLimit::Slot slot;  // set before start()

 protected:
  // An evicted client has this long to read a response, or on HTTP to keep reading at kContendedRate.
  static constexpr std::int64_t kEvictedWriteUs = 2'000'000;
};

// State shared by all workers of a server.
struct Shared {
  Shared(ServerSettings server_settings, Clock& server_clock, Logger logger)
      : settings(std::move(server_settings)), clock(server_clock), log(std::move(logger)) {}
  const ServerSettings settings;
  Clock& clock;
  Logger log;
  // These two are set before the workers start.
  std::optional<FrameProtocol> protocol;  // empty for HTTP
  std::shared_ptr<BodyBudget> body_budget = std::make_shared<BodyBudget>(BodyBudget::Limits{
      settings.body_budget_bytes, settings.request_bytes_max, settings.tenant_request_bytes_max});
  // Null on a plain port. Set before the workers start and reset after they have stopped.
  std::unique_ptr<TlsCertificate> certificate;

  // Bumped after each change of `routes`, so that a request costs one load and no lock.
  std::atomic<std::uint64_t> routes_generation = 0;
  Mutex routes_mutex;
  std::shared_ptr<const Routes> routes GUARDED_BY(routes_mutex);

  std::atomic<std::size_t> connections = 0;
  ConnectionLimit limit{settings.connections_max, clock, log};
  std::atomic<std::uint64_t> write_timeouts = 0;

  std::atomic<bool> draining = false;
  Mutex drain_mutex;
  UniqueFunction<void()> drained GUARDED_BY(drain_mutex);

  // Runs `drained`, once, if draining and no connection is left (or `force`).
  enum class Force : bool { no, yes };
  void maybe_drained(Force force = Force::no);
  std::string name() const { return protocol ? protocol->name : "http"; }
};

class Worker : public std::enable_shared_from_this<Worker> {
 public:
  explicit Worker(std::shared_ptr<Shared> shared);
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;

  // The following methods are thread-safe.
  Shared& shared() { return *shared_; }
  void start(int number);
  // Runs work on this thread. Requires a FrameProtocol.
  Executor& executor() { return *executor_; }
  // `task` is dropped if the worker has closed.
  void post_task(UniqueFunction<void()> task) { post({nullptr, std::nullopt, std::move(task)}); }
  void post_response(std::shared_ptr<Responder::Impl> impl, Response response);
  void post_work(std::shared_ptr<Responder::Impl> impl, UniqueFunction<void()> work);
  void post_disconnect(std::shared_ptr<Responder::Impl> impl);
  // Takes ownership of a socket that is already counted in Shared::connections.
  void post_connection(Socket socket, ConnectionLimit::Slot slot);
  // Closes an anonymous connection of this worker, unless it has made progress.
  void post_drop(ConnectionLimit::Slot slot);
  void post_drain(std::int64_t deadline_us);
  // Closes all connections and lets the thread exit. Call join() afterwards.
  void post_close();
  void join();
  bool on_own_thread() const { return std::this_thread::get_id() == thread_id_.load(); }

  // The following methods must run on the worker's thread.
  const std::shared_ptr<const Routes>& routes();
  std::int64_t now_us() { return recent_us_ = shared_->clock.mono_us(); }
  // The last result of now_us(), which is called at the start of a turn and after each handler. It is exact
  // enough for the timeouts that every request sets.
  std::int64_t recent_us() const { return recent_us_; }
  std::string_view date() const { return date_; }
  Poller& poller() { return poller_; }
  // These call Connection::receive() and process() in the next turn, send() at the end of this turn, and
  // retry_body() within 10 ms.
  void run_soon(std::shared_ptr<WorkerConnection> connection) { runnable_.push_back(std::move(connection)); }
  void send_soon(std::shared_ptr<WorkerConnection> connection) { unsent_.push_back(std::move(connection)); }
  void retry_soon(std::shared_ptr<WorkerConnection> connection);
  SpareBuffers& spare() { return spare_; }
  void remove(WorkerConnection::Handle handle);
  // Gives a connection to `tenant`, and evicts the one that it displaces. Returns false if it is refused.
  bool log_in(ConnectionSlot& slot, std::string_view tenant);
  void log_write_timeout(const std::string& peer, const std::string& path, std::size_t unsent_bytes);

 private:
  struct Message {
    std::shared_ptr<Responder::Impl> impl;  // null for a task
    std::optional<Response> response;
    UniqueFunction<void()> work{};  // without either of these, the disconnect callback runs
    void run_filters();
    void deliver();
    void abandon();  // once the mailbox is closed: lets the handler and the filters finish
  };
  void post(Message&& message);
  std::span<const epoll_event> wait();
  void run_turn();
  void run_handlers();
  void send_responses();
  void drain_mailbox();
  void adopt(Socket socket, ConnectionLimit::Slot slot);
  void sweep();
  void close_all();

  std::shared_ptr<Shared> shared_;
  const std::unique_ptr<Executor> executor_;
  Poller poller_;
  Poller::Timer sweep_timer_{poller_}, retry_timer_{poller_};
  std::jthread thread_;
  // thread_.get_id() would race with start() and join().
  std::atomic<std::thread::id> thread_id_;

  struct Mailbox {
    Mutex mutex;
    std::vector<Message> messages GUARDED_BY(mutex);
    bool closed GUARDED_BY(mutex) = false;
    bool must_wake GUARDED_BY(mutex) = false;  // the worker is asleep, and nobody is waking it
  } mailbox_;

  // Only the worker's thread uses the remaining members.
  std::list<std::shared_ptr<WorkerConnection>> connections_;
  std::vector<std::shared_ptr<WorkerConnection>> runnable_, running_, unsent_, throttled_;
  std::vector<Message> delivering_;  // trades its memory with the mailbox
  bool closing_ = false;
  std::int64_t recent_us_ = 0;
  struct CachedRoutes {
    std::uint64_t generation = 0;
    std::shared_ptr<const Routes> table;
  } routes_;
  std::string date_;
  SpareBuffers spare_;
  int timeout_lines_left_ = 0;
  std::optional<std::int64_t> drain_deadline_us_;
};

}  // namespace queen::http::detail
