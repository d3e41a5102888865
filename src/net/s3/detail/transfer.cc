#include "s3/detail/transfer.h"

#include <aws/core/client/CoreErrors.h>
#include <aws/core/http/HttpRequest.h>
#include <aws/core/http/standard/StandardHttpResponse.h>

#include <charconv>
#include <sstream>
#include <utility>

#include "base/invariant.h"
#include "s3/detail/xml.h"

namespace queen::s3 {
namespace {

constexpr std::uint64_t kErrorBodyBytesMax = 64 << 10;

// The SDK reports libcurl's code only in its message: `curlCode: 7, <text>`.
int curl_code_in(std::string_view message) {
  constexpr std::string_view kPrefix = "curlCode: ";
  int code = 0;
  if (message.starts_with(kPrefix))
    std::from_chars(message.data() + kPrefix.size(), message.data() + message.size(), code);
  return code;
}

TransportFailure transport_failure_of(http_client::FailureKind kind) {
  using http_client::FailureKind;
  switch (kind) {
    case FailureKind::forbidden_address:
      return TransportFailure::blocked;
    case FailureKind::unknown_host:
    case FailureKind::unknown_proxy:
      return TransportFailure::resolve;
    case FailureKind::cannot_connect:
    case FailureKind::timeout:  // the only libcurl timeout set is the connect timeout
    case FailureKind::proxy_handshake:
      return TransportFailure::connect;
    case FailureKind::tls_handshake:
    case FailureKind::untrusted_certificate:
    case FailureKind::unreadable_ca_file:
    case FailureKind::other_tls:
      return TransportFailure::tls;
    default:
      return TransportFailure::other;
  }
}

}  // namespace

http_client::Policy endpoint_policy(bool untrusted_endpoint, const std::string& ca_file) {
  using http_client::Chooser;
  return {.chosen_by = untrusted_endpoint ? Chooser::tenant : Chooser::administrator,
          .verification = http_client::Verification::bundle_and_system_directory,
          .ca_file = ca_file};
}

void Transfer::begin(BodyLimit limit, std::stop_token stop) {
  current_ = Current{limit, std::move(stop)};
  current_.response.failure = TransportFailure::host;  // unless the SDK gets as far as prepare()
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

void Transfer::configure(http_client::CurlHandle easy) {
  const bool enforced = supervisor_.enforce(easy, settings_.endpoint, current_.stop);
  INVARIANT(enforced, "libcurl rejected an option of the policy");
  const bool watched =
      supervisor_.watch_stream(easy, [this](std::int64_t bytes) { return check_progress(bytes); });
  INVARIANT(watched, "libcurl rejected an option for streaming");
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
    if (out.failure == TransportFailure::other)
      out.failure = transport_failure_of(supervisor_.classify(curl_code_in(out.failure_text)));
    return false;
  }
  out.status = status;
  out.headers = response.GetHeaders();
  auto& body = dynamic_cast<std::stringstream&>(response.GetResponseBody());
  out.body = current_.limit.is_object ? std::move(body).str() : body.str();
  return out.successful() && !out.too_large && (current_.limit.is_object || is_safe_to_parse(out.body));
}

// Called at least once a second. libcurl's own timeout could only limit the average speed.
bool Transfer::check_progress(std::int64_t transferred_bytes) {
  const std::int64_t now = clock_.mono_us();
  if (std::exchange(current_.progress_bytes, transferred_bytes) != transferred_bytes)
    current_.progress_mono_us = now;

  const bool stalled = now - current_.progress_mono_us >= settings_.progress_timeout_us;
  if (stalled) current_.response.failure = TransportFailure::stalled;
  return !stalled && should_continue();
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
