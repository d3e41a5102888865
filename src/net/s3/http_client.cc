#include "s3/http_client.h"

#include <curl/curl.h>
#include <fmt/format.h>
#include <sys/socket.h>

#include <deque>

#include "base/mutex.h"
#include "base/trust_store.h"
#include "s3/detail/sdk.h"
#include "s3/link_local.h"
#include "s3/request_limiter.h"

namespace queen::s3 {
namespace {

constexpr int kHttpRunningMax = 4;
constexpr std::size_t kHttpWaitingMax = 4096;

Error no_reply(std::string why) {
  return {Errc::unavailable, std::move(why)};
}

// One request on its own connection. The multi interface lets another thread interrupt it.
class HttpExchange {
 public:
  HttpExchange(const HttpSettings& settings, const HttpRequest& request)
      : settings_(settings), request_(request) {
    option(CURLOPT_URL, request.url.c_str());
    option(CURLOPT_PATH_AS_IS, 1L);
    option(CURLOPT_PROTOCOLS_STR, "http,https");
    option(CURLOPT_USERAGENT, "queen");
    option(CURLOPT_NOSIGNAL, 1L);
    option(CURLOPT_QUICK_EXIT, 1L);  // a cancelled request does not wait for the name server
    option(CURLOPT_TIMEOUT_MS, static_cast<long>(settings.timeout_us / 1000));
    option(CURLOPT_WRITEFUNCTION, &on_body);
    option(CURLOPT_WRITEDATA, this);
    option(CURLOPT_OPENSOCKETFUNCTION, &on_open_socket);
    option(CURLOPT_OPENSOCKETDATA, this);
    if (settings.untrusted_endpoint) option(CURLOPT_PROXY, "");
    const std::string ca_file = ca_file_or_system_bundle(settings.ca_file);
    option(CURLOPT_CAINFO, ca_file.empty() ? nullptr : ca_file.c_str());
    option(CURLOPT_CAPATH, kSystemCaDirectory);
    curl_blob pem{const_cast<char*>(settings.ca_pem.data()), settings.ca_pem.size(), CURL_BLOB_COPY};
    if (pem.len > 0) option(CURLOPT_CAINFO_BLOB, &pem);
    if (!settings.user.empty() || !settings.password.empty()) log_in(settings.user, settings.password);
    for (const std::string& header : request.headers) add_header(header);
    if (request.body) {
      option(CURLOPT_POSTFIELDSIZE, static_cast<long>(request.body->size()));
      option(CURLOPT_POSTFIELDS, request.body->data());
    }
  }
  HttpExchange(const HttpExchange&) = delete;
  HttpExchange& operator=(const HttpExchange&) = delete;
  ~HttpExchange() {
    curl_multi_remove_handle(multi_, easy_);
    curl_easy_cleanup(easy_);
    curl_multi_cleanup(multi_);
    curl_slist_free_all(headers_);
  }

  void sign(const Aws::Auth::AWSCredentials& keys) {
    option(CURLOPT_PATH_AS_IS, 0L);  // libcurl refuses to sign otherwise
    option(CURLOPT_AWS_SIGV4,
           fmt::format("aws:amz:{}:{}", settings_.aws.region, settings_.aws_service).c_str());
    log_in(keys.GetAWSAccessKeyId(), keys.GetAWSSecretKey());
    if (!keys.GetSessionToken().empty()) add_header("X-Amz-Security-Token: " + keys.GetSessionToken());
    check_one_line(keys.GetAWSAccessKeyId() + settings_.aws.region);
  }

  Result<HttpReply> run(const std::stop_token& stop) {
    option(CURLOPT_HTTPHEADER, headers_);
    if (!prepared_ || curl_multi_add_handle(multi_, easy_) != CURLM_OK)
      return no_reply("the request could not be prepared; check the URL and the credentials");
    const std::stop_callback wake(stop, [this] { curl_multi_wakeup(multi_); });
    int count = 0;
    while (!stop.stop_requested() && curl_multi_perform(multi_, &count) == CURLM_OK && count > 0)
      curl_multi_poll(multi_, nullptr, 0, 1000, nullptr);
    const CURLMsg* const finished = curl_multi_info_read(multi_, &count);
    if (finished == nullptr) return no_reply("cancelled");
    if (finished->data.result != CURLE_OK && !reply_.too_large)
      return no_reply(blocked_ ? "the host has a link-local or metadata address, which is not allowed"
                               : curl_easy_strerror(finished->data.result));
    long status = 0;
    curl_easy_getinfo(easy_, CURLINFO_RESPONSE_CODE, &status);
    reply_.status = static_cast<int>(status);
    return std::move(reply_);
  }

