// A thread that runs one io_context, and the Asio types of this module.
#pragma once

#include <pthread.h>

#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <functional>
#include <future>
#include <string>
#include <thread>

namespace queen::peer::detail {

namespace asio = boost::asio;
using tcp = asio::ip::tcp;
using IoError = boost::system::error_code;
// A concrete executor type avoids the virtual calls of the type-erased default.
using Socket = asio::basic_stream_socket<tcp, asio::io_context::executor_type>;

class IoThread {
 public:
  // The timer makes Asio open its epoll descriptors now. Later, a lack of descriptors would be an exception
  // on another thread.
  IoThread() { const asio::steady_timer timer(context_); }

  asio::io_context& context() { return context_; }

  // `name` has at most 15 characters.
  void start(std::string name) {
    thread_ = std::thread([this, name = std::move(name)] {
      ::pthread_setname_np(::pthread_self(), name.c_str());
      const auto work = asio::make_work_guard(context_);
      context_.run();
    });
  }

  // Runs what was posted so far and then `work`, and waits for it. Call it on another thread, between start()
  // and stop().
  void run_and_wait(std::function<void()> work) {
    std::packaged_task<void()> task(std::move(work));
    const std::future<void> done = task.get_future();
    asio::post(context_, [task = std::move(task)]() mutable { task(); });
    done.wait();
  }

  // Runs what was posted so far and then `close`, and joins the thread. Nothing runs after `close`.
  void stop(const std::function<void()>& close) {
    if (!thread_.joinable()) return close();
    asio::post(context_, [this, &close] {
      close();
      context_.stop();
    });
    thread_.join();
  }

 private:
  asio::io_context context_{1};
  std::thread thread_;
};

}  // namespace queen::peer::detail
