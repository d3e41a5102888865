#include "proxy/directory/directory.h"

#include <algorithm>
#include <boost/multi_index/ordered_index.hpp>
#include <boost/multi_index_container.hpp>
#include <functional>
#include <set>
#include <utility>

#include "base/mutex.h"

namespace queen::proxy {
namespace {

template <auto Key>
struct IndexKey {
  using result_type = std::string;
  const std::string& operator()(const auto& row) const { return std::invoke(Key, *row); }
};
template <auto Key>
using IndexBy = boost::multi_index::ordered_non_unique<IndexKey<Key>, std::less<>>;
// Immutable rows with one index per key. The first key is the id, except for members.
template <class Row, auto... Keys>
using RowTable = boost::multi_index_container<Ref<Row>, boost::multi_index::indexed_by<IndexBy<Keys>...>>;

template <int Index, class Table>
typename Table::value_type find_row(const Table& table, std::string_view key) {
  const auto& index = table.template get<Index>();
  const auto found = index.find(key);
  return found == index.end() ? nullptr : *found;
}

template <int Index, class Table>
std::vector<typename Table::value_type> find_rows(const Table& table, std::string_view key) {
  const auto [first, last] = table.template get<Index>().equal_range(key);
  return {first, last};
}

const std::string& account_id(const Account& account) {
  return account.workspace->id;
}
const std::string& account_slug(const Account& account) {
  return account.workspace->slug;
}
const std::string& account_tenant(const Account& account) {
  return account.tenant->id;
}
const std::string& account_broker_tenant(const Account& account) {
  return account.workspace->broker_tenant;
}

Account make_account(Ref<Workspace> workspace, Ref<Tenant> tenant, Ref<Plan> plan) {
  Limits limits = plan->limits;
  for (const auto& [name, value] : workspace->overrides)
    if (Limit* limit = find_limit(limits, name)) *limit = value;
  AccountStatus status = std::max(workspace->status, tenant->status);
  if (status == AccountStatus::grace) status = AccountStatus::push_blocked;
  return {std::move(workspace), std::move(tenant), std::move(plan), limits, status};
}

struct DirectoryTables {
  std::uint64_t revision = 0;
  RowTable<Plan, &Plan::code> plans;
  RowTable<Tenant, &Tenant::id, &Tenant::slug> tenants;
  RowTable<Workspace, &Workspace::id, &Workspace::tenant_id, &Workspace::plan> workspaces;
  RowTable<User, &User::id, &User::email, &User::tenant_id> users;
  RowTable<Member, &Member::user_id, &Member::cluster_id> members;
  RowTable<ApiKey, &ApiKey::id, &ApiKey::hash, &ApiKey::cluster_id> keys;
  RowTable<Account, &account_id, &account_slug, &account_tenant, &account_broker_tenant> accounts;  // derived
  std::set<std::string> stale_accounts;  // empty outside apply()

  void apply(DirectoryDelta delta) {
    revision = delta.revision;
    for (const DirectoryRow& row : delta.remove) std::visit([&](const auto& one) { erase(one); }, row);
    for (DirectoryRow& row : delta.put) {
      std::visit(
          [&]<class Row>(Row& one) {
            erase(one);
            insert(std::make_shared<const Row>(std::move(one)));
          },
          row);
    }
    for (const std::string& id : std::exchange(stale_accounts, {})) rebuild_account(id);
  }

  void rebuild_account(const std::string& id) {
    accounts.erase(id);
    const auto workspace = find_row<0>(workspaces, id);
    if (!workspace) return;
    const auto tenant = find_row<0>(tenants, workspace->tenant_id);
    const auto plan = find_row<0>(plans, workspace->plan);
    if (tenant && plan)
      accounts.insert(std::make_shared<const Account>(make_account(workspace, tenant, plan)));
  }

  auto find_member(std::string_view workspace_id, std::string_view user_id) const {
    const auto [first, last] = members.equal_range(user_id);
    const auto found =
        std::find_if(first, last, [&](const auto& one) { return one->cluster_id == workspace_id; });
    return found == last ? members.end() : found;
  }

  void erase(const Plan& row) {
    plans.erase(row.code);
    for (const auto& workspace : find_rows<2>(workspaces, row.code)) stale_accounts.insert(workspace->id);
  }
  void erase(const Tenant& row) {
    tenants.erase(row.id);
    for (const auto& workspace : find_rows<1>(workspaces, row.id)) stale_accounts.insert(workspace->id);
  }
  void erase(const Workspace& row) {
    workspaces.erase(row.id);
    stale_accounts.insert(row.id);
  }
  void erase(const User& row) { users.erase(row.id); }
  void erase(const Member& row) {
    if (const auto found = find_member(row.cluster_id, row.user_id); found != members.end())
      members.erase(found);
  }
  void erase(const ApiKey& row) { keys.erase(row.id); }

