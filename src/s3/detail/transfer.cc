#include "s3/detail/transfer.h"

#include <sys/socket.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <utility>

#include "base/invariant.h"
#include "base/text.h"
#include "s3/link_local.h"

namespace queen::s3 {
namespace {

constexpr long kConnectTimeoutMs = 5'000;
constexpr std::size_t kHeadersMax = 100;
constexpr std::size_t kErrorBodyBytesKept = 64 << 10;
constexpr std::uint64_t kErrorBodyBytesMax = 1 << 20;

TransportFailure transport_failure_of(CURLcode code) {
  switch (code) {
    case CURLE_COULDNT_RESOLVE_HOST:
    case CURLE_COULDNT_RESOLVE_PROXY:
      return TransportFailure::resolve;
    case CURLE_COULDNT_CONNECT:
    case CURLE_OPERATION_TIMEDOUT:  // the only libcurl timeout set is the connect timeout
    case CURLE_PROXY:
      return TransportFailure::connect;
    case CURLE_SSL_CONNECT_ERROR:
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CERTPROBLEM:
    case CURLE_SSL_CIPHER:
    case CURLE_SSL_CACERT_BADFILE:
    case CURLE_SSL_ISSUER_ERROR:
    case CURLE_SSL_INVALIDCERTSTATUS:
      return TransportFailure::tls;
    default:
      return TransportFailure::other;
  }
}

template <class Value>
void set(CURL* easy, CURLoption option, Value value) {
  const CURLcode code = curl_easy_setopt(easy, option, value);
  INVARIANT(code == CURLE_OK, "curl_easy_setopt failed for option {}: {}", static_cast<int>(option),
            curl_easy_strerror(code));
}

}  // namespace

Transfer::~Transfer() {
  download_bytes_left_ += downloaded_;
  if (easy_ != nullptr) curl_easy_cleanup(easy_);
  curl_slist_free_all(header_lines_);
}

CURL* Transfer::prepare(const HttpSettings& settings, std::uint64_t id) {
  easy_ = curl_easy_init();
  INVARIANT(easy_ != nullptr, "curl_easy_init failed");
  // NOLINTNEXTLINE(performance-no-int-to-ptr): libcurl only stores it
  set(easy_, CURLOPT_PRIVATE, reinterpret_cast<void*>(static_cast<std::uintptr_t>(id)));
  set(easy_, CURLOPT_ERRORBUFFER, error_text_);
  set(easy_, CURLOPT_URL, request_.url.c_str());
  set(easy_, CURLOPT_PATH_AS_IS, 1L);  // `..` and `//` in a key are signed verbatim
  set(easy_, CURLOPT_PROTOCOLS_STR, "http,https");
  set(easy_, CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
  set(easy_, CURLOPT_FOLLOWLOCATION, 0L);
  set(easy_, CURLOPT_CONNECTTIMEOUT_MS, kConnectTimeoutMs);
  set(easy_, CURLOPT_NOSIGNAL, 1L);
  set(easy_, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);
  set(easy_, CURLOPT_BUFFERSIZE, 256L << 10);
  set(easy_, CURLOPT_UPLOAD_BUFFERSIZE, 256L << 10);
  if (!settings.user_agent.empty()) set(easy_, CURLOPT_USERAGENT, settings.user_agent.c_str());
  // libcurl trusts this file in addition to the system certificate directory.
  if (!settings.ca_file.empty()) set(easy_, CURLOPT_CAINFO, settings.ca_file.c_str());
  if (settings.untrusted_endpoint) restrict_destinations();
  set_headers();
  set_body();
  set(easy_, CURLOPT_HEADERFUNCTION, &Transfer::on_header);
  set(easy_, CURLOPT_HEADERDATA, this);
  set(easy_, CURLOPT_WRITEFUNCTION, &Transfer::on_body);
  set(easy_, CURLOPT_WRITEDATA, this);
  return easy_;
}

// The address is checked for every connection, because the owner of a name can change what it resolves to.
void Transfer::restrict_destinations() {
  set(easy_, CURLOPT_PROXY, "");  // a proxy has the node's credentials, and would resolve the name itself
  set(easy_, CURLOPT_OPENSOCKETFUNCTION, &Transfer::on_open_socket);
  set(easy_, CURLOPT_OPENSOCKETDATA, this);
  // Otherwise destroying the client would wait for a name server that the tenant controls.
  set(easy_, CURLOPT_QUICK_EXIT, 1L);
}

curl_socket_t Transfer::on_open_socket(void* self, curlsocktype /*purpose*/, curl_sockaddr* address) {
  if (!is_link_local_or_metadata(address->addr))
    return socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
  static_cast<Transfer*>(self)->blocked_ = true;
  return CURL_SOCKET_BAD;
}

// Suppresses the headers that libcurl adds by default, such as `Expect` and `Accept`.
void Transfer::set_headers() {
  const auto add = [this](const std::string& line) {
    curl_slist* const longer = curl_slist_append(header_lines_, line.c_str());
    INVARIANT(longer != nullptr, "no memory for a header line");
    header_lines_ = longer;
  };
  for (const NamedValue& header : request_.headers) add(header.name + ": " + header.value);
  for (const char* const off : {"Expect:", "Accept:", "Transfer-Encoding:"}) add(off);
  set(easy_, CURLOPT_HTTPHEADER, header_lines_);
}

void Transfer::set_body() {
  if (request_.method == "HEAD") {
    set(easy_, CURLOPT_NOBODY, 1L);
  } else if (request_.method == "GET") {
    set(easy_, CURLOPT_HTTPGET, 1L);
  } else if (request_.method == "DELETE") {
    set(easy_, CURLOPT_CUSTOMREQUEST, "DELETE");
  } else {
    set(easy_, CURLOPT_UPLOAD, 1L);
    set(easy_, CURLOPT_CUSTOMREQUEST, request_.method.c_str());
    set(easy_, CURLOPT_INFILESIZE_LARGE, static_cast<curl_off_t>(request_.body.size()));
    set(easy_, CURLOPT_READFUNCTION, &Transfer::on_send);
    set(easy_, CURLOPT_READDATA, this);
    set(easy_, CURLOPT_SEEKFUNCTION, &Transfer::on_seek);
    set(easy_, CURLOPT_SEEKDATA, this);
  }
}

std::uint64_t Transfer::bytes_transferred() const {
  curl_off_t up = 0;
  curl_off_t down = 0;
  long head = 0;
  curl_easy_getinfo(easy_, CURLINFO_SIZE_UPLOAD_T, &up);
  curl_easy_getinfo(easy_, CURLINFO_SIZE_DOWNLOAD_T, &down);
  curl_easy_getinfo(easy_, CURLINFO_HEADER_SIZE, &head);
  return static_cast<std::uint64_t>(up) + static_cast<std::uint64_t>(down) + static_cast<std::uint64_t>(head);
}

// An error response takes precedence over a connection failure. A server that rejects an upload may respond
// and close while the client is still sending, and the broken pipe must not hide the response.
HttpResponse Transfer::take_response(CURLcode code) {
  long status = 0;
  curl_easy_getinfo(easy_, CURLINFO_RESPONSE_CODE, &status);
  if (code == CURLE_OK || status >= 300 || response_.too_large) {
    response_.status = static_cast<int>(status);
  } else {
    response_.failure =
        blocked_ && code == CURLE_COULDNT_CONNECT ? TransportFailure::blocked : transport_failure_of(code);
    response_.failure_text = error_text_[0] != '\0' ? error_text_ : curl_easy_strerror(code);
  }
  return std::move(response_);
}

std::size_t Transfer::on_header(char* line, std::size_t size, std::size_t count, void* self) {
  HttpResponse& response = static_cast<Transfer*>(self)->response_;
  const std::string_view text(line, size * count);
  if (text.starts_with("HTTP/")) response.headers.clear();  // discard those of a 100 Continue
  const std::size_t colon = text.find(':');
  if (colon != std::string_view::npos && response.headers.size() < kHeadersMax)
    response.headers.push_back({lower_ascii(text.substr(0, colon)), trim(text.substr(colon + 1))});
  return text.size();
}

std::size_t Transfer::on_body(char* bytes, std::size_t size, std::size_t count, void* self) {
  Transfer& transfer = *static_cast<Transfer*>(self);
  HttpResponse& response = transfer.response_;
  const BytesView more(bytes, size * count);
  long status = 0;
  curl_easy_getinfo(transfer.easy_, CURLINFO_RESPONSE_CODE, &status);
  const bool error = status >= 300;
  if (!error) {
    response.too_large = more.size() > transfer.download_bytes_left_;
    if (response.too_large) return CURL_WRITEFUNC_ERROR;
    transfer.download_bytes_left_ -= more.size();
    transfer.downloaded_ += more.size();
  }
  transfer.received_ += more.size();
  const std::uint64_t kept_max = error ? kErrorBodyBytesKept : transfer.request_.response_bytes_max;
  response.body.append(more.substr(0, std::min<std::uint64_t>(more.size(), kept_max - response.body.size())));
  const bool too_much = transfer.received_ > (error ? kErrorBodyBytesMax : kept_max);
  response.too_large = too_much && !error;
  return too_much ? CURL_WRITEFUNC_ERROR : more.size();
}

std::size_t Transfer::on_send(char* to, std::size_t size, std::size_t count, void* self) {
  Transfer& transfer = *static_cast<Transfer*>(self);
  const BytesView next = transfer.request_.body.substr(transfer.sent_, size * count);
  std::memcpy(to, next.data(), next.size());
  transfer.sent_ += next.size();
  return next.size();
}

// libcurl rewinds and resends immediately if a pooled connection closes without a response. Failing the seek
// fails the attempt instead, so that the retry backoff applies.
int Transfer::on_seek(void* /*transfer*/, curl_off_t /*offset*/, int /*origin*/) {
  return CURL_SEEKFUNC_FAIL;
}

}  // namespace queen::s3
