// Which nodes are serving, and which of them owns a partition. Not thread-safe; times are monotonic.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string_view>
#include <vector>

#include "ephemeral/cluster/calls.h"
#include "peer/node_id.h"

namespace queen::ephemeral {

class Owners {
 public:
  // A node that has not been heard for `ttl_us` is no longer serving.
  Owners(NodeId self, std::int64_t ttl_us) : self_(self), ttl_us_(ttl_us) {}

  // The members of the first list that is not empty are assumed to be serving, and to hold partitions of this
  // node, until they respond or a call to them fails. Otherwise a starting node would own everything.
  void set_members(const std::vector<NodeId>& members, std::int64_t now_us);
  void on_heard(NodeId from, const Presence& presence, std::int64_t now_us);
  void on_call_failed(NodeId to);
  // This node will own nothing from now on.
  void leave() { leaving_ = true; }
  // Recomputes serving() after the calls above or the passage of time. Returns true if it changed.
  bool update(std::int64_t now_us);

  std::vector<NodeId> other_members() const;
  bool self_serving() const { return member_ && !leaving_; }
  const std::vector<NodeId>& serving() const { return serving_; }  // ascending
  // Chooses among serving() by rendezvous hashing, so a change moves only the partitions of the node that
  // came or went. Returns 0 if no node is serving.
  NodeId owner_of(const QueueName& name, std::string_view partition) const;
  // Returns true while another node is handing partitions over, for at most kHandOverWaitUs.
  bool awaits_hand_over(std::int64_t now_us) const;
  static constexpr std::int64_t kHandOverWaitUs = 1'000'000;

 private:
  struct Peer {
    std::optional<Presence> presence;  // the latest one
    std::int64_t serving_until_us = INT64_MIN, awaited_until_us = INT64_MIN;
  };

  const NodeId self_;
  const std::int64_t ttl_us_;
  bool has_members_ = false, member_ = false, leaving_ = false;
  std::map<NodeId, Peer> peers_;
  std::vector<NodeId> serving_;
};

}  // namespace queen::ephemeral
