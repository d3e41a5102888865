#include "cli/framework/http_client.h"

#include <curl/curl.h>
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <new>

#include "base/clock.h"
#include "base/ids.h"
#include "base/text.h"
#include "base/time_units.h"
#include "base/trust_store.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/json_view.h"
#include "cli/framework/login.h"

namespace queen::cli {
namespace {

constexpr long kConnectMs = 5'000;
constexpr std::size_t kResponseBytesMax = 256ULL << 20;
constexpr std::int64_t kBackoffMsMin = 50, kBackoffMsMax = 2'000;

using HeaderList = std::unique_ptr<curl_slist, decltype(&curl_slist_free_all)>;

HeaderList request_headers(const Endpoint& endpoint, const std::string& token, const Request& request) {
  HeaderList list(nullptr, curl_slist_free_all);
  const auto add = [&list](const std::string& line) {
    curl_slist* head = curl_slist_append(list.get(), line.c_str());
    if (head == nullptr) throw std::bad_alloc();
    if (!list) list.reset(head);
  };
  add("Expect:");  // libcurl would wait for a 100 before a longer body
  if (request.method != "GET") add(fmt::format("Content-Type: {}", request.content_type));
  if (request.path.starts_with("/api/cp/")) {
    if (!endpoint.cp_token.empty()) add("x-queen-cp-token: " + endpoint.cp_token);
    return list;
  }
  if (!token.empty()) add("Authorization: Bearer " + token);
  if (!endpoint.tenant.empty()) add("x-queen-tenant: " + endpoint.tenant);
  return list;
}

bool is_brief(const Request& request) {
  return request.retry == Retry::brief || (request.retry == Retry::automatic && request.method == "GET");
}

bool is_repeatable(const Request& request) {
  return request.retry == Retry::idempotent || is_brief(request);
}

// A long push is expected to be throttled, and a plan's rate limit can ask for a wait of a minute.
std::int64_t retry_for_us(const Request& request, const Expected<Response>& last) {
  if (request.retry == Retry::idempotent && last && last->status == 429) return 5 * kMinuteUs;
  return (is_brief(request) ? 5 : 30) * kSecondUs;
}

std::string_view transport_remedy(CURLcode code) {
  switch (code) {
    case CURLE_COULDNT_CONNECT:
    case CURLE_COULDNT_RESOLVE_HOST:
      return "; check that the node runs, and set its address with --server or QUEEN_SERVER";
    case CURLE_PEER_FAILED_VERIFICATION:
      return "; name the certificate authority with --ca-file";
    case CURLE_SSL_CONNECT_ERROR:
      return "; if the port does not serve TLS, use http://";
    default:
      return "";
  }
}

// `access` is the response of GET /auth/access.
Outcome check_tenant(const Endpoint& endpoint, JsonView access) {
  const std::string actual = access["tenant"].text();
  if (actual == endpoint.tenant) return {};
  const bool proxy = access["listener"].text() == "proxy";
  if (proxy && access["credential"].text() == "missing")
    return {Exit::auth, "the proxy needs an API key; set it with --token"};
  return {Exit::user,
          fmt::format("{} would act on the tenant {}, not on {}: {}", endpoint.url,
                      actual.empty() ? "(unknown)" : actual, endpoint.tenant,
                      proxy ? "on the proxy's port the API key selects the tenant"
                            : "use a token that is bound to that tenant, or an unbound one on a node with "
                              "QUEEN_TENANCY_HEADER=true")};
}

}  // namespace

// One connection, and the state of the attempt in progress.
class HttpClient::Transfer {
 public:
  explicit Transfer(const Endpoint& endpoint) : endpoint_(endpoint) {
    if (!easy_) throw std::bad_alloc();
    set(CURLOPT_NOSIGNAL, 1L);
    set(CURLOPT_PATH_AS_IS, 1L);  // a queue may be named `..`
    set(CURLOPT_USERAGENT, "queenctl/" QUEEN_VERSION);
    set(CURLOPT_CONNECTTIMEOUT_MS, kConnectMs);
    set(CURLOPT_UPLOAD_BUFFERSIZE, 512L << 10);
    set(CURLOPT_BUFFERSIZE, 512L << 10);
    set(CURLOPT_ERRORBUFFER, error_.data());
    set(CURLOPT_WRITEFUNCTION, &receive);
    set(CURLOPT_WRITEDATA, this);
    set(CURLOPT_XFERINFOFUNCTION, &poll_interrupt);
    set(CURLOPT_SSL_VERIFYPEER, endpoint.insecure ? 0L : 1L);
    set(CURLOPT_SSL_VERIFYHOST, endpoint.insecure ? 0L : 2L);
    if (const auto file = ca_file_or_system_bundle(endpoint.ca_file); !file.empty())
      set(CURLOPT_CAINFO, file.c_str());
  }

