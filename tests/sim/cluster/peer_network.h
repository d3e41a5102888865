// The network between the nodes of a cluster, and the peer::Transport of each node's process.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <memory>

#include "peer/transport.h"
#include "sim/runtime/trace.h"

namespace queen::sim {

struct PeerFaults {
  std::int64_t delay_us_max = kMsUs;
  std::uint64_t late_permille = 0;    // of messages, which take up to 300 ms
  std::uint64_t broken_permille = 0;  // of messages, which are lost with their connection
  bool hostile = false;               // messages are also reordered, duplicated and lost without notice
  bool operator==(const PeerFaults&) const = default;
};

inline constexpr std::size_t kNodesMax = 7;  // their ids start at 1
// A port stands for a peer::Lane. A node has one for each Raft group, then the relay's, and last its own.
inline constexpr std::size_t kPortsMax = 7, kNodePort = kPortsMax - 1;

class PeerNetwork;

// Receives on a lane of its own, so that messages wait while its process is suspended.
class SimTransport final : public peer::Transport {
 public:
  // Sends nothing while `muted` returns true. The network must outlive it.
  SimTransport(PeerNetwork& network, NodeId self, std::function<bool()> muted, std::size_t port = 0);
  ~SimTransport() override { stop(); }

  void start(Handlers handlers) override;
  void set_address(NodeId /*node*/, std::string /*address*/) override {}
  bool send(NodeId to, peer::Channel channel, Bytes message) override;
  void stop() override;
  void freeze(std::int64_t us);

 private:
  struct Connection {
    std::int64_t last_arrival_us = 0;
    std::int64_t refused_until_us = 0;
    bool open = false;
    bool failing = false;  // on_unreachable is scheduled
  };
  SimTransport*& listener(NodeId node);
  Connection& connection(NodeId to, peer::Channel channel);
  std::int64_t arrival_us(NodeId to, peer::Channel channel);
  void receive_at(std::int64_t at_us, NodeId from, peer::Channel channel, Bytes message);
  void fail(NodeId to, peer::Channel channel, std::int64_t notice_us_max);

  PeerNetwork& network_;
  const NodeId self_;
  const std::size_t port_;
  const std::function<bool()> muted_;
  SimExecutor lane_;
  Handlers handlers_;
  std::array<std::array<Connection, peer::kChannels>, kNodesMax> connections_{};
};

class PeerNetwork {
 public:
  // `clock` shows virtual time. The arguments must outlive the network.
  PeerNetwork(Scheduler& scheduler, SimClock& clock, Trace& trace)
      : scheduler_(scheduler), clock_(clock), trace_(trace), rng_(scheduler.rng().next(), "peers") {}

  PeerFaults faults;
  // If set, nodes may refuse each other's messages for that reason, and stop until an operator chooses.
  bool histories_may_differ = false;
  // By port: observes every message that a node sends, even if it is then lost. May be empty.
  std::array<std::function<void(NodeId from, NodeId to, peer::Channel, const Bytes&)>, kPortsMax> on_send;

  // For `us`, messages in one direction are lost, including those in flight.
  void cut(NodeId from, NodeId to, std::int64_t us);
  // For `us`, messages in one direction of one channel wait, as TCP makes them during a short outage.
  void hold(NodeId from, NodeId to, peer::Channel channel, std::int64_t us);
  bool is_cut(NodeId from, NodeId to) { return scheduler_.now_us() < link(from, to).cut_until_us; }
  // Ends all faults. Messages that are already late stay so.
  void heal();

 private:
  friend class SimTransport;
  struct Link {
    std::int64_t cut_until_us = 0;
    std::array<std::int64_t, peer::kChannels> held_until_us{};
  };
  Link& link(NodeId from, NodeId to) { return links_.at(from.value - 1).at(to.value - 1); }
  bool happens(std::uint64_t permille) { return permille > 0 && rng_.below(1000) < permille; }

  Scheduler& scheduler_;
  SimClock& clock_;
  Trace& trace_;
  Rng rng_;
  std::array<std::array<Link, kNodesMax>, kNodesMax> links_{};
  std::array<std::array<SimTransport*, kNodesMax>, kPortsMax> listeners_{};  // null while a node is down
};

}  // namespace queen::sim
