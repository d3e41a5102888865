#include "replica/cluster.h"

namespace queen::replica {

std::string_view name_of(Role role) {
  switch (role) {
    case Role::leader:
      return "leader";
    case Role::follower:
      return "follower";
    case Role::learner:
      return "learner";
    case Role::candidate:
      return "candidate";
    case Role::stopped:
      break;
  }
  return "stopped";
}

std::string_view name_of(Problem problem) {
  switch (problem) {
    case Problem::founding:
      return "founding";
    case Problem::joining:
      return "joining";
    case Problem::other_directory:
      return "other_directory";
    case Problem::removed:
      return "removed";
    case Problem::other_cluster:
      return "other_cluster";
    case Problem::unreachable:
      return "unreachable";
    case Problem::log_in_doubt:
      return "log_in_doubt";
    case Problem::disk_stalled:
      return "disk_stalled";
    case Problem::disk_full:
      return "disk_full";
    case Problem::no_leader:
      return "no_leader";
    case Problem::behind:
      return "behind";
    case Problem::stopped:
      return "stopped";
    case Problem::none:
      break;
  }
  return "none";
}

}  // namespace queen::replica
