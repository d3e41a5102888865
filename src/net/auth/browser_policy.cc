// A page cannot set Origin, Sec-Fetch-Site or Host, but a browser does not always send the first two:
// Origin is missing from a GET made by a link or an <img>, and Sec-Fetch-Site from every request to a
// plain-HTTP host other than localhost. A page can also suppress Referer.
#include "auth/browser_policy.h"

#include <arpa/inet.h>

#include <algorithm>

#include "base/request_error.h"
#include "base/text.h"

namespace queen::auth {

namespace {

constexpr std::size_t kQuotedHeaderBytesMax = 256;

// Returns the scheme, host and port of a URL in the form of an Origin header (RFC 6454, section 6.2), or an
// empty string if it has none.
std::string origin_of(std::string_view url) {
  const std::size_t separator = url.find("://");
  if (separator == std::string_view::npos) return {};
  std::string origin = lower_ascii(url.substr(0, url.find_first_of("/?#", separator + 3)));
  if ((origin.starts_with("http:") && origin.ends_with(":80")) ||
      (origin.starts_with("https:") && origin.ends_with(":443")))
    origin.resize(origin.rfind(':'));
  return origin;
}

// A plain connection may come from a load balancer that terminates TLS.
bool is_own_origin(const http::Request& head, std::string_view url) {
  const std::string origin = origin_of(url), host(head.headers.get("host"));
  return origin == origin_of("https://" + host) || (!head.over_tls && origin == origin_of("http://" + host));
}

// Every browser names Mozilla and Gecko. PowerShell and many monitors name only Mozilla. Sec-Fetch-Mode and
// Accept-Language prove nothing, because Node's fetch sends both.
bool is_browser(const http::Headers& headers) {
  const std::string_view agent = headers.get("user-agent");
  return (agent.starts_with("Mozilla/") && agent.find("Gecko") != std::string_view::npos) ||
         headers.find("origin") || headers.find("sec-fetch-site");
}

bool is_link_to_page(const http::Request& head) {
  return head.method == http::Method::get &&
         (head.path == "/" || head.path == "/auth/login" || head.path == "/health") &&
         !head.headers.find("origin") &&
         head.headers.find("sec-fetch-dest").value_or("document") == "document";
}

// Pops are the only GET routes that change state.
bool is_pop_route(std::string_view route) {
  return route.ends_with("/pop") || route.find("/pop/") != std::string_view::npos;
}

bool may_be_cross_site(const http::Request& head) {
  const auto site = head.headers.find("sec-fetch-site");
  // This holds even if a reverse proxy has rewritten Host, or a referrer policy has made the origin `null`.
  if (site == "same-origin") return false;
  if (site && site != "none") return true;
  if (const auto origin = head.headers.find("origin")) return !is_own_origin(head, *origin);
  if (site || !is_browser(head.headers)) return false;
  if (const auto referer = head.headers.find("referer")) return !is_own_origin(head, *referer);
  // The user typed the address, or a page hid its own. That page cannot read the response.
  return head.method != http::Method::get || is_pop_route(head.route);
}

// Whether the name reaches this machine without DNS, which an attacker could control (RFC 6761, section 6.3).
bool needs_no_dns(const std::string& name) {
  in6_addr address{};
  return name.empty() || name == "localhost" || name.ends_with(".localhost") ||
         ::inet_pton(AF_INET, name.c_str(), &address) == 1 ||
         ::inet_pton(AF_INET6, name.c_str(), &address) == 1;
}

bool is_allowed_host(const BrowserSettings& settings, const http::Headers& headers) {
  const bool has_list = !settings.allowed_hosts.empty();
  const bool is_checked = has_list || settings.host_check == HostCheck::everyone ||
                          (settings.host_check == HostCheck::browsers && is_browser(headers));
  if (!is_checked) return true;

  const std::string name = host_name_of(headers.get("host"));
  const auto matches = [&name](std::string_view allowed) {
    return allowed.starts_with("*.") ? name.ends_with(allowed.substr(1)) : name == allowed;
  };
  return needs_no_dns(name) || (!has_list && name == settings.own_host) ||
         std::any_of(settings.allowed_hosts.begin(), settings.allowed_hosts.end(), matches);
}

http::Verdict forbid_request(ErrorCode code, const std::string& message) {
  std::string body = fmt::format(R"({{"error":{},"code":"{}"}})", json_string(to_valid_utf8(message)), code);
  return {.rejection = http::Response{.status = http_status(code), .body = std::move(body)}};
}

http::Verdict forbid_host(const http::Headers& headers) {
  return forbid_request(ErrorCode::host_not_allowed,
                        fmt::format("the host '{}' is not allowed; add its name to QUEEN_ALLOWED_HOSTS",
                                    headers.get("host").substr(0, kQuotedHeaderBytesMax)));
}

http::Verdict forbid_cross_site(std::string_view origin) {
  const std::string message =
      origin.empty() ? "this browser request may come from another site; use another client, or fetch() in a "
                       "page whose origin is in QUEEN_ALLOWED_ORIGINS"
                     : fmt::format("the origin '{}' is not allowed; add it to QUEEN_ALLOWED_ORIGINS",
                                   origin.substr(0, kQuotedHeaderBytesMax));
  return forbid_request(ErrorCode::cross_site_request, message);
}

bool is_preflight(const http::Request& head) {
  return head.method == http::Method::other && head.headers.find("access-control-request-method");
}

// A preflight carries no credentials, so it must not reach the next guard.
http::Verdict accept_preflight(const http::Headers& headers) {
  http::Response response{.status = 204};
  response.headers = {{"Access-Control-Allow-Methods", "GET, HEAD, POST, PUT, DELETE"},
                      {"Access-Control-Max-Age", "600"}};
  if (const auto requested = headers.find("access-control-request-headers"))
    response.headers.emplace_back("Access-Control-Allow-Headers", *requested);
  return {.rejection = std::move(response)};
}

// Omits Access-Control-Allow-Credentials: another origin authenticates with a token, not with a cookie.
http::ResponseFilter with_cors_headers(std::string origin, http::ResponseFilter first) {
  return [allowed = std::move(origin), inner = std::move(first)](http::Response& response) mutable {
    if (inner) inner(response);
    response.headers.emplace_back("Access-Control-Allow-Origin", std::move(allowed));
    response.headers.emplace_back("Access-Control-Expose-Headers", "*");
    response.headers.emplace_back("Vary", "Origin");
  };
}

struct BrowserGuard {
  BrowserSettings settings;
  AuditLog audit_log;
  http::Guard next;

