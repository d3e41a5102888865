#include "proxy/users/cookies.h"

#include <fmt/format.h>

#include <algorithm>

#include "auth/bearer.h"

namespace queen::proxy {
namespace {

// Browsers send the Sec-Fetch headers only over HTTPS and to localhost.
bool is_navigation(const http::Headers& headers) {
  if (const auto mode = headers.find("sec-fetch-mode")) return *mode == "navigate";
  return headers.get("accept").starts_with("text/html");
}

}  // namespace

std::string_view find_cookie(std::string_view header, std::string_view name) {
  while (!header.empty()) {
    std::string_view pair = header.substr(0, header.find(';'));
    header.remove_prefix(std::min(pair.size() + 1, header.size()));
    pair.remove_prefix(std::min(pair.find_first_not_of(' '), pair.size()));
    if (pair.starts_with(name) && pair.substr(name.size()).starts_with('='))
      return pair.substr(name.size() + 1);
  }
  return {};
}

bool is_cross_origin(const http::Request& head, const UserSettings& settings) {
  if (const auto site = head.headers.find("sec-fetch-site")) return *site != "same-origin" && *site != "none";
  const std::string_view origin = head.headers.get("origin");
  if (origin.empty() || origin == settings.public_origin) return false;
  return origin != fmt::format("{}://{}", head.over_tls ? "https" : "http", head.headers.get("host"));
}

std::string_view session_credential(const http::Request& head, const UserSettings& settings) {
  if (const std::string_view bearer = auth::bearer_credential(head.headers); !bearer.empty()) return bearer;
  if (is_cross_origin(head, settings)) return {};
  if (is_navigation(head.headers) && !head.route.starts_with("/auth/")) return {};
  return find_cookie(head.headers.get("cookie"), settings.cookie_name);
}

std::string session_cookie(const http::Request& request, const UserSettings& settings, std::string_view token,
                           std::int64_t lifetime_s) {
  std::string cookie = fmt::format("{}={}; Path=/; Max-Age={}; HttpOnly; SameSite=Lax", settings.cookie_name,
                                   token, lifetime_s);
  if (!settings.cookie_domain.empty()) cookie += "; Domain=" + settings.cookie_domain;
  if (request.over_tls || settings.public_origin.starts_with("https:")) cookie += "; Secure";
  return cookie;
}

}  // namespace queen::proxy
