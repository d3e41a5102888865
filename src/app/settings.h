// Converts environment variables into the settings structs of the modules.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "api/api.h"
#include "app/group_settings.h"
#include "app/security_settings.h"
#include "base/result.h"
#include "broker/broker.h"
#include "broker/settings.h"
#include "config/settings.h"
#include "crypto/payload_cipher.h"
#include "http/server.h"
#include "peer/tcp_transport.h"
#include "proxy/settings.h"
#include "sink/config/settings.h"

namespace queen::app {

// Validated settings. Move-only, so that the encryption key is never copied.
struct NodeSettings {
  std::string log_level;
  bool log_json = false;
  http::ServerSettings http;
  SecuritySettings security;
  api::ApiSettings api;
  broker::Settings broker;
  GroupSettings groups;                           // each group adapts `broker` and `transport`
  std::optional<peer::TcpSettings> transport;     // set on a cluster node with a peer list
  std::unique_ptr<crypto::PayloadCipher> cipher;  // null without a key; `api` and `broker` borrow it
  std::optional<sink::SinkSettings> sink;         // set if QUEEN_S3_EMBEDDED is on
  std::optional<proxy::Settings> proxy;           // set if QUEEN_PROXY_EMBEDDED is on
  std::string masked_encryption_key = "<unset>";
  std::string ca_file;                   // SSL_CERT_FILE: extra CA certificates for the S3 client
  std::uint64_t descriptors_max = 1024;  // RLIMIT_NOFILE
  std::int64_t backup_idle_us = 0;       // QUEEN_BACKUP_IDLE_MS
  std::string test_faults;               // QUEEN_TEST_FAULTS, unchecked: see CrashPoints::arm()
  std::int64_t sync_delay_us = 0;        // QUEEN_TEST_FSYNC_DELAY_MS
  std::vector<config::Warning> warnings;
  // (section, "name=value ...") pairs for the startup log. Secrets are masked.
  std::vector<std::pair<std::string, std::string>> summary;
};

// `names` lists all environment variables. Fails with Errc::invalid, naming the variable and its value.
Result<NodeSettings> read_settings(const config::Lookup& environment, const std::vector<std::string>& names,
                                   unsigned cores, const std::string& host_name, std::uint64_t random_bits);

// Returns the definitions of all settings, including the sink's.
std::vector<config::Row> all_rows();

}  // namespace queen::app
