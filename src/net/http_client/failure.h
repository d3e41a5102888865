// Why a request got no complete response. Each caller words its own remedy for a kind.
#pragma once

#include <cstdint>
#include <string>

namespace queen::http_client {

enum class FailureKind : std::uint8_t {
  invalid_request,  // nothing was sent; a header has a line break, for example
  cancelled,
  forbidden_address,  // the host has an address that the policy refuses
  unknown_host,
  unknown_proxy,
  cannot_connect,
  proxy_handshake,
  timeout,
  tls_handshake,  // the port does not serve TLS, for example
  untrusted_certificate,
  unreadable_ca_file,
  other_tls,
  other,
};

struct Failure {
  FailureKind kind = FailureKind::other;
  std::string summary = {};        // a fixed text, which may be shown to a tenant
  std::string detail = {};         // for the administrator; it may name hosts and files, and quote the server
  bool request_sent = false;       // at least in part, so the server may have acted on it
  std::int64_t retry_after_s = 0;  // as in Response, if the headers arrived before the failure
  int status = 0;                  // likewise
};

}  // namespace queen::http_client
