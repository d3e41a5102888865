// A server thread. It owns an io_context and its connections, receives responses from other threads through a
// mailbox, and enforces timeouts with a periodic sweep.
#pragma once

#include <atomic>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/posix/basic_stream_descriptor.hpp>
#include <boost/asio/steady_timer.hpp>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "http/detail/responder_impl.h"
#include "http/detail/spare_buffers.h"
#include "http/detail/tls_certificate.h"
#include "http/server.h"

namespace queen::http::detail {

namespace asio = boost::asio;
using tcp = asio::ip::tcp;
// A concrete executor type avoids the virtual calls of the type-erased default.
using Socket = asio::basic_stream_socket<tcp, asio::io_context::executor_type>;

// State shared by all workers of a server.
struct Shared {
  Shared(ServerSettings server_settings, Clock& server_clock, Logger logger)
      : settings(std::move(server_settings)), clock(server_clock), log(std::move(logger)) {}
  const ServerSettings settings;
  Clock& clock;
  Logger log;
  const std::shared_ptr<BodyBudget> body_budget = std::make_shared<BodyBudget>(settings.body_budget_bytes);
  // Null on a plain port. Set before the workers start and reset after they have stopped.
  std::unique_ptr<TlsCertificate> certificate;

  // Bumped after each change of `routes`, so that a request costs one load and no lock.
  std::atomic<std::uint64_t> routes_generation = 0;
  std::mutex routes_mutex;  // guards routes
  std::shared_ptr<const Routes> routes;

  std::atomic<std::size_t> connections = 0;
  std::atomic<std::uint64_t> write_timeouts = 0;

  std::atomic<bool> draining = false;
  std::mutex drain_mutex;  // guards drained
  UniqueFunction<void()> drained;

  // Runs `drained`, once, if draining and no connection is left (or `force`).
  enum class Force : bool { no, yes };
  void maybe_drained(Force force = Force::no);
};

class Worker : public std::enable_shared_from_this<Worker> {
 public:
  explicit Worker(std::shared_ptr<Shared> shared);
  ~Worker();
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;

  // The following methods are thread-safe.
  asio::io_context& context() { return context_; }
  Shared& shared() { return *shared_; }
  void start(int number);
  void post_response(std::shared_ptr<Responder::Impl> impl, Response response);
  void post_work(std::shared_ptr<Responder::Impl> impl, UniqueFunction<void()> work);
  void post_disconnect(std::shared_ptr<Responder::Impl> impl);
  // Takes ownership of a socket that uses context() and is already counted in Shared::connections.
  void post_connection(Socket socket);
  void post_drain(std::int64_t deadline_us);
  // Closes all connections and lets the thread exit. Call join() afterwards.
  void post_close();
  void join();
  bool on_own_thread() const { return std::this_thread::get_id() == thread_id_.load(); }

  // The following methods must run on the worker's thread.
  const std::shared_ptr<const Routes>& routes();
  std::int64_t now_us() const { return shared_->clock.mono_us(); }
  std::string_view date() const { return date_; }
  std::string& scratch() { return scratch_; }
  SpareBuffers& spare() { return spare_; }
  void remove(std::list<std::shared_ptr<Connection>>::iterator handle);
  void log_write_timeout(const std::string& peer, const std::string& path, std::size_t unsent_bytes);

 private:
  struct Message {
    std::shared_ptr<Responder::Impl> impl;
    std::optional<Response> response;
    UniqueFunction<void()> work{};  // without either of these, the disconnect callback runs
    void run_filters();
    void deliver();
    void abandon();  // once the mailbox is closed: lets the handler and the filters finish
  };
  void post(Message&& message);
  void await_mail();
  void drain_mailbox();
  void adopt(Socket socket);
  void arm_sweep();
  void sweep();
  void close_all();

  std::shared_ptr<Shared> shared_;
  asio::io_context context_{1};
  asio::executor_work_guard<asio::io_context::executor_type> work_;
  asio::steady_timer sweep_timer_;
  std::jthread thread_;
  // thread_.get_id() would race with start() and join().
  std::atomic<std::thread::id> thread_id_;

  struct Mailbox {
    explicit Mailbox(asio::io_context& context);

    std::mutex mutex;  // guards the next two
    std::vector<Message> messages;
    bool closed = false;
    // An eventfd that any thread may write to. Only the worker's thread uses the members after it.
    const int wake_fd;
    asio::posix::basic_stream_descriptor<asio::io_context::executor_type> wake;  // owns wake_fd
    std::uint64_t wake_count = 0;
    std::vector<Message> delivering;  // trades its memory with `messages`
  } mailbox_{context_};

  // Only the worker's thread uses the remaining members.
  std::list<std::shared_ptr<Connection>> connections_;
  struct CachedRoutes {
    std::uint64_t generation = 0;
    std::shared_ptr<const Routes> table;
  } routes_;
  std::string date_;
  std::string scratch_;
  SpareBuffers spare_;
  int timeout_lines_left_ = 0;
  std::optional<std::int64_t> drain_deadline_us_;
};

}  // namespace queen::http::detail