  void insert(Ref<Plan> row) { plans.insert(std::move(row)); }
  void insert(Ref<Tenant> row) { tenants.insert(std::move(row)); }
  void insert(Ref<Workspace> row) { workspaces.insert(std::move(row)); }
  void insert(Ref<User> row) { users.insert(std::move(row)); }
  void insert(Ref<Member> row) { members.insert(std::move(row)); }
  void insert(Ref<ApiKey> row) { keys.insert(std::move(row)); }
};

class LockedDirectory final : public Directory {
 public:
  void apply(DirectoryDelta delta) override {
    if (!delta.replaces_all) {
      const MutexLock lock(mutex_);
      return tables_.apply(std::move(delta));
    }
    DirectoryTables fresh;  // built and destroyed outside the lock
    fresh.apply(std::move(delta));
    const MutexLock lock(mutex_);
    std::swap(tables_, fresh);
  }

  std::uint64_t revision() const override {
    const SharedLock lock(mutex_);
    return tables_.revision;
  }

  Ref<Plan> plan(std::string_view code) const override { return one<0>(&DirectoryTables::plans, code); }
  Ref<Tenant> tenant(std::string_view id) const override { return one<0>(&DirectoryTables::tenants, id); }
  Ref<Tenant> tenant_by_slug(std::string_view slug) const override {
    return one<1>(&DirectoryTables::tenants, slug);
  }
  Ref<Account> account(std::string_view id) const override { return one<0>(&DirectoryTables::accounts, id); }
  Ref<Account> account_by_slug(std::string_view slug) const override {
    return one<1>(&DirectoryTables::accounts, slug);
  }
  Ref<Account> account_of(std::string_view broker_tenant) const override {
    return one<3>(&DirectoryTables::accounts, broker_tenant);
  }
  Ref<User> user(std::string_view id) const override { return one<0>(&DirectoryTables::users, id); }
  Ref<User> user_by_email(std::string_view email) const override {
    return one<1>(&DirectoryTables::users, email);
  }
  Ref<ApiKey> key(std::string_view id) const override { return one<0>(&DirectoryTables::keys, id); }
  Ref<ApiKey> key_by_hash(std::string_view hash) const override {
    return one<1>(&DirectoryTables::keys, hash);
  }

  std::optional<Role> role(std::string_view workspace_id, std::string_view user_id) const override {
    const SharedLock lock(mutex_);
    const auto found = tables_.find_member(workspace_id, user_id);
    return found == tables_.members.end() ? std::nullopt : std::optional((*found)->role);
  }

  std::vector<Ref<Account>> accounts() const override {
    const SharedLock lock(mutex_);
    return {tables_.accounts.get<1>().begin(), tables_.accounts.get<1>().end()};
  }
  std::vector<Ref<Account>> accounts_of(std::string_view id) const override {
    return all<2>(&DirectoryTables::accounts, id);
  }
  std::vector<Ref<User>> users_of(std::string_view id) const override {
    return all<2>(&DirectoryTables::users, id);
  }
  std::vector<Ref<ApiKey>> keys_of(std::string_view id) const override {
    return all<2>(&DirectoryTables::keys, id);
  }
  std::vector<Ref<Member>> members_of(std::string_view id) const override {
    return all<1>(&DirectoryTables::members, id);
  }
  std::vector<Ref<Member>> memberships_of(std::string_view id) const override {
    return all<0>(&DirectoryTables::members, id);
  }

 private:
  template <int Index, class Table>
  typename Table::value_type one(Table DirectoryTables::* table, std::string_view key) const {
    const SharedLock lock(mutex_);
    return find_row<Index>(tables_.*table, key);
  }
  template <int Index, class Table>
  std::vector<typename Table::value_type> all(Table DirectoryTables::* table, std::string_view key) const {
    const SharedLock lock(mutex_);
    return find_rows<Index>(tables_.*table, key);
  }

  mutable SharedMutex mutex_;
  DirectoryTables tables_ GUARDED_BY(mutex_);
};

}  // namespace

std::unique_ptr<Directory> make_directory() {
  return std::make_unique<LockedDirectory>();
}

}  // namespace queen::proxy
