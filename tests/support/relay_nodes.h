// Three relays on a network in memory, in virtual time. Nodes 2 and 3 serve group 1, and node 2 leads it.
#pragma once

#include "base/invariant.h"
#include "placement/relay.h"
#include "support/manual_executor.h"

namespace queen::placement {

struct RelayNodes {
  struct Node final : peer::Transport {
    Node(RelayNodes& nodes, NodeId id) : all(nodes), view(std::make_shared<View>(View{id})) {
      view->map = {1, 7, {{{1}, "a:1"}, {{2}, "b:1"}, {{3}, "c:1"}}, {{}, {}}};
      view->reports = {{.id = {2}, .replicas = {{1, true, true, true, 1}}},
                       {.id = {3}, .replicas = {{1, true, true}}}};
      restart();
    }
    void restart() {
      relay =
          Relay::make({[this] { return view; }, *this, all.timers, all.random, Logger(null_log(), "relay")});
      relay->serve(RelayService::http, [this](Relay::Incoming in) { received.push_back(std::move(in)); });
    }

    void start(Handlers given) override { handlers = std::move(given); }
    void set_address(NodeId, std::string) override {}
    void stop() override {}
    bool send(NodeId to, peer::Channel channel, Bytes message) override {
      if (channel == full) return false;
      ++sent;
      if (std::exchange(lose_after, lose_after - 1) == 0 || cut_off || all.node(to.value).cut_off)
        return true;
      all.timers.post([this, to, channel, message = std::move(message)] {
        INVARIANT(all.node(to.value).handlers.on_message(view->self, channel, message).has_value(),
                  "a relay rejects a message of another");
      });
      return true;
    }

    RelayNodes& all;
    std::shared_ptr<View> view;
    Handlers handlers;
    std::optional<peer::Channel> full;
    bool cut_off = false;
    int sent = 0, lose_after = -1;  // messages
    std::deque<Relay::Incoming> received;
    std::unique_ptr<Relay> relay;
  };
  using Outcome = std::optional<RequestResult<Relay::Response>>;

  Node& node(std::uint64_t id) { return nodes.at(id - 1); }
  // Calls from node 1, and lets the request arrive.
  Outcome& call(Bytes request, std::stop_token cancelled = {}) {
    Outcome& out = outcomes.emplace_back();
    start(node(1).relay->call({RelayService::http, 1, std::move(request), clock.mono_us() + 60'000'000,
                               std::move(cancelled)}),
          [&out](RequestResult<Relay::Response> result) { out.emplace(std::move(result)); });
    timers.run_for(10'000);
    return out;
  }

  ManualClock clock;
  ManualExecutor timers{clock};
  SeededRandom random{1};
  std::deque<Outcome> outcomes;
  std::array<Node, 3> nodes{{{*this, {1}}, {*this, {2}}, {*this, {3}}}};
};

}  // namespace queen::placement
