// A simulated client. Its coroutines call the node over the simulated network and may time out.
#pragma once

#include <coroutine>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "base/async/task.h"
#include "sim/runtime/network.h"
#include "sim/runtime/node.h"

namespace queen::sim {

inline constexpr std::uint32_t kNodeEndpoint = 0;

// A response, with the node's log time when the request arrived and when the response was sent.
template <class T>
struct Reply {
  T value;
  std::int64_t before_us = 0, after_us = 0;
};

// State shared by all clients.
struct ClientContext {
  Scheduler& scheduler;
  Network& network;
  SimNode& node;
  Executor& lane;
  Trace& trace;
  // Callbacks that abort the pending calls, by call number.
  std::map<std::uint64_t, std::function<void()>> waiting = {};
  std::uint64_t calls = 0;

  // Resets most pending calls after the node has died. The others time out.
  void reset_connections() {
    for (const auto& [number, end] : waiting)
      if (scheduler.rng().chance(80)) lane.post_after(scheduler.rng().between(0, 20 * kMsUs), end);
  }
};

class Client {
 public:
  // `endpoint` is the client's network address, starting at 1.
  Client(ClientContext& shared, std::uint32_t endpoint, std::uint64_t seed)
      : shared_(shared), endpoint_(endpoint), rng_(seed, "client" + std::to_string(endpoint)) {}
  template <class T>
  using Start = std::function<void(broker::Broker&, UniqueFunction<void(T)>)>;

  // Returns nullopt on a timeout or connection reset. The call may take effect regardless, even later.
  template <class T>
  Task<std::optional<Reply<T>>> call(Start<T> start, std::int64_t timeout_us) {
    auto waiting = std::make_shared<Waiting<T>>();
    send<T>(std::move(start), waiting);
    const std::uint64_t number = ++shared_.calls;
    shared_.waiting[number] = [waiting] { waiting->end(); };
    shared_.lane.post_after(timeout_us, [waiting] { waiting->end(); });
    // Use a named awaiter: GCC 12 destroys aggregate temporaries of a co_await twice.
    Awaiter<T> awaiter(waiting);
    auto reply = co_await awaiter;
    shared_.waiting.erase(number);
    co_return reply;
  }
  SleepAwaiter sleep(std::int64_t us) { return sleep_for(shared_.lane, us); }
  Rng& rng() { return rng_; }
  Trace& trace() { return shared_.trace; }
  SimNode& node() { return shared_.node; }
  Uuid uuid() { return make_uuid_v7(kEpochUs + shared_.scheduler.now_us(), rng_.random()); }
  std::uint32_t endpoint() const { return endpoint_; }

 private:
  template <class T>
  struct Waiting {
    bool finished = false;
    std::optional<Reply<T>> reply;
    std::coroutine_handle<> caller;
    void end(Reply<T> received) {
      if (!finished) reply.emplace(std::move(received));
      end();
    }
    void end() {
      if (finished) return;
      finished = true;
      if (caller) caller.resume();
    }
  };
  template <class T>
  class Awaiter {
   public:
    explicit Awaiter(std::shared_ptr<Waiting<T>> initial) : waiting(std::move(initial)) {}
    bool await_ready() const { return waiting->finished; }
    void await_suspend(std::coroutine_handle<> handle) { waiting->caller = handle; }
    std::optional<Reply<T>> await_resume() { return std::move(waiting->reply); }

   private:
    std::shared_ptr<Waiting<T>> waiting;
  };

  template <class T>
  void send(Start<T> start, std::shared_ptr<Waiting<T>> waiting) {
    shared_.network.send_once(endpoint_, kNodeEndpoint, [this, start = std::move(start), waiting] {
      if (!shared_.node.up() || !*shared_.node.alive()) return;
      shared_.node.calls().post([this, start, waiting, alive = shared_.node.alive()] {
        const std::int64_t before = shared_.node.safe_time_us();
        start(shared_.node.broker(), [this, waiting, alive, before](T value) mutable {
          if (*alive) respond<T>(std::move(value), before, waiting, alive);
        });
      });
    });
  }
  // The response is dropped if the node dies before it reaches the network.
  template <class T>
  void respond(T value, std::int64_t before, std::shared_ptr<Waiting<T>> waiting,
               std::shared_ptr<const bool> alive) {
    shared_.node.calls().post([this, value = std::move(value), before, waiting, alive]() mutable {
      if (!*alive || shared_.node.powered_off()) return;
      Reply<T> reply{std::move(value), before, shared_.node.safe_time_us()};
      auto held = std::make_shared<Reply<T>>(std::move(reply));
      shared_.network.send_once(kNodeEndpoint, endpoint_, [this, held, waiting] {
        shared_.lane.post([held, waiting] { waiting->end(std::move(*held)); });
      });
    });
  }

  ClientContext& shared_;
  const std::uint32_t endpoint_;
  Rng rng_;
};

}  // namespace queen::sim
