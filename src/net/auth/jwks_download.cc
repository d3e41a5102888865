// Downloads a JWK Set with libcurl.
#include <curl/curl.h>
#include <fmt/format.h>

#include <array>
#include <boost/url/parse.hpp>
#include <memory>

#include "auth/jwks.h"
#include "base/trust_store.h"

namespace queen::auth {
namespace {

constexpr std::size_t kDocumentBytesMax = 1 << 20;

std::size_t append_to_document(char* data, std::size_t size, std::size_t count, void* to) {
  auto& document = *static_cast<std::string*>(to);
  if (document.size() + size * count > kDocumentBytesMax) return CURL_WRITEFUNC_ERROR;
  document.append(data, size * count);
  return size * count;
}

int abort_if_cancelled(void* cancelled, curl_off_t, curl_off_t, curl_off_t, curl_off_t) {
  return static_cast<const std::atomic<bool>*>(cancelled)->load() ? 1 : 0;
}

void configure_download(CURL* easy, const JwksLocation& location) {
  curl_easy_setopt(easy, CURLOPT_URL, location.url.c_str());
  curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, location.url.starts_with("http:") ? "http" : "https");
  curl_easy_setopt(easy, CURLOPT_FOLLOWLOCATION, 1L);
  curl_easy_setopt(easy, CURLOPT_MAXREDIRS, 3L);
  curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, static_cast<long>(location.timeout_ms));
  curl_easy_setopt(easy, CURLOPT_USERAGENT, "queen");
  if (const auto file = ca_file_or_system_bundle(location.ca_file); !file.empty())
    curl_easy_setopt(easy, CURLOPT_CAINFO, file.c_str());
}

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
  std::string document;
  std::array<char, CURL_ERROR_SIZE> detail{};
  const std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> easy(curl_easy_init(), &curl_easy_cleanup);
  if (!easy) return Error{Errc::unavailable, "cannot initialize libcurl"};
  configure_download(easy.get(), location);
  curl_easy_setopt(easy.get(), CURLOPT_WRITEFUNCTION, &append_to_document);
  curl_easy_setopt(easy.get(), CURLOPT_WRITEDATA, &document);
  curl_easy_setopt(easy.get(), CURLOPT_ERRORBUFFER, detail.data());
  curl_easy_setopt(easy.get(), CURLOPT_XFERINFOFUNCTION, &abort_if_cancelled);
  curl_easy_setopt(easy.get(), CURLOPT_XFERINFODATA, &cancelled);
  curl_easy_setopt(easy.get(), CURLOPT_NOPROGRESS, 0L);
  const CURLcode code = curl_easy_perform(easy.get());
  if (code == CURLE_WRITE_ERROR)
    return Error{Errc::unavailable, fmt::format("the response exceeds {} bytes", kDocumentBytesMax)};
  if (code != CURLE_OK)
    return Error{Errc::unavailable, detail.front() != '\0' ? detail.data() : curl_easy_strerror(code)};
  long status = 0;
  curl_easy_getinfo(easy.get(), CURLINFO_RESPONSE_CODE, &status);
  if (status != 200) return Error{Errc::unavailable, fmt::format("the response has status {}", status)};
  return document;
}

}  // namespace queen::auth