 private:
  template <class Value>
  void option(CURLoption name, Value value) {
    if (curl_easy_setopt(easy_, name, value) != CURLE_OK) prepared_ = false;
  }
  void log_in(const std::string& user, const std::string& password) {
    option(CURLOPT_USERNAME, user.c_str());
    option(CURLOPT_PASSWORD, password.c_str());
  }
  void check_one_line(std::string_view text) {
    if (text.find_first_of("\r\n") != std::string_view::npos) prepared_ = false;
  }
  void add_header(const std::string& header) {
    check_one_line(header);
    headers_ = curl_slist_append(headers_, header.c_str());
  }

  static std::size_t on_body(char* data, std::size_t /*one*/, std::size_t bytes, void* context) {
    auto& self = *static_cast<HttpExchange*>(context);
    const std::size_t taken = std::min(bytes, self.request_.response_bytes_max - self.reply_.body.size());
    self.reply_.body.append(data, taken);
    self.reply_.too_large = taken < bytes;
    return taken;
  }
  static curl_socket_t on_open_socket(void* context, curlsocktype /*purpose*/, curl_sockaddr* address) {
    auto& self = *static_cast<HttpExchange*>(context);
    self.blocked_ = self.settings_.untrusted_endpoint && is_link_local_or_metadata(address->addr);
    if (self.blocked_) return CURL_SOCKET_BAD;
    return ::socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
  }

  const HttpSettings& settings_;
  const HttpRequest& request_;
  CURLM* const multi_ = curl_multi_init();
  CURL* const easy_ = curl_easy_init();
  curl_slist* headers_ = nullptr;
  bool prepared_ = true;
  bool blocked_ = false;
  HttpReply reply_;
};

class QueuedHttpClient final : public HttpClient {
 public:
  explicit QueuedHttpClient(HttpSettings settings) : settings_(std::move(settings)) {
    if (!settings_.aws_service.empty()) {
      ClientSettings aws;
      static_cast<BucketSettings&>(aws) = settings_.aws;
      aws.untrusted_endpoint |= settings_.untrusted_endpoint;
      credentials_.emplace(aws);
    }
    if (!settings_.node_limiter) settings_.node_limiter = std::make_shared<RequestLimiter>(kHttpRunningMax);
    queue_.emplace(*settings_.node_limiter, kHttpRunningMax, [this] { run_one(); });
  }
  ~QueuedHttpClient() override {
    MutexLock lock(mutex_);  // no send() uses queue_ after this
    cancelled_.request_stop();
    lock.unlock();
    queue_.reset();
    while (run_one()) continue;
  }

  void send(HttpRequest request, Done done) override {
    MutexLock lock(mutex_);
    const bool cancelled = cancelled_.stop_requested();
    if (cancelled || waiting_.size() == kHttpWaitingMax) {
      lock.unlock();
      return done(no_reply(cancelled ? "cancelled" : "too many requests are waiting"));
    }
    waiting_.emplace_back(std::move(request), std::move(done));
    queue_->post();
  }

 private:
  bool run_one() {
    MutexLock lock(mutex_);
    if (waiting_.empty()) return false;
    auto [request, done] = std::move(waiting_.front());
    waiting_.pop_front();
    lock.unlock();
    done(perform(request));
    return true;
  }

  Result<HttpReply> perform(const HttpRequest& request) {
    std::stop_source either;
    const auto stop = [&either] { either.request_stop(); };
    const std::stop_callback of_client(cancelled_.get_token(), stop), of_request(request.stop, stop);
    if (credentials_) credentials_->refresh(either.get_token());
    if (either.stop_requested()) return no_reply("cancelled");
    HttpExchange exchange(settings_, request);
    if (credentials_) {
      const Aws::Auth::AWSCredentials keys = credentials_->GetAWSCredentials();
      if (keys.IsEmpty()) return no_reply("no AWS credentials were found");
      exchange.sign(keys);
    }
    return exchange.run(either.get_token());
  }

  const std::shared_ptr<Sdk> sdk_ = Sdk::get();  // initialises libcurl
  HttpSettings settings_;
  std::optional<ClientCredentials> credentials_;
  std::stop_source cancelled_;
  Mutex mutex_;
  std::deque<std::pair<HttpRequest, Done>> waiting_ GUARDED_BY(mutex_);
  std::optional<RequestLimiter::Queue> queue_;
};

}  // namespace

std::unique_ptr<HttpClient> make_http_client(HttpSettings settings) {
  return std::make_unique<QueuedHttpClient>(std::move(settings));
}

}  // namespace queen::s3
