// Sends and receives PeerMessages, and keeps those of other clusters out.
#pragma once

#include <atomic>

#include "base/clock.h"
#include "replica/raft/peers/peer_message.h"
#include "replica/raft/settings.h"

namespace queen::replica {

// Thread-safe.
class PeerLinks {
 public:
  // The arguments outlive it.
  PeerLinks(const RaftSettings& settings, Clock& clock);

  // Adopts the cluster id and the addresses of `membership`.
  void set_membership(const Membership& membership);
  void set_address(NodeId node, const std::string& address);
  // While this node is founding a cluster, Probe::founding of other founders must equal `hash`. 0 ends this.
  void set_founding(std::uint64_t hash) { founding_ = hash; }
  void set_phase(Phase phase) { phase_ = phase; }

  // Returns false if the message will never arrive. See PeerMessage::to_directory.
  bool send(NodeId to, PeerMessage::Body body, std::uint64_t to_directory = 0);
  // Checks that a received message is from this cluster, and fills in what the transport knows. Errors:
  // conflict (another cluster), invalid (the sender is older than release 0.1).
  Status accept(NodeId from, PeerMessage& message) const;

  std::uint64_t dropped() const { return dropped_.load(std::memory_order_relaxed); }

 private:
  const RaftSettings& settings_;
  Clock& clock_;
  std::atomic<std::uint64_t> cluster_id_{0}, founding_{0}, dropped_{0};
  std::atomic<Phase> phase_{Phase::running};
};

}  // namespace queen::replica
