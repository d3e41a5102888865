#include "app/group_settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <set>

#include "base/text.h"
#include "config/address.h"

namespace queen::app {
namespace {

using broker::TenantGroups;

constexpr const char* kGroups = "QUEEN_RAFT_GROUPS";
constexpr const char* kTenantGroups = "QUEEN_TENANT_GROUPS";
constexpr const char* kApplySkip = "QUEEN_RAFT_APPLY_SKIP";
constexpr std::size_t kDigestChars = 16;

std::optional<std::uint64_t> parse_below(std::string_view digits, std::uint64_t limit) {
  std::uint64_t number = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (error != std::errc{} || end != digits.data() + digits.size() || number >= limit) return std::nullopt;
  return number;
}

Result<TenantGroups> read_tenant_groups(const config::Values& values) {
  const std::string text = trim(values.text(kGroups));
  const std::size_t count = text.empty() ? 1 : parse_below(text, TenantGroups::kGroupsMax + 1).value_or(0);
  if (count == 0)
    return invalid_setting(values, kGroups, fmt::format("must be from 1 to {}", TenantGroups::kGroupsMax));
  TenantGroups groups(count);
  std::set<Uuid> seen;
  for (const std::string& item : list_items(values.text(kTenantGroups))) {
    const std::size_t equals = item.find('=');
    const auto tenant = Uuid::parse(trim(item.substr(0, equals)));
    const auto group = parse_below(trim(item.substr(equals + 1)), count);
    if (!tenant || !group)
      return invalid_setting(
          values, kTenantGroups,
          fmt::format("has the item '{}': use tenant=group, with a UUID and a group from 0 to {}", item,
                      count - 1));
    if (!seen.insert(*tenant).second)
      return invalid_setting(values, kTenantGroups, fmt::format("lists tenant {} twice", tenant->str()));
    groups.pin(tenant->str(), *group);
  }
  return groups;
}

bool add_skip(std::string_view item, GroupSettings& out) {
  std::optional<std::uint64_t> group = 0;
  if (const std::size_t slash = item.find('/'); item.starts_with('g') && slash != std::string_view::npos) {
    group = parse_below(item.substr(1, slash - 1), out.tenants.count());
    item.remove_prefix(slash + 1);
  }
  const std::size_t colon = item.find(':');
  const bool has_digest = colon != std::string_view::npos;
  const EntryIndex index{parse_below(item.substr(0, colon), INT64_MAX).value_or(0)};
  const std::string digest(has_digest ? item.substr(colon + 1) : "");
  const bool is_digest =
      digest.size() == kDigestChars && digest.find_first_not_of("0123456789abcdef") == std::string::npos;
  if (!group || index.value == 0 || (has_digest && !is_digest)) return false;
  out.apply_skip[*group].push_back({index, digest});
  return true;
}

// Each node takes one port for each group, from the listed one on.
Status check_port_ranges(const config::Values& values, const ClusterSettings& cluster, std::size_t count) {
  if (!cluster.transport) return {};
  const auto too_high = [&](const std::string& address) {
    return invalid_setting(values, kGroups,
                           fmt::format("needs {} consecutive ports from {}", count, address));
  };
  if (!config::add_to_port(cluster.transport->listen, count - 1)) return too_high(cluster.transport->listen);
  std::set<std::string> taken;
  for (const replica::Peer& peer : cluster.raft->peers) {
    for (std::size_t group = 0; group < count; ++group) {
      const auto address = config::add_to_port(peer.raft_address, group);
      if (!address) return too_high(peer.raft_address);
      if (!taken.insert(*address).second)
        return invalid_setting(
            values, kGroups,
            fmt::format("gives {} to two nodes: keep the ports in QUEEN_RAFT_PEERS {} apart", *address,
                        count));
    }
  }
  return {};
}

}  // namespace

Result<GroupSettings> read_group_settings(const config::Values& values, const ClusterSettings& cluster) {
  auto tenants = read_tenant_groups(values);
  if (!tenants) return std::move(tenants).error();
  if (auto ports = check_port_ranges(values, cluster, tenants->count()); !ports)
    return std::move(ports).error();
  GroupSettings out{*std::move(tenants), {}};
  out.apply_skip.resize(out.tenants.count());
  for (const std::string& item : list_items(values.text(kApplySkip))) {
    if (!cluster.raft) return invalid_setting(values, kApplySkip, "requires QUEEN_RAFT_REPLICATOR=raft");
    if (!add_skip(lower_ascii(item), out))
      return invalid_setting(
          values, kApplySkip,
          fmt::format("has the item '{}': use [gN/]index[:digest], with a group from 0 to {}, "
                      "an index from 1 and a digest of {} hexadecimal digits",
                      item, out.tenants.count() - 1, kDigestChars));
  }
  return out;
}

broker::Settings broker_of_group(broker::Settings node, const GroupSettings& groups, std::size_t group) {
  node.directory = broker::group_directory(node.directory, group);
  node.logs.maps_limit /= groups.tenants.count();
  node.dedup.bytes_max /= groups.tenants.count();
  if (!node.raft) return node;
  node.raft->group = group;
  node.raft->groups = groups.tenants.count();
  node.raft->apply_skip = groups.apply_skip[group];
  for (replica::Peer& peer : node.raft->peers)
    peer.raft_address = config::add_to_port(peer.raft_address, group).value_or("");
  return node;
}

peer::TcpSettings transport_of_group(peer::TcpSettings node, const GroupSettings& groups, std::size_t group) {
  node.group = static_cast<std::uint16_t>(group);
  node.shared_settings = groups.tenants.fingerprint();
  node.listen = config::add_to_port(node.listen, group).value_or("");
  return node;
}

}  // namespace queen::app
