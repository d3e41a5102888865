// Protects a listener from requests that a web page makes through its visitor's browser: cross-site request
// forgery and DNS rebinding. See the Fetch Standard (https://fetch.spec.whatwg.org/) for the headers.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "auth/audit.h"
#include "http/server.h"

namespace queen::auth {

// Who may name only an IP address, localhost or the machine's own name in Host.
enum class HostCheck : std::uint8_t {
  nobody,    // the listener authenticates, and a rebound page has no credentials
  browsers,  // it is open, and other clients reach it by any DNS name; a page can evade this by its
             // User-Agent
  everyone,  // it is open on a loopback address, where rebinding is the only way in from outside
};

struct BrowserSettings {
  // Origins (`https://app.example`) whose pages may call the API. They get CORS headers.
  std::vector<std::string> allowed_origins;
  // Host names, each exact or `*.example.com`. If any is listed, every request must name one of them, an IP
  // address or localhost.
  std::vector<std::string> allowed_hosts;
  HostCheck host_check = HostCheck::browsers;  // if `allowed_hosts` is empty
  std::string own_host;
};

// Returns the name in a Host header: in lower case, without a port, brackets or a final dot.
std::string host_name_of(std::string_view host);

// Returns a guard that rejects such requests with 403, audits them, and responds to CORS preflights. It
// passes all other requests to `next`, which may be empty.
http::Guard with_browser_policy(BrowserSettings settings, AuditLog audit_log, http::Guard next);

}  // namespace queen::auth
