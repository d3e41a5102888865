// Downloads a JWK Set.
#include <fmt/format.h>

#include <boost/url/parse.hpp>

#include "auth/jwks.h"
#include "http_client/client.h"

namespace queen::auth {
namespace {

constexpr std::size_t kDocumentBytesMax = 1 << 20;

}  // namespace

Result<std::string> jwks_host(const std::string& url) {
  const auto parsed = boost::urls::parse_uri(url);
  if (!parsed || (parsed->scheme() != "https" && parsed->scheme() != "http") ||
      parsed->encoded_host().empty())
    return Error{Errc::invalid, "it is not an https:// or http:// URL"};
  if (parsed->has_userinfo()) return Error{Errc::invalid, "it must not contain a user name or password"};
  return parsed->host_address();
}

Result<std::string> download_jwks(const JwksLocation& location, const std::atomic<bool>& cancelled) {
  http_client::Client client({.policy = {.chosen_by = http_client::Chooser::administrator,
                                         .redirects = http_client::Redirects::same_scheme,
                                         .ca_file = location.ca_file}});
  auto response = client.send({.url = location.url,
                               .response_bytes_max = kDocumentBytesMax,
                               .timeout_ms = location.timeout_ms,
                               .is_cancelled = [&cancelled] { return cancelled.load(); }});

  if (!response) return Error{Errc::unavailable, response.error().detail};
  if (response->too_large)
    return Error{Errc::unavailable, fmt::format("the response exceeds {} bytes", kDocumentBytesMax)};
  if (response->status != 200)
    return Error{Errc::unavailable, fmt::format("the response has status {}", response->status)};
  return std::move(response->body);
}

}  // namespace queen::auth
