#include "app/settings.h"

#include <filesystem>
#include <set>

#include "app/exposure.h"
#include "app/join.h"
#include "base/text.h"
#include "broker/directory_lock.h"
#include "config/address.h"
#include "config/report.h"
#include "disk/disk.h"
#include "qlog/format/record.h"

namespace queen::app {
namespace {

using config::kMsAsUs, config::Reader, config::Setting;

constexpr std::size_t kDigestChars = 16;

// Returns the number of groups for tenants if QUEEN_RAFT_GROUPS is not set. A data directory with placement
// keeps the number that it was created with, because the default was 1 in release 0.2.
std::size_t default_group_count(Reader& in) {
  if (config::parse_number(in.other("QUEEN_RAFT_REPLICAS"), 1, INT64_MAX) == std::nullopt) return 1;

  std::string directory = in.other("QUEEN_RAFT_DIR");
  if (directory.empty()) directory = broker::kDefaultDataDirectory;
  // The boot reports a file that cannot be read.
  const auto recorded = broker::load_tenant_groups(*disk::make_posix_disk(), directory);
  const bool is_placed = recorded && *recorded && (*recorded)->placed();
  return is_placed ? (*recorded)->count() - 1 : placement::kDefaultGroups;
}

void read_tenant_groups(Reader& in, NodeSettings& node) {
  in.section("Node and data directory");
  broker::TenantGroups& out = node.groups.tenants;
  std::size_t count = default_group_count(in);
  const Setting& groups =
      in.integer(count, "QUEEN_RAFT_GROUPS", {1, broker::TenantGroups::kGroupsMax},
                 "Number of independent Raft groups over which the tenants are spread. "
                 "Must be the same on every node, and cannot be changed later. With QUEEN_RAFT_REPLICAS the "
                 "default is 8, or what the data directory was created with.");
  node.placement = placement::read_settings(in, count);
  if (node.placement && !groups.is_set() && count != placement::kDefaultGroups)
    in.warn(groups, fmt::format("set it to {} on every node, as this cluster was created with; a node that "
                                "has lost its data directory would otherwise use {} and be refused",
                                count, placement::kDefaultGroups));
  const std::size_t first = node.placement ? 1 : 0;  // after the directory group
  count += first;
  if (count > broker::TenantGroups::kGroupsMax)
    in.reject(in["QUEEN_RAFT_GROUPS"], "must be below {} with QUEEN_RAFT_REPLICAS",
              broker::TenantGroups::kGroupsMax);
  out = broker::TenantGroups(count, node.placement ? node.placement->replicas : 0);
  node.groups.open_max = node.placement ? node.placement->replicas_max + 1 : count;
  in.section("Node and data directory");
  const Setting& pins =
      in.text("QUEEN_TENANT_GROUPS",
              "Assigns tenants to Raft groups, as tenant=group,... Other tenants are assigned by a hash. "
              "Must be the same on every node. A tenant that has data cannot move.");
  std::set<Uuid> seen;
  for (const std::string& item : config::list_items(pins.value)) {
    const std::size_t equals = item.find('=');
    const auto tenant = Uuid::parse(trim(item.substr(0, equals)));
    const auto group = config::parse_number(trim(item.substr(equals + 1)), first, count - 1);
    if (!tenant || !group)
      return in.reject(pins, "has the item '{}': use tenant=group, with a UUID and a group from {} to {}",
                       item, first, count - 1);
    if (!seen.insert(*tenant).second) in.reject(pins, "lists tenant {} twice", tenant->str());
    out.pin(tenant->str(), *group);
  }
}

bool add_skip(std::string_view item, GroupSettings& out) {
  std::optional<std::uint64_t> group = 0;
  if (const std::size_t slash = item.find('/'); item.starts_with('g') && slash != std::string_view::npos) {
    group = config::parse_number(item.substr(1, slash - 1), 0, out.tenants.count() - 1);
    item.remove_prefix(slash + 1);
  }
  const std::size_t colon = item.find(':');
  const bool has_digest = colon != std::string_view::npos;
  const EntryIndex index{config::parse_number(item.substr(0, colon), 1, INT64_MAX - 1).value_or(0)};
  const std::string digest(has_digest ? item.substr(colon + 1) : "");
  const bool is_digest =
      digest.size() == kDigestChars && digest.find_first_not_of("0123456789abcdef") == std::string::npos;
  if (!group || index.value == 0 || (has_digest && !is_digest)) return false;
  out.apply_skip[*group].push_back({index, digest});
  return true;
}

void read_apply_skip(Reader& in, GroupSettings& out) {
  const Setting& skips =
      in.text("QUEEN_RAFT_APPLY_SKIP",
              "Entries that no node can apply, as [gN/]index[:digest],... At startup each is discarded, with "
              "the later commands of its term. Set the same value on every node.");
  out.apply_skip.resize(out.tenants.count());
  for (const std::string& item : config::list_items(skips.value))
    if (!add_skip(lower_ascii(item), out))
      in.reject(skips,
                "has the item '{}': use [gN/]index[:digest], with a group from 0 to {}, an index from 1 and "
                "a digest of {} hexadecimal digits",
                item, out.tenants.count() - 1, kDigestChars);
}

// The largest message is an entry, a forwarded command or an ephemeral partition. An entry has one record of
// effects, and the payloads of a batch that its last command may overfill. A command's payloads came in one
// request, and encryption encodes them in base64.
std::uint64_t peer_message_bytes_max(const NodeSettings& node) {
  const std::uint64_t command = std::max(node.broker.entry_bytes_max, 2 * node.http.body_bytes_max);
  // A partition may come from a node with more memory, whose default budget is not lowered.
  const std::int64_t budget =
      std::max(node.api.ephemeral.node_bytes_max, ephemeral::Settings().node_bytes_max);
  const auto partition = static_cast<std::uint64_t>(std::min(node.api.ephemeral.queue_bytes_max, budget));
  return qlog::kRecordBytesMax + node.broker.batch_bytes_max + std::max(command, partition);
}

std::optional<peer::TlsFiles> read_peer_tls(Reader& in) {
  peer::TlsFiles tls;
  const Setting& certificate = in.text(
      tls.certificate, "QUEEN_RAFT_TLS_CERT",
      "PEM file with this node's certificate, for mutual TLS on the peer port. Requires the next two.");
  const Setting& key =
      in.text(tls.key, "QUEEN_RAFT_TLS_KEY", "PEM file with the private key of that certificate.");
  const Setting& ca =
      in.text(tls.ca, "QUEEN_RAFT_TLS_CA", "PEM file with the CA that signed the certificates of all nodes.");
  if (!certificate.is_set() && !key.is_set() && !ca.is_set()) return std::nullopt;
  for (const Setting* file : {&certificate, &key, &ca})
    if (!file->is_set())
      in.fail("{} is not set: mutual TLS requires {}, {} and {}", file->name, certificate.name, key.name,
              ca.name);
  return tls;
}

void check_http_address(Reader& in, const std::string& advertised) {
  const Setting& bind = in["QUEEN_BIND_ADDR"];
  const auto address = config::parse_address(advertised);
  if (bind.is_set() || !address || address->is_loopback()) return;
  in.warn(bind,
          fmt::format("only this machine can connect, but QUEEN_RAFT_PEERS sends clients to {}; set it to "
                      "that host, or to 0.0.0.0",
                      advertised));
}

void read_transport(Reader& in, NodeSettings& out) {
  peer::TcpSettings& tcp = out.transport.emplace();
  tcp.self = out.broker.raft->self;
  tcp.message_bytes_max = peer_message_bytes_max(out);
  for (const replica::Peer& peer : out.broker.raft->peers) {
    if (peer.id != tcp.self) continue;
    tcp.listen = peer.raft_address;
    check_http_address(in, peer.http_address);
  }

  const Setting& listen = in.text(
      "QUEEN_RAFT_LISTEN",
      "host:port that the peer port binds. Defaults to this node's address in QUEEN_RAFT_PEERS.", tcp.listen);
  tcp.listen = listen.value;
  tcp.token =
      trim(in.common().secret("QUEEN_RAFT_TOKEN",
                              "Secret of at least 16 bytes with which nodes authenticate each other. Must be "
                              "the same on every node."));
  in.check_length("QUEEN_RAFT_TOKEN", tcp.token);
  tcp.tls = read_peer_tls(in);
  if (!config::parse_address(tcp.listen)) in.reject(listen, "must be host:port");
}

// Call it after the modules have declared their settings of the section Cluster.
void read_cluster(Reader& in, NodeSettings& out) {
  in.section("Node and data directory");
  bool replicated = false;
  in.common().choice(
      replicated, "QUEEN_RAFT_REPLICATOR",
      {"a replicator", {{"local", false}, {"raft", true}, {"openraft", true}}},
      "local: a single node. raft (or openraft): a member of a cluster. Fixed when the data directory "
      "is created.");
  const std::uint64_t group_bytes = out.broker.memory.limit_bytes / out.groups.open_max;
  out.broker.raft = replica::read_raft_settings(in, out.api.node_name, group_bytes);
  out.api.node_id = out.broker.raft->self;
  in.section("Cluster");
  if (out.placement) out.broker.raft->snapshot_bytes_per_s = 64 << 20;
  in.integer(out.broker.raft->snapshot_bytes_per_s, "QUEEN_RAFT_SNAPSHOT_MB_PER_S",
             {0, 1 << 20, config::kMiBAsBytes},
             "How much of a snapshot this node fetches in a second, for each Raft group. 0 = no limit. With "
             "QUEEN_RAFT_REPLICAS the default is 64.");
  const bool has_peers = !out.broker.raft->peers.empty();
  for (const Setting& ignored : in.only_if(has_peers, [&] { read_transport(in, out); }))
    in.warn(ignored, "has no effect: without QUEEN_RAFT_PEERS there is no peer port");
  if (!has_peers) out.transport.reset();
  read_apply_skip(in, out.groups);
  declare_join_settings(in);
  out.joins = in["QUEEN_RAFT_JOIN_ADDR"].is_set();
  out.broker.raft->placed = out.placement.has_value();
  if (out.placement && !has_peers) in.reject(in["QUEEN_RAFT_REPLICAS"], "requires QUEEN_RAFT_PEERS");
  if (out.broker.raft->standby && !out.broker.raft->join)
    in.reject(in["QUEEN_RAFT_STANDBY"], "requires --join, because the founders of a cluster vote");
  if (replicated) return;

  out.broker.raft.reset();
  // Ignoring one of these would leave the operator believing that the node replicates.
  for (const char* name : {"QUEEN_RAFT_JOIN_ADDR", "QUEEN_RAFT_PEERS", "QUEEN_RAFT_APPLY_SKIP"})
    if (in[name].is_set())
      in.reject(in[name], "requires QUEEN_RAFT_REPLICATOR=raft; the local replicator has no peers");
  for (const Setting& setting : in.settings())
    if (setting.section == "Cluster" && setting.is_set())
      in.warn(setting, "has no effect, because QUEEN_RAFT_REPLICATOR is local");
}

// Lanes have no effect on shared logs. A directory or a cluster that was created with both keeps that layout,
// which a new member must match, so only a new single node can be refused.
void check_log_layout(Reader& in, const broker::Settings& broker) {
  const qlog::Layout& layout = broker.logs.layout_if_new;
  if (layout.shards == 0 || layout.lanes == 1) return;
  const std::string reason = fmt::format("has no effect with QUEEN_QLOG_SHARDS={}", layout.shards);
  std::error_code ignored;  // the boot reports a directory that cannot be read
  if (!broker.raft && !std::filesystem::exists(broker.directory + "/qlog", ignored))
    in.reject(in["QUEEN_QLOG_LANES"], "{}; unset one of them", reason);
  in.warn(in["QUEEN_QLOG_LANES"], reason);
}

// Only the cipher keeps a copy of the keys.
void read_encryption_keys(Reader& in, NodeSettings& out) {
  in.section("Security");
  std::string key = trim(
      in.common().secret("QUEEN_ENCRYPTION_KEY",
                         "Key of 64 hex digits that encrypts the payloads of queues with encryptionEnabled. "
                         "Every node needs it. If unset, those queues reject messages.",
                         Setting::Type::key));
  const std::string_view list = in.secret(
      "QUEEN_ENCRYPTION_OLD_KEYS",
      "Up to 8 keys, comma separated, that only decrypt, for key rotation. Requires QUEEN_ENCRYPTION_KEY.",
      Setting::Type::key);
  if (key.empty() && !list.empty()) in.fail("QUEEN_ENCRYPTION_OLD_KEYS requires QUEEN_ENCRYPTION_KEY");
  if (key.empty()) return;
  in["QUEEN_ENCRYPTION_KEY"].value = config::masked(key);
  auto cipher = crypto::PayloadCipher::from_hex(key);
  crypto::wipe(key);
  if (!cipher) return in.fail("QUEEN_ENCRYPTION_KEY is invalid: {}", cipher.error().what);
  out.cipher = std::move(*cipher);
  out.api.cipher = out.broker.cipher = out.cipher.get();

  constexpr std::string_view kSeparators = ", \t\r\n";
  std::size_t begin = 0;
  for (int number = 1; (begin = list.find_first_not_of(kSeparators, begin)) != list.npos; ++number) {
    const std::string_view old_key = list.substr(begin, list.find_first_of(kSeparators, begin) - begin);
    if (const Status added = out.cipher->add_key(old_key); !added)
      in.fail("QUEEN_ENCRYPTION_OLD_KEYS is invalid: key {}: {}", number, added.error().what);
    begin += old_key.size();
  }
}

void read_access(Reader& in, NodeSettings& out) {
  out.security = auth::read_settings(in, out.api.node_name, out.http.bind_address);
  out.proxy = proxy::read_settings(in, out.http.port, out.broker.directory);
  if (out.proxy) out.proxy->control.cell_id = out.api.cell_id;
  if (out.proxy) out.proxy->node_accepts_jwts = out.security.jwt.has_value();
  const bool has_group_roles = (out.security.jwt && !out.security.jwt->tokens.claims.group_roles.empty()) ||
                               (out.proxy && !out.proxy->users.group_roles.empty());
  if (has_group_roles != out.security.oidc.has_value())
    in.fail(
        "single sign-on needs QUEEN_OIDC_ISSUER, and QUEEN_OIDC_ROLES or the proxy with "
        "QUEEN_PROXY_OIDC_ROLES");
  if (!out.security.jwt) return;
  if (out.api.tenancy_header && out.security.jwt->tokens.claims.tenant_claim.empty())
    in.warn(in["JWT_TENANT_CLAIM"], "unset, so any token may name any tenant in x-queen-tenant");
  if (out.proxy && !out.proxy->port)
    in.warn(in["JWT_ENABLED"], "it has no effect, because the proxy replaces the broker on PORT");
}

// A request needs room for its body, for what that decompresses to, and for the bookkeeping of its messages.
void derive_request_limits(NodeSettings& out) {
  const auto limit = [&out](std::uint64_t body_bytes_max, std::uint64_t parts_of_memory) {
    constexpr std::uint64_t kMemoryBytesMax = 4ULL << 30, kOverheadBytes = 8 << 20;
    return std::max(2 * body_bytes_max + kOverheadBytes,
                    std::min(out.broker.memory.limit_bytes, kMemoryBytesMax) / parts_of_memory);
  };
  const bool only_proxied_tenants = out.proxy && !out.security.jwt && !out.api.tenancy_header;
  out.http.request_bytes_max = limit(out.http.body_bytes_max, 4);
  out.http.tenant_request_bytes_max =
      limit(only_proxied_tenants ? out.proxy->gateway.body_bytes_max : out.http.body_bytes_max, 8);
  if (out.proxy) out.proxy->gateway.response_budget_bytes = out.api.responses->bytes_max();
}

void check_lake_directory(Reader& in, const NodeSettings& node) {
  const Setting& setting = in["QUEEN_LAKE_DIR"];
  if (node.broker.raft)
    in.reject(setting,
              "is for a single node, but QUEEN_RAFT_REPLICATOR is raft: give a cluster a bucket, as "
              "s3://BUCKET/PREFIX");
  std::error_code ignored;  // the boot reports a directory that cannot be read
  const std::string lake = node.sink->environment->bucket + "/";
  const std::string data =
      std::filesystem::weakly_canonical(std::filesystem::absolute(node.broker.directory, ignored), ignored) /
      "";
  if (!data.empty() && (lake.starts_with(data) || data.starts_with(lake)))
    in.reject(setting, "overlaps the data directory {}: choose a place beside it", data);
}

// Returns true if the reader's error is that of a setting that QUEEN_S3_EMBEDDED has turned on.
bool read_sink(Reader& in, unsigned cores, NodeSettings& out) {
  in.section("S3 sink");
  const bool has_lake = !in.other("QUEEN_LAKE_DIR").empty();
  bool enabled = has_lake;
  const Setting& embedded = in.boolean(enabled, "QUEEN_S3_EMBEDDED", "Starts the S3 sink on this node.");
  const sink::SettingsContext context{out.api.node_id.value, cores, out.api.node_name,
                                      out.broker.memory.limit_bytes};
  const bool was_valid = in.status().has_value();
  for (const Setting& ignored : in.only_if(enabled, [&] { out.sink = sink::read_settings(in, context); }))
    in.warn(ignored, "QUEEN_S3_EMBEDDED is off, so no queue is exported to S3");
  if (!enabled)
    out.sink.reset();
  else if (!out.proxy && !out.sink->environment)
    in.warn(embedded, "QUEEN_S3_QUEUES is empty, so it selects no queue for export to S3");
  if (enabled && has_lake && in.status()) {
    if (out.sink->environment->is_directory()) check_lake_directory(in, out);
    if (out.cipher)
      in.warn(in["QUEEN_LAKE_DIR"], "the lake holds the payloads of encrypted queues as plaintext");
  }
  return !has_lake && was_valid && !in.status();
}

// The internal limits that end-to-end tests change in order to reach them, or to stay clear of them.
void read_test_limits(Reader& in, NodeSettings& out) {
  in.section("Tests only");
  in.integer(out.backup_idle_us, "QUEEN_TEST_BACKUP_IDLE_MS", {100, 86'400'000, kMsAsUs},
             "A backup that its client does not read for this long is abandoned.");
  in.integer(out.http.write_timeout_us, "QUEEN_TEST_HTTP_WRITE_TIMEOUT_MS", {100, 3'600'000, kMsAsUs},
             "A connection is closed if the client stops reading a response for this long.");
  in.integer(out.broker.disk_check_us, "QUEEN_TEST_DISK_CHECK_MS", {10, 60'000, kMsAsUs},
             "Interval between checks of disk and memory usage.");

  broker::MemorySettings& memory = out.broker.memory;
  const Setting& high = in.percent(memory.high_pct, "QUEEN_TEST_MEMORY_HIGH_PCT",
                                   "Share of the memory limit at which writes that add data are rejected.");
  memory.low_pct = std::min(memory.low_pct, memory.high_pct);
  const Setting& low = in.percent(memory.low_pct, "QUEEN_TEST_MEMORY_LOW_PCT",
                                  "Share of the memory limit below which writes are accepted again.");
  if (memory.low_pct > memory.high_pct) in.reject(low, "must not exceed {}={}", high.name, high.value);
}

void read_fault_injection(Reader& in, NodeSettings& out) {
  in.section("Tests only");
  in.text(out.test_faults, "QUEEN_TEST_FAULTS",
          "Crash points, as point[:n],... The process kills itself the n-th time it reaches one.");
  in.integer(out.sync_delay_us, "QUEEN_TEST_FSYNC_DELAY_MS", {0, 60'000, kMsAsUs},
             "Delay added to every log fsync.");
  std::string name;
  in.text(name, "QUEEN_TEST_FAILING_PARTITION",
          "An entry that creates a partition of this name cannot be applied.");
  if (name.empty()) return;
  out.broker.apply_fault = [name](const machine::Entry& entry) -> Status {
    for (const machine::Effect& effect : entry.effects)
      if (const auto* create = std::get_if<machine::PartitionCreate>(&effect);
          create && create->partition == name)
        return Error{Errc::corrupt, "the entry creates the partition of QUEEN_TEST_FAILING_PARTITION"};
    return {};
  };
}

}  // namespace

Result<NodeSettings> read_settings(Reader& in, const Host& host) {
  NodeSettings out;
  in.section("Server");
  const Setting& filter = in.common().text(
      out.log_level, "LOG_LEVEL", "Log filter: a comma-separated list of level and target=level items.");
  if (!is_log_filter(out.log_level))
    in.reject(filter, "has an unknown level: use trace, debug, info, warn or error");
  in.boolean(out.log_json, "QUEEN_LOG_JSON", "Write each log line as a JSON object.");
  out.ca_file = in.other("SSL_CERT_FILE");
  for (const char* name : {"QUEEN_TOKEN", "QUEEN_TOKEN_FILE"}) in.other(name);  // queenctl's

  read_tenant_groups(in, out);
  out.broker = broker::read_settings(in, host.memory_bytes, out.groups.open_max);
  out.api = api::read_settings(in, out.broker.memory.limit_bytes);
  out.http = http::read_settings(in, host.cores, out.broker.memory.limit_bytes);
  out.api.responses = out.broker.responses;
  out.api.body_bytes_max = out.http.body_bytes_max;
  out.api.node_name = in.other("HOSTNAME");
  if (out.api.node_name.empty()) out.api.node_name = host.name;
  read_cluster(in, out);
  check_log_layout(in, out.broker);
  read_encryption_keys(in, out);
  read_access(in, out);
  const bool sink_is_invalid = read_sink(in, host.cores, out);
  in.section("Connectors");
  out.connectors = connector::read_settings(in);
  out.databases = postgres::read_settings(in);
  out.endpoints = webhook::read_settings(in);
  out.kafka = kafka::read_settings(in);
  if (out.kafka && out.api.node_id.value > kafka::kBrokerIdMax)
    in.reject(in["QUEEN_RAFT_NODE_ID"], "must be at most {} for Kafka clients", kafka::kBrokerIdMax);
  refuse_unsafe_settings(in, out);
  read_test_limits(in, out);
  read_fault_injection(in, out);
  if (auto status = in.finish(); !status) {
    // The prefix says why the setting is read at all, and so how to start without the sink.
    if (sink_is_invalid) status.error().what.insert(0, "QUEEN_S3_EMBEDDED=true: ");
    return std::move(status).error();
  }
  derive_request_limits(out);
  out.api.open_ports = open_ports(out);
  out.api.effective = config::shareable_values(in);
  return out;
}

broker::Settings broker_of_group(broker::Settings node, const GroupSettings& groups, std::size_t group) {
  node.directory = groups.tenants.directory_of(node.directory, group);
  node.logs.maps_limit /= groups.open_max;
  node.recent_bytes_max /= groups.open_max;
  node.dedup.bytes_max /= groups.open_max;
  node.memory.consumer_bytes_max /= groups.open_max;
  if (!node.raft) return node;
  node.raft->group = group;
  node.raft->groups = groups.tenants.count();
  node.raft->apply_skip = groups.apply_skip[group];
  return node;
}

}  // namespace queen::app
