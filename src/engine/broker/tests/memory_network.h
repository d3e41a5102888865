// Connects the brokers of one process, and lets a test drop or repeat their messages.
#pragma once

#include <array>
#include <functional>
#include <mutex>

#include "base/async/executor.h"
#include "peer/transport.h"

namespace queen::broker::testing {

// For the nodes 1 to 3. Thread-safe.
class MemoryNetwork {
 public:
  struct Packet {
    NodeId from, to;
    peer::Channel channel;
    Bytes bytes;
  };
  // Returns whether the packet is delivered. Runs on the network's thread.
  using Filter = std::function<bool(const Packet&)>;

  explicit MemoryNetwork(Clock& clock) : thread_("network", clock) {}
  peer::Transport& transport(NodeId node) { return endpoints_[node.value - 1]; }
  void set_filter(Filter filter) {
    const std::lock_guard lock(mutex_);
    filter_ = std::move(filter);
  }
  // Delivers a packet, bypassing the filter.
  void inject(Packet packet) {
    thread_.post([this, packet = std::move(packet)] {
      const std::lock_guard lock(mutex_);
      deliver(packet);
    });
  }

 private:
  class Endpoint final : public peer::Transport {
   public:
    Endpoint(MemoryNetwork& network, std::uint64_t id) : network_(network), id_{id} {}
    void start(Handlers started) override {
      const std::lock_guard lock(network_.mutex_);
      handlers = std::move(started);
    }
    void set_address(NodeId, std::string) override {}
    bool send(NodeId to, peer::Channel channel, Bytes message) override {
      network_.thread_.post([&network = network_, packet = Packet{id_, to, channel, std::move(message)}] {
        const std::lock_guard lock(network.mutex_);
        if (!network.filter_ || network.filter_(packet)) network.deliver(packet);
      });
      return true;
    }
    void stop() override { start({}); }

    Handlers handlers;

   private:
    MemoryNetwork& network_;
    const NodeId id_;
  };

  void deliver(const Packet& packet) {
    const auto& on_message = endpoints_[packet.to.value - 1].handlers.on_message;
    if (on_message)
      ignore(on_message(packet.from, packet.channel, packet.bytes), "there is no connection to close");
  }

  std::mutex mutex_;  // guards the filter and the handlers; held while they run
  Filter filter_;
  std::array<Endpoint, 3> endpoints_{{{*this, 1}, {*this, 2}, {*this, 3}}};
  ThreadExecutor thread_;
};

}  // namespace queen::broker::testing
