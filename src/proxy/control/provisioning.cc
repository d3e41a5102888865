// The routes that create tenants, clusters, users and keys.
#include <fmt/format.h>

#include "auth/api_keys.h"
#include "base/text.h"
#include "proxy/control/draft.h"
#include "proxy/control/handlers.h"

namespace queen::proxy::control {
namespace {

using boost::json::object;

// The rows that a call asks for.
struct Wanted {
  Tenant tenant;
  Cluster cluster;
  User user;
  ApiKey key;
};

Tenant read_tenant(JsonBody& body, std::string_view slug_field, std::string_view name_field) {
  Tenant tenant;
  tenant.slug = body.slug(slug_field);
  tenant.name = body.text(name_field, tenant.slug);
  return tenant;
}

ApiKey read_key(JsonBody& body, std::string_view name_field) {
  ApiKey key;
  key.name = body.text(name_field);
  key.hash = body.key_hash("key_hash");
  key.scopes = body.scopes("scopes");
  return key;
}

// Sets `hash` unless the password is empty, or returns an error.
Task<std::optional<http::Response>> hash_password(Passwords& passwords, std::string password,
                                                  std::string& hash) {
  if (password.empty()) co_return std::nullopt;
  if (const Status valid = check_new_password("password", password); !valid)
    co_return invalid_request(valid.error().what);
  auto hashed = co_await passwords.hash(std::move(password));
  if (!hashed) co_return unavailable_response(hashed.error());
  hash = std::move(*hashed);
  co_return std::nullopt;
}

void grant_role(const Directory& directory, Changes& changes, Member member) {
  if (directory.role(member.cluster_id, member.user_id) != member.role)
    changes.put.emplace_back(std::move(member));
}

http::Response decide_bootstrap(const Context& context, Changes& changes, Wanted wanted) {
  const std::string plaintext = auth::generate_api_key();
  wanted.key.hash = auth::hash_api_key(plaintext);
  Draft draft(context, changes);
  const Tenant tenant = draft.tenant(wanted.tenant).row;
  const Cluster cluster = draft.cluster(tenant, wanted.cluster).row;
  const User user = draft.user(tenant, wanted.user).row;
  grant_role(context.directory(), changes, {cluster.id, user.id, Role::admin});
  // A repeated call cannot know the hash of its key, so it recognizes the key by name.
  for (const auto& existing : context.directory().keys_of(cluster.id))
    if (existing->name == wanted.key.name && !existing->revoked_at_us) wanted.key = *existing;
  const auto key = draft.key(cluster, wanted.key);
  return draft.finish(
      json_response(200, object{{"tenant_id", tenant.id},
                                {"cluster_id", cluster.id},
                                {"broker_tenant_uuid", cluster.broker_tenant},
                                {"user_id", user.id},
                                {"key_id", key.row.id},
                                {"api_key", key.created ? boost::json::value(plaintext) : nullptr}}));
}

// `overrides` is empty if the call leaves those of an existing cluster unchanged.
http::Response decide_provision(const Context& context, Changes& changes, Wanted wanted, Role role,
                                const std::optional<Overrides>& overrides) {
  wanted.cluster.overrides = overrides.value_or(Overrides());
  Draft draft(context, changes);
  const auto tenant = draft.tenant(wanted.tenant);
  auto cluster = draft.cluster(tenant.row, wanted.cluster);
  if (cluster.row.plan != wanted.cluster.plan || (overrides && cluster.row.overrides != *overrides)) {
    cluster.row.plan = wanted.cluster.plan;
    if (overrides) cluster.row.overrides = *overrides;
    changes.put.emplace_back(cluster.row);
  }
  const auto user = draft.user(tenant.row, wanted.user);
  grant_role(context.directory(), changes, {cluster.row.id, user.row.id, role});
  const auto key = draft.key(cluster.row, wanted.key);
  const object created{
      {"tenant", tenant.created}, {"cluster", cluster.created}, {"user", user.created}, {"key", key.created}};
  return draft.finish(json_response(200, object{{"tenant_id", tenant.row.id},
                                                {"cluster_id", cluster.row.id},
                                                {"broker_tenant_uuid", cluster.row.broker_tenant},
                                                {"user_id", user.row.id},
                                                {"key_id", key.row.id},
                                                {"plan_code", cluster.row.plan},
                                                {"overrides", boost::json::value_from(cluster.row.overrides)},
                                                {"created", created}}));
}

}  // namespace

Task<http::Response> bootstrap(ControlPlane plane, http::Request request) {
  JsonBody body(request.body);
  Wanted wanted;
  wanted.tenant = read_tenant(body, "tenant_slug", "tenant_name");
  wanted.cluster.slug = body.slug("cluster_slug", wanted.tenant.slug);
  wanted.cluster.plan = body.text("plan", "free");
  wanted.user.email = body.email("admin_email");
  wanted.key.name = body.text("key_name", "bootstrap");
  wanted.key.scopes = {Scope::read, Scope::consume, Scope::produce, Scope::admin};
  const std::string password = body.text("password", "");
  if (auto error = body.error()) co_return *error;
  if (auto error = co_await hash_password(plane.passwords, password, wanted.user.password_hash))
    co_return *error;
  co_return co_await plane.context.store->update(
      [&](const Directory&, Changes& changes) { return decide_bootstrap(plane.context, changes, wanted); });
}

Task<http::Response> provision(ControlPlane plane, http::Request request) {
  JsonBody body(request.body);
  Wanted wanted;
  wanted.tenant = read_tenant(body, "tenant_slug", "tenant_name");
  wanted.cluster.slug = body.slug("cluster_slug");
  wanted.cluster.plan = body.text("plan");
  wanted.user.id = body.uuid("user_id");
  wanted.user.email = body.email("email");
  wanted.key = read_key(body, "key_name");
  const Role role = body.role("role");
  const std::string password = body.text("password", "");
  const boost::json::value* overrides_json = body.find("overrides");
  if (auto error = body.error()) co_return *error;
  std::optional<Overrides> overrides;
  if (overrides_json != nullptr) {
    auto parsed = parse_overrides(*overrides_json);
    if (!parsed) co_return invalid_request(parsed.error().what);
    overrides = std::move(*parsed);
  }
  if (auto error = co_await hash_password(plane.passwords, password, wanted.user.password_hash))
    co_return *error;
  co_return co_await plane.context.store->update([&](const Directory&, Changes& changes) {
    return decide_provision(plane.context, changes, wanted, role, overrides);
  });
}

Task<http::Response> create_tenant(ControlPlane plane, http::Request request) {
  JsonBody body(request.body);
  const Tenant wanted = read_tenant(body, "slug", "name");
  if (auto error = body.error()) co_return *error;
  co_return co_await plane.context.store->update([&](const Directory& directory, Changes& changes) {
    if (directory.tenant_by_slug(wanted.slug))
      return error_response(409, "conflict", fmt::format("tenant {} already exists", wanted.slug));
    return json_response(201, object{{"id", Draft(plane.context, changes).tenant(wanted).row.id}});
  });
}

Task<http::Response> create_cluster(ControlPlane plane, http::Request request) {
  JsonBody body(request.body);
  Wanted wanted;
  wanted.tenant = read_tenant(body, "tenant_slug", "tenant_name");
  wanted.cluster.slug = body.slug("slug");
  wanted.cluster.plan = body.text("plan", "free");
  const std::string& cell_id = plane.context.settings.control.cell_id;
  if (body.text("cell_id", cell_id) != cell_id)
    body.reject("cell_id", cell_id.empty() ? "absent, because QUEEN_CELL_ID is not set"
                                           : fmt::format("absent or {} (QUEEN_CELL_ID)", cell_id));
  if (auto error = body.error()) co_return *error;
  co_return co_await plane.context.store->update([&](const Directory&, Changes& changes) {
    Draft draft(plane.context, changes);
    const auto cluster = draft.cluster(draft.tenant(wanted.tenant).row, wanted.cluster);
    return draft.finish(
        json_response(cluster.created ? 201 : 200, object{{"id", cluster.row.id},
                                                          {"tenant_id", cluster.row.tenant_id},
                                                          {"broker_tenant_uuid", cluster.row.broker_tenant},
                                                          {"slug", cluster.row.slug}}));
  });
}

Task<http::Response> create_key(ControlPlane plane, http::Request request) {
  JsonBody body(request.body);
  const std::string cluster_id = body.uuid("cluster_id");
  const ApiKey wanted = read_key(body, "name");
  if (auto error = body.error()) co_return *error;
  co_return co_await plane.context.store->update([&](const Directory& directory, Changes& changes) {
    const auto account = directory.account(cluster_id);
    if (!account) return unknown_response("cluster", cluster_id);
    if (account->status == AccountStatus::deleting)
      return deleting_response("cluster", account->cluster->slug);
    Draft draft(plane.context, changes);
    const auto key = draft.key(*account->cluster, wanted);
    return draft.finish(json_response(key.created ? 201 : 200, object{{"id", key.row.id}}));
  });
}

Task<http::Response> revoke_key(ControlPlane plane, http::Request request) {
  co_return co_await plane.context.store->update([&](const Directory& directory, Changes& changes) {
    const auto found = directory.key(lower_ascii(request.params[0]));
    // The parameter is not quoted, in case it is a key and not an id.
    if (!found) return error_response(404, "key_unknown", "there is no key with this id");
    if (!found->revoked_at_us) {
      ApiKey key = *found;
      key.revoked_at_us = plane.context.clock.wall_us();
      changes.put.emplace_back(std::move(key));
    }
    return json_response(200, object{{"ok", true}, {"already_revoked", found->revoked_at_us.has_value()}});
  });
}

Task<http::Response> set_password(ControlPlane plane, http::Request request) {
  JsonBody body(request.body);
  const std::string password = body.text("password");
  if (auto error = body.error()) co_return *error;
  std::string hash;
  if (auto error = co_await hash_password(plane.passwords, password, hash)) co_return *error;
  co_return co_await plane.context.store->update([&](const Directory& directory, Changes& changes) {
    const auto found = directory.user_by_email(lower_ascii(request.params[0]));
    if (!found) return unknown_response("user", request.params[0]);
    User user = *found;
    user.password_hash = hash;
    user.managed_by_admin = false;
    changes.put.emplace_back(std::move(user));
    return json_response(200, object{{"ok", true}, {"user_id", found->id}});
  });
}

// Memberships go first, in steps, because one change holds a limited number of rows.
Task<http::Response> delete_user(ControlPlane plane, http::Request request) {
  const std::string email = lower_ascii(request.params[0]);
  bool existed = false, remains = false;
  http::Response response;
  do {
    response = co_await plane.context.store->update([&](const Directory& directory, Changes& changes) {
      const auto user = directory.user_by_email(email);
      existed = existed || user;
      if (user) {
        for (const auto& member : directory.memberships_of(user->id))
          if (changes.remove.size() < kRowsPerDeletionStep) changes.remove.emplace_back(*member);
      }
      remains = changes.remove.size() == kRowsPerDeletionStep;
      if (user && !remains) changes.remove.emplace_back(*user);
      return json_response(200, object{{"ok", true}, {"existed", existed}});
    });
  } while (response.status == 200 && remains);
  co_return response;
}

}  // namespace queen::proxy::control