  http::Verdict operator()(http::Request& head, bool retried) const {
    if (!is_allowed_host(settings, head.headers)) return audited(head, forbid_host(head.headers));
    if (settings.allowed_hosts.empty() && !is_browser(head.headers)) return ask_next(head, retried);

    const std::string origin(head.headers.get("origin"));
    if (!origin.empty() &&
        std::count(settings.allowed_origins.begin(), settings.allowed_origins.end(), origin) > 0) {
      http::Verdict verdict = is_preflight(head) ? accept_preflight(head.headers) : ask_next(head, retried);
      verdict.filter = with_cors_headers(origin, std::move(verdict.filter));
      return verdict;
    }
    if (may_be_cross_site(head) && !is_link_to_page(head)) return audited(head, forbid_cross_site(origin));
    return ask_next(head, retried);
  }

  http::Verdict audited(const http::Request& head, http::Verdict verdict) const {
    verdict.filter = audit_log.call(head, "anonymous");
    return verdict;
  }

  http::Verdict ask_next(http::Request& head, bool retried) const {
    return next ? next(head, retried) : http::Verdict{};
  }
};

}  // namespace

std::string host_name_of(std::string_view host) {
  host = host.starts_with('[') ? host.substr(1, host.find(']') - 1) : host.substr(0, host.find(':'));
  if (host.ends_with('.')) host.remove_suffix(1);
  return lower_ascii(host);
}

http::Guard with_browser_policy(BrowserSettings settings, AuditLog audit_log, http::Guard next) {
  for (std::string& origin : settings.allowed_origins) origin = origin_of(origin);
  for (std::string& host : settings.allowed_hosts) host = host_name_of(host);
  settings.own_host = host_name_of(settings.own_host);
  return BrowserGuard{std::move(settings), std::move(audit_log), std::move(next)};
}

}  // namespace queen::auth
