#include "app/cluster_settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>

#include "base/core_scrub.h"
#include "base/text.h"
#include "base/time_units.h"
#include "config/address.h"
#include "qlog/format/record.h"
#include "replica/membership.h"

namespace queen::app {
namespace {

using config::Values;

constexpr const char* kPeers = "QUEEN_RAFT_PEERS";
constexpr const char* kListen = "QUEEN_RAFT_LISTEN";
constexpr const char* kToken = "QUEEN_RAFT_TOKEN";
constexpr const char* kJoin = "QUEEN_RAFT_JOIN";
constexpr const char* kForceRecover = "QUEEN_RAFT_FORCE_RECOVER";
constexpr std::array kTlsFiles = {"QUEEN_RAFT_TLS_CERT", "QUEEN_RAFT_TLS_KEY", "QUEEN_RAFT_TLS_CA"};

std::optional<std::uint64_t> parse_id_number(std::string_view digits) {
  std::uint64_t number = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (error != std::errc{} || end != digits.data() + digits.size() || number > replica::kNodeIdMax)
    return std::nullopt;
  return number;
}

Result<NodeId> read_node_id(const Values& values, const std::string& host_name) {
  const std::string value = lower_ascii(trim(values.text("QUEEN_RAFT_NODE_ID")));
  if (value == "ordinal") {
    const auto ordinal = parse_id_number(host_name.substr(host_name.find_last_not_of("0123456789") + 1));
    if (ordinal && *ordinal < replica::kNodeIdMax) return NodeId{*ordinal + 1};
  } else if (const auto id = parse_id_number(value); id && *id > 0) {
    return NodeId{*id};
  }
  return invalid_setting(
      values, "QUEEN_RAFT_NODE_ID",
      fmt::format("must be an integer from 1 to {}, or ordinal if HOSTNAME ends in a number",
                  replica::kNodeIdMax));
}

std::optional<replica::Peer> parse_peer(const std::string& item) {
  const std::size_t equals = item.find('='), slash = item.find('/', equals);
  if (slash == std::string::npos) return std::nullopt;
  const NodeId id{parse_id_number(trim(item.substr(0, equals))).value_or(0)};
  replica::Peer out{id, trim(item.substr(equals + 1, slash - equals - 1)), trim(item.substr(slash + 1))};
  if (id.value == 0 || !config::parse_address(out.raft_address) || !config::parse_address(out.http_address))
    return std::nullopt;
  return out;
}

// Returns the peers by ascending id.
Result<std::vector<replica::Peer>> read_peers(const Values& values, NodeId self) {
  const auto invalid = [&values](const std::string& reason) {
    return invalid_setting(values, kPeers, reason);
  };
  std::vector<replica::Peer> peers;
  for (const std::string& item : list_items(values.text(kPeers))) {
    auto parsed = parse_peer(item);
    if (!parsed)
      return invalid(
          fmt::format("has the item '{}': use id=raft_host:port/http_host:port, with an id from 1 to {}",
                      item, replica::kNodeIdMax));
    if (std::ranges::count(peers, parsed->id, &replica::Peer::id) > 0)
      return invalid(fmt::format("lists node {} twice", parsed->id.value));
    if (std::ranges::count(peers, parsed->raft_address, &replica::Peer::raft_address) > 0)
      return invalid(fmt::format("gives the raft address {} to two nodes", parsed->raft_address));
    peers.push_back(*std::move(parsed));
  }
  if (peers.size() > replica::kMembersMax)
    return invalid(fmt::format("lists {} nodes; the limit is {}", peers.size(), replica::kMembersMax));
  if (std::ranges::count(peers, self, &replica::Peer::id) == 0)
    return invalid(fmt::format("does not list this node (QUEEN_RAFT_NODE_ID is {})", self.value));
  std::ranges::sort(peers, {}, &replica::Peer::id);
  return peers;
}

Result<replica::RaftSettings> read_raft(const Values& values, NodeId self) {
  replica::RaftSettings out;
  out.self = self;
  if (values.is_set(kPeers)) {
    auto peers = read_peers(values, self);
    if (!peers) return std::move(peers).error();
    out.peers = *std::move(peers);
  }
  out.join = values.flag(kJoin);
  if (out.join && out.peers.empty())
    return invalid_setting(values, kJoin, "requires QUEEN_RAFT_PEERS, which supplies this node's addresses");
  out.force_recover = values.is_set(kForceRecover);
  if (out.force_recover && parse_id_number(trim(values.text(kForceRecover))) != self.value)
    return invalid_setting(values, kForceRecover,
                           fmt::format("must be this node's id, {}, or unset", self.value));
  out.heartbeat_us = values.integer("QUEEN_RAFT_HEARTBEAT_MS") * 1000;
  out.election_us = values.integer("QUEEN_RAFT_ELECTION_MS") * 1000;
  if (out.election_us < 2 * out.heartbeat_us) {
    return invalid_setting(
        values, "QUEEN_RAFT_ELECTION_MS",
        fmt::format("must be at least twice QUEEN_RAFT_HEARTBEAT_MS ({})", out.heartbeat_us / 1000));
  }
  out.clock_skew_max_us = values.integer("QUEEN_RAFT_MAX_CLOCK_SKEW_MS") * 1000;
  out.version_check_us = values.integer("QUEEN_RAFT_CLUSTER_VERSION_MS") * 1000;
  out.purge_hold_us = values.integer("QUEEN_RAFT_PURGE_HOLD_S") * kSecondUs;
  out.log_keep = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_LOG_KEEP"));
  out.cache_bytes_max = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_LOG_CACHE_MB")) << 20;
  out.promote_lag_max = static_cast<std::uint64_t>(values.integer("QUEEN_RAFT_PROMOTE_MAX_LAG"));
  return out;
}

Result<std::optional<peer::TlsFiles>> read_tls(const Values& values) {
  const auto is_set = [&values](const char* name) { return values.is_set(name); };
  if (std::ranges::none_of(kTlsFiles, is_set)) return std::optional<peer::TlsFiles>();
  if (const auto missing = std::ranges::find_if_not(kTlsFiles, is_set); missing != kTlsFiles.end()) {
    return Error{Errc::invalid, fmt::format("{} is not set: mutual TLS requires {}, {} and {}", *missing,
                                            kTlsFiles[0], kTlsFiles[1], kTlsFiles[2])};
  }
  return std::optional(peer::TlsFiles{trim(values.text(kTlsFiles[0])), trim(values.text(kTlsFiles[1])),
                                      trim(values.text(kTlsFiles[2]))});
}

// The largest message is an entry, a forwarded command or an ephemeral partition. An entry has one record of
// effects, and the payloads of a batch that its last command may overfill. A command's payloads came in one
// request, and encryption encodes them in base64.
std::uint64_t peer_message_bytes_max(const Values& values) {
  const auto bytes = [&values](const char* name) { return static_cast<std::uint64_t>(values.integer(name)); };
  const std::uint64_t command =
      std::max(bytes("QUEEN_RAFT_ENTRY_MAX_BYTES"), 2 * bytes("QUEEN_MAX_BODY_BYTES"));
  const std::uint64_t partition =
      std::min(bytes("QUEEN_EPHEMERAL_QUEUE_MAX_BYTES"), bytes("QUEEN_EPHEMERAL_MAX_BYTES"));
  return qlog::kRecordBytesMax + bytes("QUEEN_RAFT_BATCH_MAX_BYTES") + std::max(command, partition);
}

Status read_transport(const Values& values, ClusterSettings& out) {
  peer::TcpSettings tcp;
  tcp.self = out.self;
  tcp.listen = trim(values.text(kListen));
  if (tcp.listen.empty()) {
    const std::string& own = std::ranges::find(out.raft->peers, out.self, &replica::Peer::id)->raft_address;
    tcp.listen = (own.starts_with('[') ? "[::]" : "0.0.0.0") + own.substr(own.rfind(':'));
  }
  const auto listen = config::parse_address(tcp.listen);
  if (!listen) return invalid_setting(values, kListen, "must be host:port");
  auto tls = read_tls(values);
  if (!tls) return std::move(tls).error();
  tcp.tls = *std::move(tls);
  tcp.token = trim(values.text(kToken));
  register_secret(tcp.token);
  tcp.message_bytes_max = peer_message_bytes_max(values);
  if (tcp.token.empty() && !tcp.tls && !listen->is_loopback()) {
    out.warnings.push_back(
        {kToken, "",
         fmt::format("not set: anyone who can reach {} can read and change all data", tcp.listen)});
  }
  out.transport = std::move(tcp);
  return {};
}

// Ignoring one of the first three would leave the operator believing that the node replicates.
Status check_local_replicator(const Values& values, ClusterSettings& out) {
  constexpr std::string_view kReason =
      "requires QUEEN_RAFT_REPLICATOR=raft; the local replicator has no peers";
  for (const char* name : {kPeers, kForceRecover})
    if (values.is_set(name)) return invalid_setting(values, name, kReason);
  if (values.flag(kJoin)) return invalid_setting(values, kJoin, kReason);
  for (const config::Row& row : config::engine_rows()) {
    if (std::string_view(row.section) != config::kClusterSection || !values.is_set(row.name)) continue;
    out.warnings.push_back({row.name, config::masked(row, values.text(row.name)),
                            "has no effect, because QUEEN_RAFT_REPLICATOR is local"});
  }
  return {};
}

void warn_about_unused_port(const Values& values, ClusterSettings& out) {
  for (const char* name : {kListen, kToken, kTlsFiles[0], kTlsFiles[1], kTlsFiles[2]})
    if (values.is_set(name))
      out.warnings.push_back({name, "", "has no effect: without QUEEN_RAFT_PEERS there is no peer port"});
}

Status read_replicator(const Values& values, ClusterSettings& out) {
  const std::string replicator = lower_ascii(trim(values.text("QUEEN_RAFT_REPLICATOR")));
  if (replicator.empty() || replicator == "local") return check_local_replicator(values, out);
  if (replicator != "raft" && replicator != "openraft")
    return invalid_setting(values, "QUEEN_RAFT_REPLICATOR", "is not a replicator: use local or raft");
  auto raft = read_raft(values, out.self);
  if (!raft) return std::move(raft).error();
  out.raft = *std::move(raft);
  if (!out.raft->peers.empty()) return read_transport(values, out);
  warn_about_unused_port(values, out);
  return {};
}

}  // namespace

Error invalid_setting(const Values& values, std::string_view name, std::string_view reason) {
  return Error{Errc::invalid, fmt::format("{}={} {}", name, values.text(name), reason)};
}

std::vector<std::string> list_items(const std::string& list) {
  std::vector<std::string> items;
  for (std::size_t at = 0; at < list.size();) {
    const std::size_t end = std::min(list.find(',', at), list.size());
    if (std::string item = trim(list.substr(at, end - at)); !item.empty()) items.push_back(std::move(item));
    at = end + 1;
  }
  return items;
}

Result<ClusterSettings> read_cluster_settings(const Values& values, const std::string& host_name) {
  const auto self = read_node_id(values, host_name);
  if (!self) return self.error();
  ClusterSettings out;
  out.self = *self;
  if (auto status = read_replicator(values, out); !status) return std::move(status).error();
  return out;
}

}  // namespace queen::app
