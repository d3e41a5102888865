// Converts the QUEEN_RAFT_* variables that describe a cluster into the settings of the replicator and its
// port.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "config/settings.h"
#include "peer/tcp_transport.h"
#include "replica/raft/settings.h"

namespace queen::app {

struct ClusterSettings {
  NodeId self;
  std::optional<replica::RaftSettings> raft;   // unset with the local replicator
  std::optional<peer::TcpSettings> transport;  // set if there is a peer list
  std::vector<config::Warning> warnings;
};

// Fails with Errc::invalid, naming the variable and its value.
Result<ClusterSettings> read_cluster_settings(const config::Values& values, const std::string& host_name);

// Returns the error `<name>=<value> <reason>`.
Error invalid_setting(const config::Values& values, std::string_view name, std::string_view reason);
// Splits a comma-separated list, trims the items and drops the empty ones.
std::vector<std::string> list_items(const std::string& list);

}  // namespace queen::app
