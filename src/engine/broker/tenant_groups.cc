#include "broker/tenant_groups.h"

#include <fmt/format.h>

#include <set>

#include "base/hash.h"
#include "broker/directory_lock.h"
#include "broker/proxy_tenant.h"
#include "json/writer.h"
#include "wire/json.h"

namespace queen::broker {
namespace {

constexpr std::uint64_t kGroupsFileBytesMax = 16ULL << 20;

std::string groups_file(const std::string& directory) {
  return directory + "/groups.json";
}

std::string encode_groups(const TenantGroups& groups) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("version").number(1).name("groups").number(groups.count());
  if (groups.placed()) out.name("replicas").number(groups.replicas());
  out.name("pins").open('{');
  for (const auto& [tenant, group] : groups.pins()) out.key(tenant).number(group);
  out.close('}');
  const std::string checksum = fmt::format("{:016x}", xxh3_64(text));
  out.name("checksum").text(checksum).close('}');
  return text + "\n";
}

struct GroupsFile {
  std::uint64_t groups = 0, replicas = 0;
  std::vector<std::pair<std::string, std::uint64_t>> pins;
};
BOOST_DESCRIBE_STRUCT(GroupsFile, (), (groups, replicas, pins))

// Parses groups.json, or returns nullopt if it is invalid. The version and the checksum are verified by
// encoding the result again and comparing the texts.
std::optional<TenantGroups> decode_groups(std::string_view text) {
  const auto file = wire::from_json<GroupsFile>(text, "groups.json");
  if (!file || file->groups == 0 || file->groups > TenantGroups::kGroupsMax) return std::nullopt;
  TenantGroups groups(file->groups, file->groups > 1 ? file->replicas : 0);
  for (const auto& [tenant, group] : file->pins)
    if (group < file->groups) groups.pin(tenant, group);
  return encode_groups(groups) == text ? std::optional(groups) : std::nullopt;
}

Error groups_damaged(const std::string& path, std::string_view what) {
  return {Errc::corrupt, fmt::format("{} {}", path, what)};
}

Error other_group_count(const std::string& directory, std::size_t found, std::size_t wanted) {
  return {Errc::invalid,
          fmt::format("{} was created with QUEEN_RAFT_GROUPS={} and cannot be used with {}, because "
                      "tenants would lose sight of their data",
                      directory, found, wanted)};
}

// Returns the error for any change to the assignment of tenants to Raft groups if the groups are or were
// placed on subsets of the nodes. No node then has all groups, so none could check that a tenant which would
// move has no data.
Error other_placement(const std::string& directory, const TenantGroups& found) {
  std::string pins;
  for (const auto& [tenant, group] : found.pins())
    pins += fmt::format("{}{}={}", pins.empty() ? "" : ",", tenant, group);
  return {
      Errc::invalid,
      fmt::format(
          "{} was created with QUEEN_RAFT_REPLICAS={}, QUEEN_RAFT_GROUPS={} and QUEEN_TENANT_GROUPS='{}'; "
          "placement cannot be turned on or off later, and with it none of these can change",
          directory, found.replicas(), found.count() - (found.placed() ? 1 : 0), pins)};
}

// Returns the directories for Raft groups that must exist on every node.
std::vector<std::string> fixed_directories(const std::string& directory, const TenantGroups& groups) {
  if (groups.placed()) return {directory + "/groups"};
  std::vector<std::string> out;
  for (std::size_t group = 1; group < groups.count(); ++group)
    out.push_back(groups.directory_of(directory, group));
  return out;
}

// For a data directory without groups.json, checks that no Raft group under groups/ has data. Only the empty
// directories of an interrupted first start may be there.
Status check_no_other_groups(disk::Disk& disk, const std::string& directory) {
  const auto listed = disk.list(directory + "/groups");
  if (!listed) return listed.error().code == Errc::not_found ? Status{} : listed.error();
  for (const disk::DirEntry& entry : *listed) {
    const auto used = disk.exists(fmt::format("{}/groups/{}/store", directory, entry.name));
    if (entry.directory && !used) return used.error();
    if (entry.directory && *used)
      return groups_damaged(groups_file(directory),
                            fmt::format("is missing, but groups/{} has data", entry.name));
  }
  return {};
}

// Prepares a new data directory for several Raft groups. Their directories are created before groups.json, so
// that a missing directory can later only mean that it was lost.
Status create_groups(disk::Disk& disk, const std::string& directory, const TenantGroups& groups) {
  for (const char* name : {"/qlog", "/raft"}) {
    const auto used = disk.exists(directory + name);
    if (!used) return used.error();
    if (*used)
      return groups.placed() ? other_placement(directory, TenantGroups())
                             : other_group_count(directory, 1, groups.count());
  }

  for (const std::string& path : fixed_directories(directory, groups))
    if (auto made = disk.make_dirs(path); !made) return made;
  for (const std::string& parent : {directory + "/groups", directory})
    if (auto synced = disk.sync_dir(parent); !synced) return synced;
  return save_tenant_groups(disk, directory, groups);
}

}  // namespace

