// The routes that describe the cluster and change its membership.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/common/context.h"
#include "json/writer.h"
#include "replica/cluster.h"

namespace queen::api {

// Returns this node's view of the cluster. A node with the local replicator is the only voter of its own.
replica::ClusterStatus cluster_status(Context& context);
// The same, but a node that has not joined a cluster yet lists itself.
replica::ClusterStatus status_with_self(Context& context);

// What the leader knows about a member, as of now.
struct MemberView {
  std::optional<std::uint64_t> matched, lag;  // entries; empty if this node has no view from a leader
  std::optional<std::int64_t> last_ack_ms;    // includes the age of the view
  bool live = false, other_directory = false;
};
MemberView member_view(const replica::ClusterStatus& status, NodeId id);

void write_node_id(JsonWriter& out, NodeId id);  // null for 0
void write_voters(JsonWriter& out, const replica::Membership& membership);

// Responds to other nodes' requests for this node's status, until `context` is destroyed.
void serve_node_status(const SharedContext& context);

void handle_raft_status(const SharedContext& context, Inbound inbound);
void handle_raft_members(const SharedContext& context, Inbound inbound);
void handle_raft_liveness(const SharedContext& context, Inbound inbound);

void handle_membership(const SharedContext& context, Inbound inbound);
void handle_add_learner(const SharedContext& context, Inbound inbound);
void handle_promote(const SharedContext& context, Inbound inbound);
void handle_set_voters(const SharedContext& context, Inbound inbound);
void handle_remove_member(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