  Expected<Response> attempt(const Request& request) {
    if (const Status saved = login_ ? login_->renew_if_due(endpoint_) : Status(); !saved)
      return saved.error();
    const HeaderList headers =
        request_headers(endpoint_, login_ ? login_->id_token : endpoint_.token, request);
    const std::string url = endpoint_.url + request.path;
    set(CURLOPT_URL, url.c_str());
    set(CURLOPT_HTTPHEADER, headers.get());
    prepare(request);
    const CURLcode code = curl_easy_perform(easy_.get());
    reached_ = reached_ || info<long>(CURLINFO_REQUEST_SIZE) > 0;
    if (too_large_) return Outcome(Exit::server, "the response exceeds 256 MiB; ask for fewer rows");
    if (code == CURLE_ABORTED_BY_CALLBACK) return Outcome(Exit::interrupted);
    if (code != CURLE_OK) {
      const char* why = error_[0] != '\0' ? error_.data() : curl_easy_strerror(code);
      return Outcome(code == CURLE_SSL_CACERT_BADFILE ? Exit::user : Exit::server,
                     fmt::format("{}: {}{}", url, why, transport_remedy(code)));
    }
    const char* const location = info<char*>(CURLINFO_REDIRECT_URL);
    return Response{.status = info<long>(CURLINFO_RESPONSE_CODE),
                    .body = std::move(body_),
                    .date_us = date_us(),
                    .location = location != nullptr ? location : ""};
  }

  // Whether the last attempt may be repeated.
  bool may_retry(const Request& request, const Expected<Response>& last) const {
    if (request.retry == Retry::never || too_large_) return false;
    if (!last) return is_repeatable(request) && reached_ && last.error().exit == Exit::server;
    return last->status == 429 || (is_repeatable(request) && last->status >= 502 && last->status <= 504);
  }

  std::int64_t retry_after_ms() const {
    return std::min<std::int64_t>(info<curl_off_t>(CURLINFO_RETRY_AFTER), kDayUs / kSecondUs) * 1000;
  }

 private:
  template <class T>
  void set(CURLoption option, T value) {
    curl_easy_setopt(easy_.get(), option, value);
  }
  template <class T>
  T info(CURLINFO name) const {
    T value{};
    curl_easy_getinfo(easy_.get(), name, &value);
    return value;
  }

  void prepare(const Request& request) {
    too_large_ = false;
    body_.clear();
    error_[0] = '\0';
    if (request.method == "GET") {
      set(CURLOPT_HTTPGET, 1L);
    } else {
      set(CURLOPT_POSTFIELDS, request.body.data());
      set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
    }
    set(CURLOPT_NOPROGRESS, request.interruptible ? 0L : 1L);
    set(CURLOPT_CUSTOMREQUEST, std::string(request.method).c_str());
    // libcurl repeats any request by itself if a reused connection closes before the response.
    set(CURLOPT_FRESH_CONNECT, is_repeatable(request) ? 0L : 1L);
    set(CURLOPT_TIMEOUT_MS, static_cast<long>(request.timeout_ms));
  }

  std::optional<std::int64_t> date_us() const {
    curl_header* header = nullptr;
    if (curl_easy_header(easy_.get(), "Date", 0, CURLH_HEADER, -1, &header) != CURLHE_OK) return std::nullopt;
    const std::int64_t seconds = curl_getdate(header->value, nullptr);
    if (seconds < 0 || seconds > INT64_MAX / kSecondUs) return std::nullopt;
    return seconds * kSecondUs;
  }

  static std::size_t receive(char* data, std::size_t size, std::size_t count, void* self) {
    auto& transfer = *static_cast<Transfer*>(self);
    transfer.too_large_ = transfer.body_.size() + size * count > kResponseBytesMax;
    if (transfer.too_large_) return CURL_WRITEFUNC_ERROR;
    transfer.body_.append(data, size * count);
    return size * count;
  }

  static int poll_interrupt(void*, curl_off_t, curl_off_t, curl_off_t, curl_off_t) {
    return interrupted() ? 1 : 0;
  }

