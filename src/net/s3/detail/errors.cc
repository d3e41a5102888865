#include "s3/detail/errors.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <utility>

#include "base/strings.h"
#include "base/text.h"
#include "s3/detail/xml.h"

namespace queen::s3 {
namespace {

constexpr std::size_t kQuotedCharsMax = 300;
constexpr std::size_t kCodeCharsMax = 64;

// Sanitizes text from the server into one short, printable line.
std::string printable(std::string_view text) {
  std::string line = trim(text);
  for (char& c : line)
    if (static_cast<unsigned char>(c) < 0x20 || c == 0x7F) c = ' ';
  return to_valid_utf8(std::string_view(line).substr(0, kQuotedCharsMax));
}

// An untrusted endpoint may be an internal service, whose responses must not be disclosed. Only a word in the
// place of an S3 error code is taken from it.
std::string text_of(const RequestInfo& info, const HttpResponse& response, const char* element) {
  std::string text = printable(element_text(response.body, element));
  if (!info.settings.untrusted_endpoint) return text;
  const auto in_code = [](unsigned char c) { return std::isalnum(c) != 0 || c == '.'; };
  const bool code = std::string_view(element) == "Code" && text.size() <= kCodeCharsMax &&
                    std::ranges::all_of(text, in_code);
  return code ? text : std::string();
}

std::string skew_advice(const RequestInfo& info, const HttpResponse& response) {
  std::string server_time = text_of(info, response, "ServerTime");
  if (server_time.empty()) server_time = printable(response.header("date"));
  return fmt::format("node time is {}, store time is {}: correct the node's clock", iso_micros(info.wall_us),
                     server_time.empty() ? "unknown" : server_time);
}

std::string region_advice(const RequestInfo& info, const HttpResponse& response) {
  std::string region = printable(response.header("x-amz-bucket-region"));
  if (region.empty()) region = text_of(info, response, "Region");
  const std::string endpoint = text_of(info, response, "Endpoint");
  std::string advice = fmt::format("QUEEN_S3_REGION={} or QUEEN_S3_ENDPOINT={} does not match the bucket",
                                   info.settings.region, info.settings.endpoint);
  if (!region.empty()) advice += fmt::format("; the store reports region {}", region);
  if (!endpoint.empty()) advice += fmt::format("; the store reports endpoint {}", endpoint);
  return advice + "; redirects are not followed";
}

std::string style_advice(const RequestInfo& info) {
  return fmt::format("QUEEN_S3_PATH_STYLE={} may be wrong for this store: try {}", info.settings.path_style,
                     !info.settings.path_style);
}

bool is_one_of(std::string_view code, std::initializer_list<std::string_view> codes) {
  return std::find(codes.begin(), codes.end(), code) != codes.end();
}

std::string credentials_advice(const ClientSettings& settings, std::string_view code) {
  const bool expired = is_one_of(code, {"ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired"});
  const bool bad_token = is_one_of(code, {"InvalidToken", "InvalidTokenId"});
  if (!expired && !bad_token && !is_one_of(code, {"SignatureDoesNotMatch", "InvalidAccessKeyId"})) return {};
  if (settings.credentials == CredentialSource::chain)
    return fmt::format("the credentials that QUEEN_S3_CREDENTIALS=chain found {}: check their source",
                       expired ? "have expired" : "are not valid for this store");
  if (expired)
    return "the credentials have expired: set new QUEEN_S3_ACCESS_KEY, QUEEN_S3_SECRET_KEY and "
           "QUEEN_S3_SESSION_TOKEN, or use QUEEN_S3_CREDENTIALS=chain, which refreshes them";
  if (bad_token)
    return "QUEEN_S3_SESSION_TOKEN is missing, has expired or does not belong to QUEEN_S3_ACCESS_KEY";
  if (code == "InvalidAccessKeyId")
    return "the store does not know QUEEN_S3_ACCESS_KEY; a temporary key also needs QUEEN_S3_SESSION_TOKEN";
  return "QUEEN_S3_SECRET_KEY does not belong to QUEEN_S3_ACCESS_KEY, or a proxy changes the request";
}

// Returns the setting or permission to change, or an empty string if no remedy is known.
std::string advice_for(const RequestInfo& info, const HttpResponse& response, std::string_view code) {
  const int status = response.status;
  if (code == "RequestTimeTooSkewed") return skew_advice(info, response);
  if (std::string advice = credentials_advice(info.settings, code); !advice.empty()) return advice;
  if (code == "NoSuchBucket")
    return fmt::format("QUEEN_S3_BUCKET={} does not exist there; {}", info.settings.bucket,
                       style_advice(info));
  if ((status >= 300 && status < 400) ||
      is_one_of(code, {"AuthorizationHeaderMalformed", "IllegalLocationConstraintException"}))
    return region_advice(info, response);
  if (code.starts_with("KMS."))
    return "QUEEN_S3_SSE_KMS_KEY_ID must name a usable key; the permission is kms:GenerateDataKey "
           "(multipart: and kms:Decrypt)";
  if (status == 401 || status == 403) {
    return fmt::format(
        "the access key needs {} on the bucket {} and the objects under the prefix{}",
        info.operation.permission, info.settings.bucket,
        code.empty() ? "; the response gives no reason, so the key, its secret or the clock may be wrong too"
                     : "");
  }
  if (is_one_of(code, {"MethodNotAllowed", "InvalidBucketName"}) || status == 405) return style_advice(info);
  if (status == 429 || status == 503 || code == "SlowDown")
    return "throttled: the store asked the client to slow down; no action is needed";
  return {};
}

std::string describe_request(const RequestInfo& info) {
  const auto& settings = info.settings;
  if (info.key.empty())
    return fmt::format("{} of bucket {} at {}", info.operation.name, settings.bucket, settings.endpoint);
  return fmt::format("{} of {} in bucket {} at {}", info.operation.name, info.key, settings.bucket,
                     settings.endpoint);
}

std::string transport_advice(const RequestInfo& info, TransportFailure failure) {
  switch (failure) {
    case TransportFailure::host:
      return "the host of QUEEN_S3_ENDPOINT must be an IP address or a name of letters, digits, `-` and `.`" +
             (info.settings.path_style ? std::string() : "; " + style_advice(info));
    case TransportFailure::credentials:
      return "QUEEN_S3_CREDENTIALS=chain found none in the AWS_* variables, the profile, a web identity "
             "token, the container's endpoint or the instance's role, or one of them does not respond";
    case TransportFailure::resolve:
      return "check the host of QUEEN_S3_ENDPOINT and the node's DNS configuration" +
             (info.settings.path_style ? std::string() : "; " + style_advice(info));
    case TransportFailure::connect:
      if (info.settings.untrusted_endpoint) return "check the endpoint and the network; no proxy is used";
      return "check QUEEN_S3_ENDPOINT, HTTPS_PROXY and the network";
    case TransportFailure::tls:
      return "the store's certificate is not trusted: add its CA to the system store or to "
             "SSL_CERT_FILE";
    case TransportFailure::blocked:
      return "the endpoint resolves to a link-local or cloud metadata address, which is not allowed";
    case TransportFailure::stalled:
      return "no data transferred before the timeout";
    default:
      return {};
  }
}

std::string with_advice(const std::string& message, const std::string& advice) {
  return advice.empty() ? message : message + "; " + advice;
}

S3Error transport_error(const RequestInfo& info, const HttpResponse& response) {
  std::string_view kind = "no response: ";
  if (response.failure == TransportFailure::tls) kind = "TLS failure: ";
  if (response.failure == TransportFailure::host) kind = "invalid host";
  if (response.failure == TransportFailure::credentials) kind = "no credentials";
  S3Error error;
  error.message =
      with_advice(fmt::format("{}: {}{}", describe_request(info), kind, printable(response.failure_text)),
                  transport_advice(info, response.failure));
  return error;
}

std::string request_id_of(const RequestInfo& info, const HttpResponse& response) {
  std::string id = printable(response.header("x-amz-request-id"));
  if (id.empty()) id = text_of(info, response, "RequestId");
  return id.empty() ? "none" : id;
}

S3Error invalid_response(const RequestInfo& info, const HttpResponse& response, Failure failure,
                         std::string_view why) {
  S3Error error;
  error.failure = failure;
  error.status = response.status;
  error.message = fmt::format("{}: status {}, {}, request id {}", describe_request(info), response.status,
                              why, request_id_of(info, response));
  return error;
}

}  // namespace

bool is_retriable(int status, std::string_view s3_code) {
  return status == 408 || status == 429 || status >= 500 ||
         is_one_of(s3_code, {"RequestTimeout", "InternalError", "SlowDown", "ServiceUnavailable",
                             "OperationAborted", "BadDigest", "IncompleteBody", "XAmzContentSHA256Mismatch",
                             "RequestTimeTooSkewed", "ConditionalRequestConflict"});
}

bool may_reject_condition(const S3Error& error) {
  return error.status == 501 ||
         is_one_of(error.s3_code, {"NotImplemented", "NotSupported", "InvalidArgument", "InvalidRequest"});
}

std::optional<std::int64_t> parse_retry_after_us(std::string_view value) {
  constexpr std::int64_t kSecondsMax = 86'400;
  const std::int64_t seconds = to_number<std::int64_t>(value).value_or(-1);
  if (seconds < 0) return std::nullopt;
  return std::min(seconds, kSecondsMax) * 1'000'000;
}

S3Error error_of(const RequestInfo& info, const HttpResponse& response) {
  if (response.status == 0) return transport_error(info, response);
  S3Error error;
  error.failure = Failure::status;
  error.status = response.status;
  error.s3_code = text_of(info, response, "Code");
  // A 2xx gets here only with an error document: the store failed mid-request, so a retry may succeed.
  error.retriable =
      (response.successful() && !is_no_such_upload(error)) || is_retriable(response.status, error.s3_code);
  error.throttled = response.status == 429 || response.status == 503 || error.s3_code == "SlowDown";
  error.retry_after_us = parse_retry_after_us(response.header("retry-after"));
  const std::string reason = text_of(info, response, "Message");
  error.message = with_advice(
      fmt::format("{}: status {}{}{}{}, request id {}", describe_request(info), response.status,
                  error.s3_code.empty() ? "" : " ", error.s3_code,
                  reason.empty() ? "" : fmt::format(" ({})", reason), request_id_of(info, response)),
      advice_for(info, response, error.s3_code));
  return error;
}

S3Error body_error(const RequestInfo& info, const HttpResponse& response, std::string_view why) {
  return invalid_response(info, response, Failure::body, why);
}

S3Error integrity_error(const RequestInfo& info, const HttpResponse& response, std::string_view why) {
  return invalid_response(info, response, Failure::integrity, why);
}

S3Error cancelled_error() {
  S3Error error;
  error.failure = Failure::cancelled;
  error.message = "the request was cancelled locally";
  return error;
}

}  // namespace queen::s3
