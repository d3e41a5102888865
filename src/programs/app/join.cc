#include "app/join.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/text.h"
#include "broker/directory_lock.h"
#include "config/address.h"
#include "replica/histories/checked_json.h"
#include "wire/binary.h"

namespace queen::app {
namespace {

using replica::JoinRequest, replica::JoinResponse, replica::SharedSetting;

constexpr std::uint16_t kDefaultPeerPort = 7400;

struct JoinedFile {
  std::vector<SharedSetting> settings{};
};
BOOST_DESCRIBE_STRUCT(JoinedFile, (), (settings))

std::string joined_path(const std::string& directory) {
  return directory + "/joined.json";
}

// Returns the value of a setting before a Reader exists, or an empty text.
std::string given_value(const config::Sources& sources, std::string_view name) {
  for (const config::Variables* source : {&sources.flags, &sources.environment, &sources.file})
    if (const auto found = source->find(name); found != source->end() && !trim(found->second).empty())
      return trim(found->second);
  return "";
}

std::string given_value_or(const config::Sources& sources, std::string_view name, std::string fallback) {
  std::string value = given_value(sources, name);
  return value.empty() ? std::move(fallback) : std::move(value);
}

void add_unless_given(config::Sources& sources, const std::vector<SharedSetting>& settings) {
  for (const auto& [name, value] : settings)
    if (given_value(sources, name).empty()) sources.file[name] = value;
}

bool has_group_directory(disk::Disk& disk, const std::string& directory) {
  return std::ranges::any_of(std::array{"/qlog", "/raft", "/groups"},
                             [&](const char* name) { return disk.exists(directory + name).value_or(true); });
}

std::string host_and_port(const std::string& host, std::string_view port) {
  return host.find(':') == std::string::npos ? fmt::format("{}:{}", host, port)
                                             : fmt::format("[{}]:{}", host, port);
}

// Returns the settings that give a node without a peer list its own addresses.
Result<std::vector<SharedSetting>> own_addresses(const config::Sources& sources, const Host& host,
                                                 NodeId id) {
  const http::ServerSettings defaults;
  const std::string bind = given_value_or(sources, "QUEEN_BIND_ADDR", defaults.bind_address);
  const std::string http_port = given_value_or(sources, "PORT", std::to_string(defaults.port));
  const std::string listen =
      given_value_or(sources, "QUEEN_RAFT_LISTEN", host_and_port(bind, std::to_string(kDefaultPeerPort)));
  const auto peer = config::parse_address(listen);
  if (!peer) return Error{Errc::invalid, fmt::format("QUEEN_RAFT_LISTEN={} must be host:port", listen)};

  const bool is_wildcard = peer->host == "0.0.0.0" || peer->host == "::";
  const std::string name = is_wildcard ? given_value_or(sources, "HOSTNAME", host.name) : peer->host;
  const std::string derived =
      fmt::format("{}/{}", host_and_port(name, std::to_string(peer->port)), host_and_port(name, http_port));
  const std::string advertised = given_value_or(sources, "QUEEN_RAFT_ADVERTISE", derived);

  std::vector<SharedSetting> out{{"QUEEN_RAFT_PEERS", fmt::format("{}={}", id.value, advertised)}};
  // Otherwise the peer port binds the address in QUEEN_RAFT_PEERS.
  if (is_wildcard) out.push_back({"QUEEN_RAFT_LISTEN", listen});
  return out;
}

std::vector<SharedSetting> shared_settings(const NodeSettings& settings) {
  const broker::TenantGroups& tenants = settings.groups.tenants;
  std::vector<std::string> pins;
  for (const auto& [tenant, group] : tenants.pins()) pins.push_back(fmt::format("{}={}", tenant, group));

  const qlog::Layout& layout = settings.broker.logs.layout_if_new;
  return {{"QUEEN_RAFT_GROUPS", std::to_string(tenants.count() - (tenants.placed() ? 1 : 0))},
          {"QUEEN_RAFT_REPLICAS", std::to_string(tenants.replicas())},
          {"QUEEN_TENANT_GROUPS", fmt::to_string(fmt::join(pins, ","))},
          {"QUEEN_QLOG_SHARDS", std::to_string(layout.shards)},
          {"QUEEN_QLOG_LANES", std::to_string(layout.lanes)}};
}

// The cluster keeps the addresses with which a node has joined, so a later change would be ignored.
Status check_advertised(const config::Sources& sources, const JoinedFile& joined) {
  const std::string advertised = given_value(sources, "QUEEN_RAFT_ADVERTISE");
  const auto peers = std::ranges::find(joined.settings, "QUEEN_RAFT_PEERS", &SharedSetting::name);
  if (advertised.empty() || peers == joined.settings.end() || peers->value.ends_with("=" + advertised))
    return {};
  return Error{
      Errc::invalid,
      fmt::format("QUEEN_RAFT_ADVERTISE={}: this node has joined as {}; to change that, remove it with "
                  "queenctl cluster remove, and join with a new directory",
                  advertised, peers->value)};
}

// One run of --join.
class Joining {
 public:
  Joining(config::Sources& sources, JoinParts parts) : sources_(sources), parts_(std::move(parts)) {}

