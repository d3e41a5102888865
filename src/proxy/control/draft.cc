#include "proxy/control/draft.h"

#include <fmt/format.h>

#include "proxy/control/handlers.h"
#include "proxy/control/plans.h"

namespace queen::proxy::control {

template <class Row>
Ensured<Row> Draft::add(Row row) {
  if (row.id.empty()) row.id = context_.new_id();
  row.created_at_us = context_.clock.wall_us();
  changes_.put.emplace_back(row);
  return {std::move(row), true};
}

Ensured<Tenant> Draft::tenant(Tenant wanted) {
  const auto found = context_.directory().tenant_by_slug(wanted.slug);
  if (!found) return add(std::move(wanted));
  if (found->status == AccountStatus::deleting) reject(deleting_response("tenant", found->slug));
  return {*found};
}

Ensured<Cluster> Draft::cluster(const Tenant& owner, Cluster wanted) {
  if (!context_.directory().plan(wanted.plan))
    reject(invalid_request(fmt::format("plan must be one of {}", initial_plan_codes())));
  const auto found = context_.directory().account_by_slug(wanted.slug);
  if (!found) {
    wanted.tenant_id = owner.id;
    wanted.broker_tenant = context_.new_id();
    return add(std::move(wanted));
  }
  if (found->tenant->id != owner.id)
    conflict(fmt::format("cluster {} belongs to another tenant", wanted.slug));
  if (found->status == AccountStatus::deleting) reject(deleting_response("cluster", wanted.slug));
  return {*found->cluster};
}

Ensured<User> Draft::user(const Tenant& owner, User wanted) {
  const auto found = context_.directory().user_by_email(wanted.email);
  if (!found) {
    if (context_.directory().user(wanted.id)) conflict(fmt::format("user {} has another email", wanted.id));
    wanted.tenant_id = owner.id;
    return add(std::move(wanted));
  }
  if (found->tenant_id != owner.id) conflict(fmt::format("{} belongs to another tenant", wanted.email));
  if (!wanted.id.empty() && found->id != wanted.id)
    conflict(fmt::format("{} belongs to user {}", wanted.email, found->id));
  User user = *found;
  if (std::exchange(user.managed_by_admin, false)) {
    if (wanted.password_hash.empty())
      conflict(fmt::format("a cluster admin knows the password of {}; send a new password", wanted.email));
    user.password_hash = wanted.password_hash;
    changes_.put.emplace_back(user);
  }
  return {std::move(user)};
}

Ensured<ApiKey> Draft::key(const Cluster& cluster, ApiKey wanted) {
  const auto found = context_.directory().key_by_hash(wanted.hash);
  wanted.cluster_id = cluster.id;
  if (!found) return add(std::move(wanted));
  if (found->cluster_id != cluster.id) conflict("the key belongs to another cluster; generate a new one");
  if (found->revoked_at_us) conflict("the key has been revoked; generate a new one");
  return {*found};
}

void Draft::reject(http::Response response) {
  if (!rejection_) rejection_ = std::move(response);
}

http::Response Draft::finish(http::Response response) {
  if (!rejection_) return response;
  changes_ = {};
  return std::move(*rejection_);
}

}  // namespace queen::proxy::control
