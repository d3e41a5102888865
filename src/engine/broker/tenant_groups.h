// Assigns tenants to Raft groups, and keeps that assignment in groups.json of the data directory. Bytes:
// docs/formats/raft.md. Error texts are written for the operator.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "disk/disk.h"

namespace queen::broker {

class TenantGroups {
 public:
  static constexpr std::size_t kGroupsMax = 64;
  // `count` is the number of Raft groups, 1 to kGroupsMax. If `replicas` is not 0, each group is placed on
  // that many nodes, except for group 0, which then holds only the proxy's reserved tenant.
  explicit TenantGroups(std::size_t count = 1, std::size_t replicas = 0)
      : count_(count), replicas_(replicas) {}
  // Assigns a tenant to a Raft group, overriding its hash. `tenant` is a UUID in lower case, and `group` is
  // below count().
  void pin(const std::string& tenant, std::size_t group);

  std::size_t count() const { return count_; }
  std::size_t replicas() const { return replicas_; }
  bool placed() const { return replicas_ != 0; }
  std::size_t group_of(std::string_view tenant) const;
  // Returns the data directory of a Raft group, given the node's `directory`. If every node has all groups,
  // group 0 uses the node's directory itself.
  std::string directory_of(const std::string& directory, std::size_t group) const;
  // The Raft group of each tenant that is assigned to another group than the hash of its id selects.
  using Pins = std::map<std::string, std::size_t, std::less<>>;
  const Pins& pins() const { return pins_; }
  // Returns a hash of the assignment of tenants to Raft groups. It is 0 only if there is a single group.
  std::uint64_t fingerprint() const;
  bool operator==(const TenantGroups&) const = default;

 private:
  std::size_t count_, replicas_;
  Pins pins_;
};

// Returns the assignment of tenants to Raft groups that `directory` was last used with, or nullopt if it has
// no groups.json, as with one group. Errors: corrupt (the file is damaged, or a group that every node has is
// missing), unavailable.
Result<std::optional<TenantGroups>> load_tenant_groups(disk::Disk& disk, const std::string& directory);
// Writes groups.json, which is durable on return. Errors: full, busy, unavailable.
Status save_tenant_groups(disk::Disk& disk, const std::string& directory, const TenantGroups& groups);

// Returns the assignment of tenants to Raft groups that the directory was last used with, which has as many
// groups as `groups`. Prepares the directory for `groups` if it is new. Call it before any broker is opened.
// Errors: invalid (the directory was created with another number of groups or another placement), corrupt,
// unavailable.
Result<TenantGroups> claim_groups(disk::Disk& disk, const std::string& directory, const TenantGroups& groups);

// Returns the tenants that `before` assigns to the Raft group `group` and `after` does not. Both must have
// the same number of groups.
std::vector<std::string> tenants_leaving(std::size_t group, const TenantGroups& before,
                                         const TenantGroups& after);

}  // namespace queen::broker
