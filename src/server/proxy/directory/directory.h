// This node's copy of the directory, indexed for the lookups of the request path.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "proxy/directory/model.h"

namespace queen::proxy {

template <class Row>
using Ref = std::shared_ptr<const Row>;  // null if there is no such row

// A workspace with everything that decides on its requests. A workspace whose tenant or plan is missing has
// none.
struct Account {
  Ref<Workspace> workspace;
  Ref<Tenant> tenant;
  Ref<Plan> plan;
  Limits limits;         // the plan's, with the workspace's overrides
  AccountStatus status;  // the worse of the workspace's and the tenant's; `grace` counts as `push_blocked`
};

// The difference between two revisions of the directory.
struct DirectoryDelta {
  std::uint64_t revision = 0;
  bool replaces_all = false;
  std::vector<DirectoryRow> put{};
  std::vector<DirectoryRow> remove{};  // only their ids are read
};

// Thread-safe; no method does I/O. Only DirectoryStore changes it, one whole revision at a time.
class Directory {
 public:
  virtual ~Directory() = default;

  // Readers see all of the delta or none of it.
  virtual void apply(DirectoryDelta delta) = 0;
  // Returns 0 until the directory has been loaded.
  virtual std::uint64_t revision() const = 0;

  virtual Ref<Plan> plan(std::string_view code) const = 0;
  virtual Ref<Tenant> tenant(std::string_view id) const = 0;
  virtual Ref<Tenant> tenant_by_slug(std::string_view slug) const = 0;
  virtual Ref<Account> account(std::string_view workspace_id) const = 0;
  virtual Ref<Account> account_by_slug(std::string_view workspace_slug) const = 0;
  virtual Ref<Account> account_of(std::string_view broker_tenant) const = 0;
  virtual Ref<User> user(std::string_view id) const = 0;
  virtual Ref<User> user_by_email(std::string_view email) const = 0;
  virtual Ref<ApiKey> key(std::string_view id) const = 0;
  virtual Ref<ApiKey> key_by_hash(std::string_view hash) const = 0;  // also finds a revoked key
  virtual std::optional<Role> role(std::string_view workspace_id, std::string_view user_id) const = 0;

  virtual std::vector<Ref<Account>> accounts() const = 0;  // in slug order
  virtual std::vector<Ref<Account>> accounts_of(std::string_view tenant_id) const = 0;
  virtual std::vector<Ref<User>> users_of(std::string_view tenant_id) const = 0;
  virtual std::vector<Ref<ApiKey>> keys_of(std::string_view workspace_id) const = 0;
  virtual std::vector<Ref<Member>> members_of(std::string_view workspace_id) const = 0;
  virtual std::vector<Ref<Member>> memberships_of(std::string_view user_id) const = 0;
};

std::unique_ptr<Directory> make_directory();

}  // namespace queen::proxy
