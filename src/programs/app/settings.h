// Collects the settings of the modules, and reads those that span several of them.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "api/api.h"
#include "auth/settings.h"
#include "base/result.h"
#include "broker/broker.h"
#include "broker/settings.h"
#include "broker/tenant_groups.h"
#include "config/reader.h"
#include "connector/service/settings.h"
#include "crypto/payload_cipher.h"
#include "http/server.h"
#include "kafka/settings.h"
#include "peer/tcp_transport.h"
#include "placement/settings.h"
#include "postgres/service/settings.h"
#include "proxy/settings.h"
#include "sink_runtime/config/settings.h"
#include "webhook/settings.h"

namespace queen::app {

struct GroupSettings {
  broker::TenantGroups tenants;
  std::vector<std::vector<replica::EntryToSkip>> apply_skip;  // by group
  std::size_t open_max = 1;  // the most groups on this node, which share its budgets
};

// Validated settings. Move-only, so that the encryption key is never copied.
struct NodeSettings {
  std::string log_level = "info";
  bool log_json = false;
  http::ServerSettings http;
  auth::Settings security;
  api::ApiSettings api;
  broker::Settings broker;
  connector::Settings connectors;
  postgres::NetworkSettings databases;
  webhook::Settings endpoints;
  GroupSettings groups;                           // each group adapts `broker`
  std::optional<placement::Settings> placement;   // set if QUEEN_RAFT_REPLICAS is
  std::optional<peer::TcpSettings> transport;     // set on a cluster node with a peer list
  std::unique_ptr<crypto::PayloadCipher> cipher;  // null without a key; `api` and `broker` borrow it
  std::optional<sink::SinkSettings> sink;         // set if QUEEN_S3_EMBEDDED is on
  std::optional<proxy::Settings> proxy;           // set if QUEEN_PROXY_EMBEDDED is on
  std::optional<kafka::Settings> kafka;           // set if QUEEN_KAFKA_EMBEDDED is on
  bool joins = false;                             // QUEEN_RAFT_JOIN_ADDR is set
  std::string ca_file;                            // SSL_CERT_FILE: extra CA certificates for the S3 client
  std::uint64_t descriptors_max = 1024;           // RLIMIT_NOFILE
  std::int64_t backup_idle_us = 2 * kMinuteUs;
  std::string test_faults;         // QUEEN_TEST_FAULTS, unchecked: see CrashPoints::arm()
  std::int64_t sync_delay_us = 0;  // QUEEN_TEST_FSYNC_DELAY_MS
};

// What defaults are derived from. The initial values give the defaults that the reference shows.
struct Host {
  std::string name;
  unsigned cores = 1;
  std::uint64_t memory_bytes = INT64_MAX;
};

// Declares every setting of the node in `in`. Changes nothing on disk. Errors: invalid, naming the setting.
Result<NodeSettings> read_settings(config::Reader& in, const Host& host);

// Converts the settings of the node into those of one group.
broker::Settings broker_of_group(broker::Settings node, const GroupSettings& groups, std::size_t group);

}  // namespace queen::app