void TenantGroups::pin(const std::string& tenant, std::size_t group) {
  pins_.erase(tenant);
  if (group != group_of(tenant)) pins_.emplace(tenant, group);
}

std::size_t TenantGroups::group_of(std::string_view tenant) const {
  if (count_ == 1 || (placed() && tenant == kProxyTenant)) return 0;
  if (const auto pinned = pins_.find(tenant); pinned != pins_.end()) return pinned->second;
  return placed() ? 1 + xxh3_64(tenant) % (count_ - 1) : xxh3_64(tenant) % count_;
}

std::uint64_t TenantGroups::fingerprint() const {
  std::string text = placed() ? fmt::format("{}/{}", count_, replicas_) : std::to_string(count_);
  for (const auto& [tenant, group] : pins_) text += fmt::format(",{}={}", tenant, group);
  return count_ == 1 ? 0 : xxh3_64(text) | 1;
}

std::string TenantGroups::directory_of(const std::string& directory, std::size_t group) const {
  return group == 0 && !placed() ? directory : fmt::format("{}/groups/g{}", directory, group);
}

Result<std::optional<TenantGroups>> load_tenant_groups(disk::Disk& disk, const std::string& directory) {
  const auto text = disk::read_file(disk, groups_file(directory), kGroupsFileBytesMax);
  if (!text && text.error().code == Errc::not_found) {
    if (auto alone = check_no_other_groups(disk, directory); !alone) return std::move(alone).error();
    return std::optional<TenantGroups>();
  }
  if (!text && text.error().code != Errc::invalid) return text.error();

  auto groups = text ? decode_groups(*text) : std::nullopt;
  if (!groups) return groups_damaged(groups_file(directory), "is damaged or was written by a newer build");

  for (const std::string& path : fixed_directories(directory, *groups)) {
    const auto found = disk.exists(path);
    if (!found) return found.error();
    if (!*found) return groups_damaged(path, "is missing");
  }
  return groups;
}

Status save_tenant_groups(disk::Disk& disk, const std::string& directory, const TenantGroups& groups) {
  return disk::replace_file(disk, groups_file(directory), encode_groups(groups));
}

Result<TenantGroups> claim_groups(disk::Disk& disk, const std::string& directory,
                                  const TenantGroups& groups) {
  const auto lock = lock_directory(directory, disk);
  if (!lock) return lock.error();
  const auto recorded = load_tenant_groups(disk, directory);
  if (!recorded) return recorded.error();

  if (*recorded && ((*recorded)->placed() || groups.placed()) && **recorded != groups)
    return other_placement(directory, **recorded);
  if (*recorded && (*recorded)->count() != groups.count())
    return other_group_count(directory, (*recorded)->count(), groups.count());
  if (*recorded) return **recorded;

  if (groups.count() == 1) return groups;
  if (auto created = create_groups(disk, directory, groups); !created) return std::move(created).error();
  return groups;
}

std::vector<std::string> tenants_leaving(std::size_t group, const TenantGroups& before,
                                         const TenantGroups& after) {
  std::set<std::string> leaving;
  for (const TenantGroups* groups : {&before, &after})
    for (const auto& [tenant, pinned] : groups->pins())
      if (before.group_of(tenant) == group && after.group_of(tenant) != group) leaving.insert(tenant);
  return {leaving.begin(), leaving.end()};
}

}  // namespace queen::broker
