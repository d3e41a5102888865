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
  // `count` is 1 to kGroupsMax. If `replicas` is not 0, each group is placed on that many nodes, except for
  // group 0, which then holds only the proxy's reserved tenant.
  explicit TenantGroups(std::size_t count = 1, std::size_t replicas = 0)
      : count_(count), replicas_(replicas) {}
  // `tenant` is a UUID in lower case, and `group` is below count().
  void pin(const std::string& tenant, std::size_t group);

  std::size_t count() const { return count_; }
  std::size_t replicas() const { return replicas_; }
  bool placed() const { return replicas_ != 0; }
  std::size_t group_of(std::string_view tenant) const;
  // Returns the data directory of a group, given the node's `directory`. Without placement, group 0 uses the
  // node's directory itself.
  std::string directory_of(const std::string& directory, std::size_t group) const;
  // The tenants that are pinned to another group than their hash selects.
  using Pins = std::map<std::string, std::size_t, std::less<>>;
  const Pins& pins() const { return pins_; }
  // Returns a hash of the assignment, which is 0 only for one group.
  std::uint64_t fingerprint() const;
  bool operator==(const TenantGroups&) const = default;

 private:
  std::size_t count_, replicas_;
  Pins pins_;
};

// Returns the assignment that `directory` was last used with, or nullopt if it has no groups.json, as with
// one group. Errors: corrupt (the file is damaged, or a group that every node has is missing), unavailable.
Result<std::optional<TenantGroups>> load_tenant_groups(disk::Disk& disk, const std::string& directory);
// Durable on return. Errors: full, busy, unavailable.
Status save_tenant_groups(disk::Disk& disk, const std::string& directory, const TenantGroups& groups);

// Call it before any broker is opened. Prepares a new directory for `groups`, and returns the assignment that
// the directory was last used with, which has the same count. Errors: invalid (the directory was created with
// another count or placement), corrupt, unavailable.
Result<TenantGroups> claim_groups(disk::Disk& disk, const std::string& directory, const TenantGroups& groups);

// Returns the tenants that `before` assigns to `group` and `after` does not. Both have the same count.
std::vector<std::string> tenants_leaving(std::size_t group, const TenantGroups& before,
                                         const TenantGroups& after);

}  // namespace queen::broker
