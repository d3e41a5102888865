#include "auth/identity_routes.h"

#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>

#include "base/ids.h"
#include "base/text.h"

namespace queen::auth {
namespace {

http::Response fixed_response(int status, std::string body) {
  http::Response response;
  response.status = status;
  response.body = std::move(body);
  return response;
}

// Without authentication, every caller administers the default tenant.
http::Response local_identity(std::string_view server_id) {
  const boost::json::object cluster{{"id", "local"},
                                    {"slug", "local"},
                                    {"role", "admin"},
                                    {"tenant_slug", "local"},
                                    {"tenant_id", kDefaultTenant},
                                    {"status", "active"},
                                    {"cell_slug", to_valid_utf8(server_id)}};
  boost::json::object identity{{"user_id", "standalone"},
                               {"email", nullptr},
                               {"tenant_slug", "local"},
                               {"is_operator", true},
                               {"operator_enabled", true},
                               {"operator_live", true},
                               {"acting_cluster", {{"id", "local"}, {"slug", "local"}}},
                               {"act_cluster_header", "x-queen-act-cluster"},
                               {"role", "admin"},
                               {"cluster", nullptr},
                               {"standalone", true}};
  identity["clusters"].emplace_array().push_back(cluster);
  return fixed_response(200, boost::json::serialize(identity));
}

http::Response no_identity() {
  http::Response response = fixed_response(401, R"({"error":"auth_required","code":"auth_required"})");
  response.headers.emplace_back("WWW-Authenticate", "Bearer");
  return response;
}

http::Response redirect_to_root() {
  http::Response response = fixed_response(302, "");
  response.headers.emplace_back("Location", "/");
  return response;
}

http::Response no_login_page() {
  http::Response response = fixed_response(
      200,
      "<!doctype html>\n<title>Queen</title>\n<p>This port accepts only bearer tokens. To sign "
      "in to the dashboard, use the proxy.</p>\n");
  response.content_type = "text/html; charset=utf-8";
  return response;
}

}  // namespace

std::vector<RouteAccess> add_identity_routes(http::Routes& routes, Authentication authentication,
                                             std::string_view server_id) {
  std::vector<RouteAccess> levels;
  const auto add = [&](http::Method method, std::string_view path, const http::Response& response) {
    routes.add(method, path,
               [response](const http::Request&, http::Responder responder) { responder.send(response); });
    levels.push_back({method, path, Access::open});
  };
  const bool on = authentication == Authentication::on;
  add(http::Method::get, "/auth/me", on ? no_identity() : local_identity(server_id));
  add(http::Method::get, "/auth/login", on ? no_login_page() : redirect_to_root());
  add(http::Method::post, "/auth/logout", fixed_response(200, R"({"ok":true})"));
  return levels;
}

}  // namespace queen::auth
