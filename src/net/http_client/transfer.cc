#include "http_client/transfer.h"

#include <fmt/format.h>

#include <algorithm>
#include <new>
#include <utility>

#include "base/time_units.h"
#include "http_client/detail/options.h"

namespace queen::http_client {
namespace {

// A line break in a header would let its value add further headers, or a second request.
bool has_one_line_per_header(const Request& request) {
  const auto is_one_line = [](std::string_view text) {
    return text.find_first_of("\r\n") == std::string_view::npos;
  };
  if (!std::ranges::all_of(request.headers, is_one_line)) return false;
  if (!request.signing) return true;

  const AwsSigning& signing = *request.signing;
  return is_one_line(signing.region) && is_one_line(signing.service) && is_one_line(signing.access_key) &&
         is_one_line(signing.session_token);
}

HeaderList make_header_list(const Request& request) {
  HeaderList list(nullptr, curl_slist_free_all);
  const auto add = [&list](const std::string& line) {
    curl_slist* const head = curl_slist_append(list.get(), line.c_str());
    if (head == nullptr) throw std::bad_alloc();
    if (!list) list.reset(head);
  };

  for (const std::string& header : request.headers) add(header);
  if (request.signing && !request.signing->session_token.empty())
    add("X-Amz-Security-Token: " + request.signing->session_token);
  return list;
}

void set_method_and_body(Options& options, const Request& request) {
  if (request.method == "GET") return;

  options.set(CURLOPT_CUSTOMREQUEST, request.method);
  // Given a null pointer, libcurl would read the body from the standard input.
  options.set(CURLOPT_POSTFIELDS, request.body.empty() ? "" : request.body.data());
  options.set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
}

void set_credentials(Options& options, const Request& request) {
  if (request.signing) {
    const AwsSigning& signing = *request.signing;
    options.set(CURLOPT_PATH_AS_IS, 0L);  // libcurl refuses to sign otherwise
    options.set(CURLOPT_AWS_SIGV4, fmt::format("aws:amz:{}:{}", signing.region, signing.service));
    options.set(CURLOPT_USERNAME, signing.access_key);
    options.set(CURLOPT_PASSWORD, signing.secret_key);
  } else if (request.login) {
    options.set(CURLOPT_USERNAME, request.login->user);
    options.set(CURLOPT_PASSWORD, request.login->password);
  }
}

const char* summary_of(FailureKind kind, CURLcode code, Networks networks) {
  switch (kind) {
    case FailureKind::invalid_request:
      return "the request could not be prepared; check the URL and the credentials";
    case FailureKind::cancelled:
      return "cancelled";
    case FailureKind::forbidden_address:
      return networks == Networks::public_only
                 ? "the host has an address that is not public, which is not allowed"
                 : "the host has a link-local or metadata address, which is not allowed";
    default:
      return curl_easy_strerror(code);
  }
}

}  // namespace

Multi make_multi() {
  Multi multi(curl_multi_init(), curl_multi_cleanup);
  if (!multi) throw std::bad_alloc();

  // Otherwise the destructor would wait for a name server that has not answered.
  curl_multi_setopt(multi.get(), CURLMOPT_QUICK_EXIT, 1L);
  return multi;
}

Transfer::Transfer(const Settings& settings) : settings_(settings), supervisor_(settings.policy) {
  if (!easy_) throw std::bad_alloc();
}

std::expected<void, Failure> Transfer::prepare(const Request& request) {
  curl_easy_reset(easy_.get());
  response_ = {};
  response_bytes_max_ = request.response_bytes_max;
  error_text_.front() = '\0';

  headers_ = make_header_list(request);
  if (has_one_line_per_header(request) && configure(request)) return {};
  return std::unexpected(make_failure(FailureKind::invalid_request, CURLE_BAD_FUNCTION_ARGUMENT));
}

std::expected<Response, Failure> Transfer::result(CURLcode code, bool is_cancelled) {
  // receive() aborts the transfer at the limit, but the caller still gets the status and the first bytes.
  if (code == CURLE_OK || response_.too_large) return take_response();
  return std::unexpected(
      make_failure(is_cancelled ? FailureKind::cancelled : supervisor_.classify(code), code));
}

// Returns whether libcurl accepted every option.
bool Transfer::configure(const Request& request) {
  if (!supervisor_.enforce(easy_.get(), request.url, request.stop)) return false;

  Options options(easy_.get());
  options.set(CURLOPT_NOSIGNAL, 1L);  // the process has other threads
  options.set(CURLOPT_USERAGENT, settings_.user_agent);
  options.set(CURLOPT_CONNECTTIMEOUT_MS, static_cast<long>(settings_.connect_timeout_ms));
  if (settings_.buffer_bytes > 0) {
    options.set(CURLOPT_UPLOAD_BUFFERSIZE, static_cast<long>(settings_.buffer_bytes));
    options.set(CURLOPT_BUFFERSIZE, static_cast<long>(settings_.buffer_bytes));
  }

  options.set(CURLOPT_URL, request.url);
  options.set(CURLOPT_HTTPHEADER, headers_.get());
  options.set(CURLOPT_TIMEOUT_MS, static_cast<long>(request.timeout_ms));
  options.set(CURLOPT_FRESH_CONNECT, request.new_connection ? 1L : 0L);
  set_method_and_body(options, request);
  set_credentials(options, request);

  options.set(CURLOPT_WRITEFUNCTION, &receive);
  options.set(CURLOPT_WRITEDATA, this);
  options.set(CURLOPT_ERRORBUFFER, error_text_.data());
  return options.accepted();
}

// libcurl aborts the transfer if this takes fewer bytes than it was given.
std::size_t Transfer::receive(char* data, std::size_t /*one*/, std::size_t bytes, void* context) {
  Transfer& self = *static_cast<Transfer*>(context);
  const std::size_t taken = std::min(bytes, self.response_bytes_max_ - self.response_.body.size());
  self.response_.body.append(data, taken);
  if (taken < bytes) self.response_.too_large = true;
  return taken;
}

Response Transfer::take_response() {
  response_.status = static_cast<int>(info<long>(CURLINFO_RESPONSE_CODE));
  if (const char* location = info<char*>(CURLINFO_REDIRECT_URL)) response_.location = location;
  response_.date_us = date_us();
  response_.retry_after_s = info<curl_off_t>(CURLINFO_RETRY_AFTER);
  return std::move(response_);
}

Failure Transfer::make_failure(FailureKind kind, CURLcode code) const {
  const char* const summary = summary_of(kind, code, settings_.policy.networks);
  return {.kind = kind,
          .summary = summary,
          .detail = error_text_.front() != '\0' ? error_text_.data() : summary,
          .request_sent = info<long>(CURLINFO_REQUEST_SIZE) > 0,
          .retry_after_s = info<curl_off_t>(CURLINFO_RETRY_AFTER),
          .status = static_cast<int>(info<long>(CURLINFO_RESPONSE_CODE))};
}

std::optional<std::int64_t> Transfer::date_us() const {
  curl_header* header = nullptr;
  if (curl_easy_header(easy_.get(), "Date", 0, CURLH_HEADER, -1, &header) != CURLHE_OK) return std::nullopt;
  const std::int64_t seconds = curl_getdate(header->value, nullptr);
  if (seconds < 0 || seconds > INT64_MAX / kSecondUs) return std::nullopt;
  return seconds * kSecondUs;
}

}  // namespace queen::http_client
