#include "s3/detail/transfer.h"

#include <aws/core/client/CoreErrors.h>
#include <aws/core/http/HttpRequest.h>
#include <aws/core/http/standard/StandardHttpResponse.h>
#include <sys/socket.h>
#include <unistd.h>

#include <charconv>
#include <sstream>
#include <utility>

#include "base/invariant.h"
#include "s3/detail/xml.h"
#include "s3/link_local.h"

namespace queen::s3 {
namespace {

constexpr std::uint64_t kErrorBodyBytesMax = 64 << 10;

// The SDK reports libcurl's code only in its message: `curlCode: 7, <text>`.
TransportFailure transport_failure_of(std::string_view message) {
  constexpr std::string_view kPrefix = "curlCode: ";
  int code = 0;
  if (message.starts_with(kPrefix))
    std::from_chars(message.data() + kPrefix.size(), message.data() + message.size(), code);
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

// libcurl rewinds and resends immediately if a pooled connection closes without a response. Failing the seek
// fails the attempt instead, so that the retry backoff applies.
int refuse_seek(void* /*context*/, curl_off_t /*offset*/, int /*origin*/) {
  return CURL_SEEKFUNC_FAIL;
}

}  // namespace

void Transfer::begin(BodyLimit limit, std::stop_token stop) {
  current_ = Current{limit, std::move(stop)};
  current_.response.failure = TransportFailure::host;  // unless the SDK gets as far as prepare()
}

void Transfer::interrupt() {
  const MutexLock lock(mutex_);
  for (const curl_socket_t socket : sockets_) ::shutdown(socket, SHUT_RDWR);
}

bool Transfer::prepare(Aws::Http::HttpRequest& request) {
  if (!request.HasAwsAuthorization()) {  // without credentials, the SDK sends requests unsigned
    current_.response.failure = TransportFailure::credentials;
    return false;
  }
  current_.response.failure = TransportFailure::other;
  request.SetUserAgent(settings_.user_agent);  // the SDK's describes the node and its environment
  request.SetResponseStreamFactory([] { return Aws::New<std::stringstream>("queen"); });
  request.SetContinueRequestHandle([this](const auto*) { return should_continue(); });
  request.SetDataReceivedEventHandler([this](const auto*, auto* response, long long bytes) {
    count_received(static_cast<int>(response->GetResponseCode()), static_cast<std::uint64_t>(bytes));
  });
  return should_continue();
}

void Transfer::configure(CURL* easy) {
  set(easy, CURLOPT_PATH_AS_IS, 1L);  // `.` and `..` in a key are signed verbatim
  set(easy, CURLOPT_PROTOCOLS_STR, "http,https");
  set(easy, CURLOPT_COOKIEFILE, static_cast<const char*>(nullptr));
  set(easy, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);
  set(easy, CURLOPT_UPLOAD_BUFFERSIZE, 256L << 10);
  set(easy, CURLOPT_QUICK_EXIT, 1L);  // a cancelled request does not wait for the name server
  set(easy, CURLOPT_SEEKFUNCTION, &refuse_seek);
  set(easy, CURLOPT_NOPROGRESS, 0L);
  set(easy, CURLOPT_XFERINFOFUNCTION, &on_progress);
  set(easy, CURLOPT_XFERINFODATA, this);
  set(easy, CURLOPT_OPENSOCKETFUNCTION, &on_open_socket);
  set(easy, CURLOPT_OPENSOCKETDATA, this);
  set(easy, CURLOPT_CLOSESOCKETFUNCTION, &on_close_socket);
  set(easy, CURLOPT_CLOSESOCKETDATA, this);
}

void Transfer::count_received(int status, std::uint64_t bytes) {
  current_.received_bytes += bytes;
  const std::uint64_t of_client = downloading_bytes_ += bytes;
  if (status >= 300
          ? current_.received_bytes > kErrorBodyBytesMax
          : current_.received_bytes > current_.limit.bytes_max || of_client > settings_.download_bytes_max)
    current_.response.too_large = true;
}

bool Transfer::record(Aws::Http::HttpResponse& response) {
  downloading_bytes_ -= current_.received_bytes;
  HttpResponse& out = current_.response;
  const int status = static_cast<int>(response.GetResponseCode());
  // An error response takes precedence over a connection failure. A server that rejects an upload may respond
  // and close while the client is still sending, and the broken pipe must not hide the response.
  if (response.HasClientError() && status < 300 && !out.too_large) {
    out.failure_text = response.GetClientErrorMessage();
    if (out.failure == TransportFailure::other) out.failure = transport_failure_of(out.failure_text);
    return false;
  }
  out.status = status;
  out.headers = response.GetHeaders();
  auto& body = dynamic_cast<std::stringstream&>(response.GetResponseBody());
  out.body = current_.limit.is_object ? std::move(body).str() : body.str();
  return out.successful() && !out.too_large && (current_.limit.is_object || is_safe_to_parse(out.body));
}

// libcurl calls this at least once a second. Its own timeout could only limit the average speed.
int Transfer::on_progress(void* self, curl_off_t, curl_off_t received, curl_off_t, curl_off_t sent) {
  Transfer& transfer = *static_cast<Transfer*>(self);
  Current& current = transfer.current_;
  const std::int64_t now = transfer.clock_.mono_us();
  if (std::exchange(current.progress_bytes, received + sent) != received + sent)
    current.progress_mono_us = now;
  const bool stalled = now - current.progress_mono_us >= transfer.settings_.progress_timeout_us;
  if (stalled) current.response.failure = TransportFailure::stalled;
  return stalled || !transfer.should_continue() ? 1 : 0;
}

// The address is checked for every connection, because the owner of a name can change what it resolves to.
curl_socket_t Transfer::on_open_socket(void* self, curlsocktype /*purpose*/, curl_sockaddr* address) {
  Transfer& transfer = *static_cast<Transfer*>(self);
  if (transfer.settings_.untrusted_endpoint && is_link_local_or_metadata(address->addr)) {
    transfer.current_.response.failure = TransportFailure::blocked;
    return CURL_SOCKET_BAD;
  }
  const MutexLock lock(transfer.mutex_);
  if (!transfer.should_continue()) return CURL_SOCKET_BAD;
  const curl_socket_t opened = ::socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
  if (opened != CURL_SOCKET_BAD) transfer.sockets_.insert(opened);
  return opened;
}

int Transfer::on_close_socket(void* self, curl_socket_t socket) {
  Transfer& transfer = *static_cast<Transfer*>(self);
  const MutexLock lock(transfer.mutex_);
  transfer.sockets_.erase(socket);
  return ::close(socket);
}

// The SDK sees only successful responses. It would act on some errors, by changing the region, the endpoint
// or its clock, whereas errors.h reports them.
std::shared_ptr<Aws::Http::HttpResponse> SupervisedHttpClient::MakeRequest(
    const std::shared_ptr<Aws::Http::HttpRequest>& request,
    Aws::Utils::RateLimits::RateLimiterInterface* read_limiter,
    Aws::Utils::RateLimits::RateLimiterInterface* write_limiter) const {
  if (transfer_ == nullptr || transfer_->prepare(*request)) {
    auto response = CurlHttpClient::MakeRequest(request, read_limiter, write_limiter);
    if (transfer_ == nullptr || transfer_->record(*response)) return response;
  }
  auto failure = std::make_shared<Aws::Http::Standard::StandardHttpResponse>(request);
  failure->SetClientErrorType(Aws::Client::CoreErrors::USER_CANCELLED);
  return failure;
}

void SupervisedHttpClient::OverrideOptionsOnConnectionHandle(CURL* easy) const {
  if (transfer_ != nullptr) transfer_->configure(easy);
}

}  // namespace queen::s3