  Result<std::optional<std::uint64_t>> run() {
    auto own = settings_with({});
    if (!own) return std::move(own).error();
    const auto log_sink = make_stdout_log(own->log_level, own->log_json);
    Logger log(*log_sink, "boot");
    const auto described = ask_until_answered(*own->transport, JoinRequest(), log);
    if (!described || !*described) return described ? stopped() : described.error();

    const std::vector<SharedSetting>& shared = (*described)->settings;
    own = settings_with(shared);
    if (!own) return std::move(own).error();
    if (auto same = check_shared(*own, shared); !same) return std::move(same).error();

    // A node that could not start must not become a member.
    const auto lock = broker::lock_directory(own->broker.directory, parts_.disk);
    if (!lock) return lock.error();
    if (auto port = peer::listen_tcp(*own->transport, log); !port) return std::move(port).error();

    const replica::Joiner joiner = joiner_of(*own->broker.raft);
    const auto admitted = ask_until_answered(*own->transport, JoinRequest{.joiner = joiner}, log);
    if (!admitted || !*admitted) return admitted ? stopped() : admitted.error();

    if (auto saved = save(own->broker.directory, shared, (*admitted)->id); !saved) return saved.error();
    log.info("joined", {{"node", (*admitted)->id.value}, {"address", joiner.raft_address}});
    return std::optional(joiner.directory_id);
  }

 private:
  static Result<std::optional<std::uint64_t>> stopped() { return std::optional<std::uint64_t>(); }

  bool has_fixed_id() const {
    return !given_value(sources_, "QUEEN_RAFT_NODE_ID").empty() ||
           !given_value(sources_, "QUEEN_RAFT_PEERS").empty();
  }

  // Until the node has its id, its peer list names the one that QUEEN_RAFT_NODE_ID gives.
  Result<NodeSettings> settings_with(const std::vector<SharedSetting>& shared) const {
    config::Sources sources = sources_;
    add_unless_given(sources, shared);
    if (auto added = add_provisional_peers(sources, parts_.host); !added) return std::move(added).error();
    config::Reader in(std::move(sources));
    return read_settings(in, parts_.host);
  }

  static Status check_shared(const NodeSettings& own, const std::vector<SharedSetting>& shared) {
    for (const SharedSetting& setting : shared_settings(own)) {
      const auto theirs = std::ranges::find(shared, setting.name, &SharedSetting::name);
      if (theirs != shared.end() && theirs->value != setting.value)
        return Error{Errc::invalid, fmt::format("--join: {} is '{}' here and '{}' in the cluster; unset it",
                                                setting.name, setting.value, theirs->value)};
    }
    return {};
  }

  replica::Joiner joiner_of(const replica::RaftSettings& raft) const {
    const replica::Peer& self = *std::ranges::find(raft.peers, raft.self, &replica::Peer::id);
    return {.id = has_fixed_id() ? raft.self : NodeId{},
            .raft_address = self.raft_address,
            .http_address = self.http_address,
            .directory_id = parts_.random.secret() | 1,
            .data_version_max = raft.data_version_max,
            .standby = raft.standby};
  }

  // Errors: invalid (another attempt would fail too), unavailable.
  static Result<JoinResponse> ask(const peer::TcpSettings& tcp, const std::string& address,
                                  const JoinRequest& request) {
    const auto bytes = peer::call_as_guest(tcp, address, wire::to_binary(request), 2 * replica::kAdmissionUs);
    if (!bytes) return bytes.error();

    JoinResponse response;
    if (!wire::read_binary(*bytes, response))
      return Error{Errc::invalid, "the response is malformed or needs a newer build"};
    if (!response.error.empty())
      return Error{response.retry ? Errc::unavailable : Errc::invalid, std::move(response.error)};
    return response;
  }

  // Returns nullopt if the node is stopped first.
  Result<std::optional<JoinResponse>> ask_until_answered(const peer::TcpSettings& tcp,
                                                         const JoinRequest& request, Logger& log) const {
    const std::vector<std::string> addresses =
        config::list_items(given_value(sources_, "QUEEN_RAFT_JOIN_ADDR"));
    std::map<std::string, std::string> logged;  // the last error of each address
    do {
      for (const std::string& address : addresses) {
        auto response = ask(tcp, address, request);
        if (response) return std::optional(*std::move(response));

        const std::string& why = response.error().what;
        if (response.error().code == Errc::invalid)
          return Error{Errc::invalid, fmt::format("--join {}: {}", address, why)};
        if (std::exchange(logged[address], why) != why)
          log.warn("waiting_to_join", {{"address", address}, {"reason", why}});
      }
    } while (parts_.pause());
    return std::optional<JoinResponse>();
  }

