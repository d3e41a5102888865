// Protects a listener from requests that a web page makes through its visitor's browser: cross-site request
// forgery and DNS rebinding. See the Fetch Standard (https://fetch.spec.whatwg.org/) for the headers.
#pragma once

#include <string>
#include <vector>

#include "auth/audit.h"
#include "http/server.h"

namespace queen::auth {

struct BrowserSettings {
  // Origins (`https://app.example`) whose pages may call the API. They get CORS headers.
  std::vector<std::string> allowed_origins;
  // Host names, each exact or `*.example.com`. If any is listed, every request must name one of them, an IP
  // address or localhost.
  std::vector<std::string> allowed_hosts;
  // If true and `allowed_hosts` is empty, a browser may name only an IP address, localhost or `own_host`. Not
  // needed on a listener that authenticates, because a rebound page has no credentials.
  bool restrict_browser_hosts = true;
  std::string own_host;
};

// Returns the name in a Host header: in lower case, without a port, brackets or a final dot.
std::string host_name_of(std::string_view host);

// Returns a guard that rejects such requests with 403, audits them, and responds to CORS preflights. It
// passes all other requests to `next`, which may be empty.
http::Guard with_browser_policy(BrowserSettings settings, AuditLog audit_log, http::Guard next);

}  // namespace queen::auth
