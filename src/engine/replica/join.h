// Admits a node that was started with --join. See docs/internals/recovery.md. Bytes: docs/formats/raft.md.
//
// The node knows only the address of one member and the token. It first asks for the settings that all nodes
// share, so that it can check its own against them before anything is changed. It then asks to be admitted.
// The leader of group 0 assigns the id in the entry that adds the learner, so two nodes that join at once
// cannot get the same. A repeated request finds the member by its address, and changes nothing.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/async/task.h"
#include "replica/cluster.h"

namespace queen::replica {

struct Joiner {
  NodeId id{};  // 0 = the cluster chooses
  std::string raft_address{}, http_address{};
  std::uint64_t directory_id = 0;  // that its empty directories will get
  std::uint32_t data_version_max = 0;
  bool standby = false;
};
BOOST_DESCRIBE_STRUCT(Joiner, (), (id, raft_address, http_address, directory_id, data_version_max, standby))

struct JoinRequest {
  std::optional<Joiner> joiner{};  // empty = only return the settings
};
BOOST_DESCRIBE_STRUCT(JoinRequest, (), (joiner))

// A setting that must be the same on all nodes, as in the environment.
struct SharedSetting {
  std::string name{}, value{};
};
BOOST_DESCRIBE_STRUCT(SharedSetting, (), (name, value))

struct JoinResponse {
  std::string error{};  // empty = none
  bool retry = false;   // the error may pass by itself
  NodeId id{};
  std::vector<SharedSetting> settings{};
};
BOOST_DESCRIBE_STRUCT(JoinResponse, (), (error, retry, id, settings))

// How long admit_joiner() takes at most.
inline constexpr std::int64_t kAdmissionUs = 5'000'000;

// Makes `joiner` a member of `groups`, which are those that every node has, group 0 first, and which outlive
// the task. If `placed`, the balancer decides whether it votes. The result has no settings; it is durable on
// a majority if it has no error. The task ends on `executor`.
Task<JoinResponse> admit_joiner(std::vector<Cluster*> groups, bool placed, Joiner joiner, Executor& executor);

}  // namespace queen::replica
