#include "dashboard/dashboard.h"

#include <fmt/format.h>

#include "dashboard/files.h"

namespace queen::dashboard {
namespace {

constexpr auth::Permission kAnyone{auth::Access::open, auth::Scope::read, auth::Operation::read};

// Payloads and names are written by untrusted clients. If one were ever inserted as HTML, it could neither
// run nor send anything. Swagger UI's icons are data: URLs.
constexpr std::string_view kContentSecurityPolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'{}; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

// RFC 9110, section 12.5.3. A weight of zero refuses the coding.
bool accepts_gzip(std::string_view accept_encoding) {
  const std::size_t at = accept_encoding.find("gzip");
  if (at == std::string_view::npos) return false;
  const std::string_view coding = accept_encoding.substr(at, accept_encoding.find(',', at) - at);
  return coding.find('=') == std::string_view::npos ||
         coding.find_first_of("123456789") != std::string_view::npos;
}

http::Response file_response(const File& file, const http::Request& request,
                             const auth::OidcProvider* provider) {
  const bool gzip = accepts_gzip(request.headers.get("accept-encoding"));
  const std::span<const unsigned char> bytes = gzip ? file.gzip : file.plain;
  http::Response response;
  response.content_type = file.content_type;
  response.body.assign(bytes.begin(), bytes.end());
  const std::string policy =
      fmt::format(kContentSecurityPolicy, provider != nullptr ? provider->origins() : "");
  // Without Referer, the browser policy could not tell that a request over plain HTTP comes from this page.
  response.headers = {
      {"Content-Security-Policy", policy}, {"Referrer-Policy", "same-origin"}, {"Vary", "Accept-Encoding"}};
  if (gzip) response.headers.emplace_back("Content-Encoding", "gzip");
  if (file.immutable) response.headers.emplace_back("Cache-Control", "public, max-age=31536000, immutable");
  return response;
}

}  // namespace

void add_routes(auth::RouteTable& routes, const auth::OidcProvider* provider) {
  for (const File& file : files())
    for (const http::Method method : {http::Method::get, http::Method::head})
      routes.add({method, file.path, kAnyone},
                 [&file, provider](const http::Request& request, http::Responder responder) {
                   responder.send(file_response(file, request, provider));
                 });
}

}  // namespace queen::dashboard
