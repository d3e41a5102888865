// A simulated client. Its coroutines call the node over the simulated network and may time out.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/async/task.h"
#include "sim/runtime/network.h"
#include "sim/runtime/node.h"

namespace queen::sim {

inline constexpr std::uint32_t kNodeEndpoint = 0;

// A response, with the log time of the cluster when the request arrived, and that of the responding node when
// the response was sent.
template <class T>
struct Reply {
  T value;
  std::int64_t before_us = 0, after_us = 0;
};

// A request runs on a node, and responds with a function that sends the response to its client.
using Delivery = std::function<void()>;
using Respond = std::function<void(Delivery)>;
using ClientRequest = std::function<void(SimNode&, Respond)>;

enum class Protocol : bool { native, kafka };

// What the clients of a cluster need in addition.
struct ClusterAccess {
  std::vector<SimNode*> nodes;
  std::int64_t log_time_us = 0;  // of the newest entry that any node has applied
  std::int64_t timeout_us = 0;   // replaces the timeout of every call
  std::int64_t haste = 1;        // divides the time that clients sleep
  // If set, it takes each native request to a node. `reset` ends the client's wait.
  std::function<void(ClientRequest, Delivery reset)> route = nullptr;
  // If set, Kafka requests go to these instead of `nodes`.
  const std::vector<SimNode*>* listeners = nullptr;
};

// State shared by all clients.
struct ClientContext {
  Scheduler& scheduler;
  Network& network;
  SimNode& node;  // the first one, in a cluster
  Executor& lane;
  Trace& trace;
  ClusterAccess* cluster = nullptr;
  struct PendingCall {
    const SimNode* node = nullptr;
    std::function<void()> abort;
  };
  std::map<std::uint64_t, PendingCall> waiting = {};  // by call number
  std::uint64_t calls = 0;

  std::vector<SimNode*> nodes() const { return cluster != nullptr ? cluster->nodes : std::vector{&node}; }
  // Returns the log time of the newest entry that any node has applied. A single node must be running.
  std::int64_t log_time_us() const { return cluster != nullptr ? cluster->log_time_us : node.safe_time_us(); }
  // Resets most pending calls after their node has died. The others time out.
  void reset_connections(const SimNode& dead) {
    for (const auto& [number, call] : waiting)
      if (call.node == &dead && scheduler.rng().chance(80))
        lane.post_after(scheduler.rng().between(0, 20 * kMsUs), call.abort);
  }
};

class Client {
 public:
  // `endpoint` is the client's network address, starting at 1.
  Client(ClientContext& shared, std::uint32_t endpoint, std::uint64_t seed)
      : shared_(shared), endpoint_(endpoint), rng_(seed, "client" + std::to_string(endpoint)) {}
  template <class T>
  using Start = std::function<void(SimNode&, UniqueFunction<void(T)>)>;

  // Returns nullopt on a timeout or connection reset. The call may take effect regardless, even later.
  template <class T>
  Task<std::optional<Reply<T>>> call(Start<T> start, std::int64_t timeout_us,
                                     Protocol protocol = Protocol::native) {
    auto waiting = std::make_shared<Waiting<T>>();
    SimNode& node = choose_node(protocol);
    if (shared_.cluster != nullptr) timeout_us = shared_.cluster->timeout_us;
    send<T>(node, protocol, std::move(start), waiting);
    const std::uint64_t number = ++shared_.calls;
    shared_.waiting[number] = ClientContext::PendingCall{&node, [waiting] { waiting->end(); }};
    shared_.lane.post_after(timeout_us, [waiting] { waiting->end(); });
    if (!waiting->finished) co_await completion<void>([&](auto done) { waiting->caller = std::move(done); });
    shared_.waiting.erase(number);
    co_return std::move(waiting->reply);
  }
  Task<void> sleep(std::int64_t us) {
    return sleep_for(shared_.lane, shared_.cluster != nullptr ? us / shared_.cluster->haste : us);
  }
  Rng& rng() { return rng_; }
  Trace& trace() { return shared_.trace; }
  Uuid uuid() { return make_uuid_v7(kEpochUs + shared_.scheduler.now_us(), rng_.random()); }
  std::uint32_t endpoint() const { return endpoint_; }

 private:
  template <class T>
  struct Waiting {
    bool finished = false;
    std::optional<Reply<T>> reply;
    Completer<void> caller;
    void end(Reply<T> received) {
      if (!finished) reply.emplace(std::move(received));
      end();
    }
    void end() {
      if (finished) return;
      finished = true;
      if (caller) caller();
    }
  };

  // In a cluster, each call goes to a random node that accepts connections.
  SimNode& choose_node(Protocol protocol) {
    if (shared_.cluster == nullptr) return shared_.node;
    const ClusterAccess& cluster = *shared_.cluster;
    std::vector<SimNode*> nodes =
        protocol == Protocol::kafka && cluster.listeners != nullptr ? *cluster.listeners : cluster.nodes;
    SimNode& first = *nodes.front();
    std::erase_if(nodes, [](const SimNode* node) { return !*node->alive(); });
    return nodes.empty() ? first : *nodes[rng_.below(nodes.size())];
  }

  template <class T>
  void send(SimNode& node, Protocol protocol, Start<T> start, std::shared_ptr<Waiting<T>> waiting) {
    ClientRequest request = [this, start = std::move(start), waiting](SimNode& at, Respond respond) {
      run<T>(at, start, waiting, std::move(respond));
    };
    shared_.network.send_once(endpoint_, kNodeEndpoint, [=, this, &node, request = std::move(request)] {
      if (protocol == Protocol::native && shared_.cluster != nullptr && shared_.cluster->route)
        return shared_.cluster->route(request,
                                      [this, waiting] { shared_.lane.post([waiting] { waiting->end(); }); });
      if (node.up() && *node.alive()) request(node, [](const Delivery& deliver) { deliver(); });
    });
  }
  // The response is dropped if the node dies before it reaches the network.
  template <class T>
  void run(SimNode& node, Start<T> start, std::shared_ptr<Waiting<T>> waiting, Respond respond) {
    node.calls().post([=, this, &node, alive = node.alive()] {
      const std::int64_t before = shared_.log_time_us();
      ++node.open_calls();
      start(node, [=, this, &node, then = respond, ran = false](T value) mutable {
        if (std::exchange(ran, true)) shared_.trace.violate("callbacks run once", "one ran twice");
        --node.open_calls();
        if (!*alive) return;
        node.calls().post([=, this, &node, value = std::move(value), last = std::move(then)]() mutable {
          if (*node.alive() && !node.powered_off())
            last(delivery<T>({std::move(value), before, node.safe_time_us()}, waiting));
        });
      });
    });
  }
  template <class T>
  Delivery delivery(Reply<T> reply, std::shared_ptr<Waiting<T>> waiting) {
    return [this, held = std::make_shared<Reply<T>>(std::move(reply)), waiting] {
      shared_.network.send_once(kNodeEndpoint, endpoint_, [this, held, waiting] {
        shared_.lane.post([held, waiting] { waiting->end(std::move(*held)); });
      });
    };
  }

  ClientContext& shared_;
  const std::uint32_t endpoint_;
  Rng rng_;
};

}  // namespace queen::sim