  const Endpoint& endpoint_;
  std::optional<Login> login_ = endpoint_.token.empty() ? Login::load(endpoint_) : std::nullopt;
  std::array<char, CURL_ERROR_SIZE> error_{};
  std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> easy_{curl_easy_init(), curl_easy_cleanup};
  bool reached_ = false;    // some request of this client was sent
  bool too_large_ = false;  // the body exceeds kResponseBytesMax
  std::string body_;
};

HttpClient::HttpClient(Endpoint endpoint)
    : endpoint_(std::move(endpoint)), transfer_(std::make_unique<Transfer>(endpoint_)) {}

HttpClient::~HttpClient() = default;

Expected<Response> HttpClient::send(const Request& request) {
  const bool has_tenant = request.path != "/health" && !request.path.starts_with("/api/cp/");
  if (has_tenant && !endpoint_.tenant.empty() && !tenant_confirmed_) {
    auto access = send_with_retries({.path = "/auth/access"});
    if (!access || access->status == 401) return access;
    if (!access->ok()) return failure_of(*access);
    if (Outcome same = check_tenant(endpoint_, JsonView(access->body)); !same.ok()) return same;
    tenant_confirmed_ = true;
  }
  return send_with_retries(request);
}

Expected<Response> HttpClient::send_with_retries(const Request& request) {
  SystemClock clock;
  const std::int64_t start_us = clock.mono_us();
  std::optional<std::int64_t> first_failure_us;
  for (std::int64_t backoff_ms = kBackoffMsMin;; backoff_ms = std::min(2 * backoff_ms, kBackoffMsMax)) {
    auto response = transfer_->attempt(request);
    if (!transfer_->may_retry(request, response)) return response;
    // A node without a leader waits for one before it responds. For a brief request, that time counts.
    if (!first_failure_us) first_failure_us = response && is_brief(request) ? start_us : clock.mono_us();
    const bool throttled = response && response->status == 429;
    if (!throttled && request.may_repeat && !request.may_repeat()) return response;
    const std::int64_t wait_ms = std::max(backoff_ms, transfer_->retry_after_ms());
    if (clock.mono_us() + wait_ms * kMsUs > *first_failure_us + retry_for_us(request, response))
      return response;
    if (!sleep_ms(wait_ms)) return Outcome(Exit::interrupted);
  }
}

Expected<std::string> HttpClient::call(const Request& request) {
  auto response = send(request);
  if (!response) return response.error();
  if (!response->ok()) return failure_of(*response);
  return std::move(response->body);
}

Result<Endpoint> validated(Endpoint endpoint) {
  std::string& url = endpoint.url;
  if (url.ends_with('/')) url.pop_back();
  if (url.find('@') != std::string::npos)
    return Error{Errc::invalid, "the server's URL must not have a user or a password; use --token"};
  const bool http = url.starts_with("http://") || url.starts_with("https://");
  const std::size_t host = url.find("//") + 2;
  if (!http || host == url.size() || url.find_first_of("/?# ", host) != std::string::npos)
    return Error{Errc::invalid, fmt::format("the server {} is not http(s)://host[:port]", url)};
  for (const std::string* value : {&endpoint.token, &endpoint.cp_token})
    if (std::ranges::any_of(*value, [](unsigned char c) { return c < ' '; }))
      return Error{Errc::invalid, "a token must be a single line"};
  if (endpoint.tenant.empty()) return endpoint;
  const auto tenant = Uuid::parse(endpoint.tenant);
  if (!tenant) return Error{Errc::invalid, fmt::format("the tenant {} is not a UUID", endpoint.tenant)};
  endpoint.tenant = tenant->str();
  return endpoint;
}

Outcome failure_of(const Response& response) {
  const JsonView body(response.body);
  std::string message = body["error"].text();
  if (message.empty()) message = trim(response.body.substr(0, 200));
  for (const std::string_view name : {"reason", "detail"})
    if (!body[name].is_null()) message += ": " + body[name].text();
  const std::string code = body["code"].text();
  message += fmt::format(" (HTTP {}{}{})", response.status, code.empty() ? "" : " ", code);
  if (response.status == 401)
    return {Exit::auth,
            message + "; run queenctl login or set a valid --token, or --cp-token for the tenant commands"};
  // The proxy also uses 403 for the limits of a plan, which another credential would not lift.
  const bool limit = code.find("quota") != std::string::npos || code == "feature_gated" ||
                     code == "push_blocked" || code == "cluster_suspended";
  if (response.status == 403 && !limit) return {Exit::auth, message};
  return {response.status / 100 == 4 && response.status != 429 ? Exit::user : Exit::server, message};
}

}  // namespace queen::cli
