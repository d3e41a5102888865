// The console's routes for the API keys of a cluster.
#include <fmt/format.h>

#include <algorithm>

#include "auth/api_keys.h"
#include "proxy/json_body.h"
#include "proxy/users/handlers.h"

namespace queen::proxy {
namespace {

// Returns whether the cluster may have another key. At the limit, it removes the key that was revoked first.
bool make_space_for_key(const Context& context, const std::string& cluster_id, Changes& changes) {
  std::vector<Ref<ApiKey>> keys = context.directory().keys_of(cluster_id);
  if (keys.size() < kKeysPerClusterMax) return true;
  // Without its row, the next startup would create the bootstrap key again.
  const std::string bootstrap_hash = auth::hash_api_key(context.settings.control.bootstrap_api_key);
  std::erase_if(keys, [&](const auto& key) { return !key->revoked_at_us || key->hash == bootstrap_hash; });
  if (keys.empty()) return false;
  changes.remove.emplace_back(*std::ranges::min(keys, {}, &ApiKey::revoked_at_us));
  return true;
}

}  // namespace

Task<http::Response> list_console_keys(UserRoutes& routes, http::Request request) {
  if (const Status current = co_await routes.context.store->catch_up(); !current)
    co_return unavailable_response(current.error());
  const std::string& cluster_id = signed_in(request).account->cluster->id;
  co_return json_response(200, json_keys(routes.context.directory(), routes.meter, cluster_id));
}

Task<http::Response> create_console_key(UserRoutes& routes, http::Request request) {
  JsonBody body(request.body);
  const std::string secret = auth::generate_api_key();
  const ApiKey key{.id = routes.context.new_id(),
                   .cluster_id = signed_in(request).account->cluster->id,
                   .name = body.text("name"),
                   .hash = auth::hash_api_key(secret),
                   .scopes = body.scopes("scopes"),
                   .created_at_us = routes.context.clock.wall_us(),
                   .revoked_at_us = std::nullopt};
  if (auto error = body.error()) co_return std::move(*error);

  http::Response response =
      co_await update_as_admin(routes, request, [&](const Directory&, Changes& changes) {
        if (!make_space_for_key(routes.context, key.cluster_id, changes))
          return error_response(
              409, "conflict", fmt::format("a cluster may have {} API keys; revoke one", kKeysPerClusterMax));
        changes.put.emplace_back(key);
        boost::json::object created = json_key(key, std::nullopt);
        created["key"] = secret;
        return json_response(201, created);
      });
  if (response.status == 201) audit_log(routes, request).info("key_created", {{"key", key.id}});
  co_return response;
}

Task<http::Response> revoke_console_key(UserRoutes& routes, http::Request request) {
  co_return co_await update_as_admin(routes, request, [&](const Directory& directory, Changes& changes) {
    const Ref<ApiKey> key = directory.key(request.params.front());
    if (!key || key->cluster_id != signed_in(request).account->cluster->id)
      return error_response(404, "key_unknown", "this cluster has no such key");
    if (!key->revoked_at_us) {
      ApiKey revoked = *key;
      revoked.revoked_at_us = routes.context.clock.wall_us();
      changes.put.emplace_back(std::move(revoked));
    }
    return json_response(
        200, boost::json::object{{"ok", true}, {"already_revoked", key->revoked_at_us.has_value()}});
  });
}

}  // namespace queen::proxy