  Status save(const std::string& directory, std::vector<SharedSetting> settings, NodeId id) {
    settings.push_back({"QUEEN_RAFT_REPLICATOR", "raft"});
    settings.push_back({"QUEEN_RAFT_JOIN", "true"});
    settings.push_back({"QUEEN_RAFT_NODE_ID", std::to_string(id.value)});
    if (given_value(sources_, "QUEEN_RAFT_PEERS").empty()) {
      const auto addresses = own_addresses(sources_, parts_.host, id);
      if (!addresses) return addresses.error();
      settings.insert(settings.end(), addresses->begin(), addresses->end());
    }

    add_unless_given(sources_, settings);
    return replica::save_checked_json(parts_.disk, joined_path(directory), JoinedFile{std::move(settings)});
  }

  config::Sources& sources_;
  JoinParts parts_;
};

// Returns why the request is refused before any group is asked, or an empty text.
std::string refusal_of(const NodeSettings& settings, bool from_loopback, const JoinRequest& request) {
  if (settings.transport->token.empty() && !from_loopback)
    return "this cluster has no QUEEN_RAFT_TOKEN, so nodes can join it only from loopback";
  if (!request.joiner) return "";

  const auto address = config::parse_address(request.joiner->raft_address);
  if (!address || !config::parse_address(request.joiner->http_address))
    return "its addresses must be host:port";
  if (address->is_loopback() && !from_loopback)
    return fmt::format("the members could not reach this node at {}; set --bind or QUEEN_RAFT_ADVERTISE",
                       request.joiner->raft_address);
  return "";
}

}  // namespace

void declare_join_settings(config::Reader& in) {
  const config::Setting& members = in.common().text(
      "QUEEN_RAFT_JOIN_ADDR",
      "The peer address of a running member, or several, comma separated. With an empty data directory, the "
      "node joins that cluster, and takes its id and the settings that all nodes share from it.");
  for (const std::string& address : config::list_items(members.value))
    if (!config::parse_address(address)) in.reject(members, "has the item '{}': use host:port", address);

  const config::Setting& advertised = in.text(
      "QUEEN_RAFT_ADVERTISE",
      "The addresses that a node gives when it joins, as raft_host:port/http_host:port. By default they have "
      "the "
      "host of QUEEN_RAFT_LISTEN or QUEEN_BIND_ADDR, or HOSTNAME for a wildcard, and the peer port is 7400.");
  if (advertised.is_set() && !members.is_set()) in.warn(advertised, "has no effect without --join");
}

Status add_provisional_peers(config::Sources& sources, const Host& host) {
  if (!given_value(sources, "QUEEN_RAFT_PEERS").empty()) return {};

  const std::string host_name = given_value_or(sources, "HOSTNAME", host.name);
  config::Reader id_reader({.flags = {{"QUEEN_RAFT_NODE_ID", given_value(sources, "QUEEN_RAFT_NODE_ID")}}});
  const auto addresses = own_addresses(sources, host, replica::read_node_id(id_reader, host_name));
  if (!addresses) return addresses.error();
  add_unless_given(sources, *addresses);
  return {};
}

Result<bool> add_joined_settings(config::Sources& sources, disk::Disk& disk) {
  const std::string directory = given_value_or(sources, "QUEEN_RAFT_DIR", broker::kDefaultDataDirectory);
  const auto joined = replica::load_checked_json<JoinedFile>(disk, joined_path(directory));
  // The boot reports a directory that cannot be read.
  if (!joined && joined.error().code == Errc::corrupt) return joined.error();
  if (joined && *joined) {
    if (auto same = check_advertised(sources, **joined); !same) return std::move(same).error();
    add_unless_given(sources, (*joined)->settings);
    return false;
  }
  if (given_value(sources, "QUEEN_RAFT_JOIN_ADDR").empty()) return false;

  add_unless_given(sources, {{"QUEEN_RAFT_REPLICATOR", "raft"}});
  sources.flags["QUEEN_RAFT_JOIN"] = "true";
  if (!has_group_directory(disk, directory)) return true;
  if (!given_value(sources, "QUEEN_RAFT_PEERS").empty()) return false;
  return Error{
      Errc::invalid,
      fmt::format("--join: {} has data that did not come from joining; start it with the settings that "
                  "it was created with, or join with an empty directory",
                  directory)};
}

Result<std::optional<std::uint64_t>> join_cluster(config::Sources& sources, JoinParts parts) {
  return Joining(sources, std::move(parts)).run();
}

Task<Bytes> respond_to_joiner(const NodeSettings& settings, std::vector<replica::Cluster*> groups,
                              Executor& executor, bool from_loopback, Bytes request) {
  co_await resume_on(executor);
  JoinRequest asked;
  JoinResponse response;
  response.error = wire::read_binary(request, asked) ? refusal_of(settings, from_loopback, asked)
                                                     : "the request is malformed or needs a newer build";

  if (response.error.empty() && asked.joiner)
    response = co_await replica::admit_joiner(std::move(groups), settings.placement.has_value(),
                                              *asked.joiner, executor);
  if (response.error.empty()) response.settings = shared_settings(settings);
  co_return wire::to_binary(response);
}

}  // namespace queen::app
