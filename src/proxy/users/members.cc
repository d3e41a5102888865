// The console's routes for the members of a cluster.
//
// Nothing verifies an email, and an admin knows the password of a user whom they have created. Such a user
// (`managed_by_admin`) therefore belongs to one cluster only, and is the only kind whose password an admin
// may set. Creating a user or setting a password thus gives no access beyond the admin's own cluster.
#include <fmt/format.h>

#include <algorithm>

#include "proxy/json_body.h"
#include "proxy/users/handlers.h"

namespace queen::proxy {
namespace {

struct MemberRequest {
  std::string cluster_id;
  Role role = Role::viewer;
  User user;  // as it is created if the email is new; `password_hash` is empty if no password was given
};

bool is_last_admin(const Directory& directory, const std::string& cluster_id, const std::string& user_id) {
  return directory.role(cluster_id, user_id) == Role::admin &&
         std::ranges::count(directory.members_of(cluster_id), Role::admin, &Member::role) == 1;
}

http::Response last_admin_response() {
  return error_response(409, "last_admin", "a cluster needs an admin; make another member an admin first");
}

// One response for all reasons, so that it does not tell which tenant has the email or who is an operator.
http::Response email_unavailable_response() {
  return error_response(
      409, "conflict",
      "this email cannot be added in the console; use another or ask the service's operator");
}

std::optional<http::Response> check_new_user(const MemberRequest& wanted, const UserSettings& settings) {
  if (settings.operators.contains(wanted.user.email)) return email_unavailable_response();
  if (wanted.user.password_hash.empty()) return invalid_request("password is required for a new user");
  return std::nullopt;
}

std::optional<http::Response> check_existing_user(const Directory& directory, const MemberRequest& wanted,
                                                  const User& user) {
  const bool is_member = directory.role(wanted.cluster_id, user.id).has_value();
  if (!is_member && (user.tenant_id != wanted.user.tenant_id || user.managed_by_admin))
    return email_unavailable_response();
  const bool may_set_password = user.managed_by_admin && directory.memberships_of(user.id).size() == 1;
  if (!wanted.user.password_hash.empty() && !may_set_password)
    return error_response(403, "forbidden",
                          "this user was not created in this cluster's console; omit password");
  if (wanted.role != Role::admin && is_last_admin(directory, wanted.cluster_id, user.id))
    return last_admin_response();
  return std::nullopt;
}

http::Response decide_member(const Directory& directory, const MemberRequest& wanted,
                             const UserSettings& settings, Changes& changes) {
  const Ref<User> existing = directory.user_by_email(wanted.user.email);
  if (auto rejection =
          existing ? check_existing_user(directory, wanted, *existing) : check_new_user(wanted, settings))
    return std::move(*rejection);
  User user = existing ? *existing : wanted.user;
  if (!directory.role(wanted.cluster_id, user.id) &&
      directory.members_of(wanted.cluster_id).size() >= kMembersPerClusterMax)
    return error_response(409, "conflict",
                          fmt::format("a cluster may have {} members; remove one", kMembersPerClusterMax));
  if (!wanted.user.password_hash.empty()) {
    user.password_hash = wanted.user.password_hash;
    changes.put.emplace_back(user);
  }
  changes.put.emplace_back(Member{wanted.cluster_id, user.id, wanted.role});
  return json_response(200, boost::json::object{{"user_id", user.id},
                                                {"email", user.email},
                                                {"role", name_of(wanted.role)},
                                                {"created", user.id == wanted.user.id}});
}

}  // namespace

Task<http::Response> list_members(UserRoutes& routes, http::Request request) {
  if (const Status current = co_await routes.context.store->catch_up(); !current)
    co_return unavailable_response(current.error());
  const Directory& directory = routes.context.directory();
  boost::json::array list;
  for (const Ref<Member>& member : directory.members_of(signed_in(request).account->cluster->id)) {
    if (const Ref<User> user = directory.user(member->user_id))
      list.push_back(boost::json::object{
          {"user_id", user->id}, {"email", user->email}, {"role", name_of(member->role)}});
  }
  co_return json_response(200, list);
}

Task<http::Response> set_member(UserRoutes& routes, http::Request request) {
  const Cluster& cluster = *signed_in(request).account->cluster;
  JsonBody body(request.body);
  MemberRequest wanted;
  wanted.cluster_id = cluster.id;
  wanted.user.id = routes.context.new_id();
  wanted.user.tenant_id = cluster.tenant_id;
  wanted.user.email = body.email("email");
  wanted.user.managed_by_admin = true;
  wanted.user.created_at_us = routes.context.clock.wall_us();
  wanted.role = body.role("role");
  const std::string password = body.text("password", "");
  if (auto error = body.error()) co_return std::move(*error);

  if (!password.empty()) {
    if (const Status valid = check_new_password("password", password); !valid)
      co_return invalid_request(valid.error().what);
    const auto hash = co_await hash_new_password(routes, request, password);
    if (!hash) co_return hash.error();
    wanted.user.password_hash = *hash;
  }
  http::Response response =
      co_await update_as_admin(routes, request, [&](const Directory& directory, Changes& changes) {
        return decide_member(directory, wanted, routes.context.settings.users, changes);
      });
  if (response.status == 200) {
    audit_log(routes, request)
        .info("member_set", {{"email", wanted.user.email},
                             {"role", name_of(wanted.role)},
                             {"password_set", !password.empty()}});
  }
  co_return response;
}

Task<http::Response> remove_member(UserRoutes& routes, http::Request request) {
  const std::string& cluster_id = signed_in(request).account->cluster->id;
  JsonBody body(request.body);
  const std::string email = body.email("email");
  if (auto error = body.error()) co_return std::move(*error);

  http::Response response =
      co_await update_as_admin(routes, request, [&](const Directory& directory, Changes& changes) {
        const Ref<User> user = directory.user_by_email(email);
        const auto role = user ? directory.role(cluster_id, user->id) : std::nullopt;
        if (!role) return error_response(404, "not_found", "this cluster has no such member");
        if (is_last_admin(directory, cluster_id, user->id)) return last_admin_response();
        changes.remove.emplace_back(Member{cluster_id, user->id, *role});
        if (user->managed_by_admin && directory.memberships_of(user->id).size() == 1)
          changes.remove.emplace_back(*user);
        return json_response(200, boost::json::object{{"ok", true}});
      });
  if (response.status == 200) audit_log(routes, request).info("member_removed", {{"email", email}});
  co_return response;
}

}  // namespace queen::proxy
