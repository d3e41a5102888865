#include "http_client/supervisor.h"

#include <sys/socket.h>
#include <unistd.h>

#include <utility>

#include "http_client/detail/options.h"
#include "http_client/link_local.h"
#include "http_client/system_bundle.h"

namespace queen::http_client {
namespace {

constexpr long kRedirectsMax = 3;
constexpr long kStreamUploadBufferBytes = 256 << 10;

// Holds certificates by the hash of their subject, which OpenSSL looks up when it needs them.
constexpr const char* kSystemCaDirectory = "/etc/ssl/certs";

void set_url_rules(Options& options, Redirects redirects, std::string_view url) {
  if (redirects == Redirects::never) {
    options.set(CURLOPT_PROTOCOLS_STR, "http,https");
    options.set(CURLOPT_FOLLOWLOCATION, 0L);
    options.set(CURLOPT_PATH_AS_IS, 1L);  // a queue or a part of an object's key may be named `..`
    return;
  }

  options.set(CURLOPT_PROTOCOLS_STR, url.starts_with("http:") ? "http" : "https");
  options.set(CURLOPT_FOLLOWLOCATION, 1L);
  options.set(CURLOPT_MAXREDIRS, kRedirectsMax);
  options.set(CURLOPT_PATH_AS_IS, 0L);  // a Location such as `../keys` must be resolved
}

void set_certificate_rules(Options& options, const Policy& policy) {
  const bool verifies = policy.verification != Verification::none;
  options.set(CURLOPT_SSL_VERIFYPEER, verifies ? 1L : 0L);
  options.set(CURLOPT_SSL_VERIFYHOST, verifies ? 2L : 0L);

  // Null replaces libcurl's default too. That path belongs to the build machine, and anyone may own it here.
  options.set(CURLOPT_CAINFO, policy.ca_file.empty() ? nullptr : policy.ca_file.c_str());
  if (!policy.ca_pem.empty()) {
    curl_blob pem{.data = const_cast<char*>(policy.ca_pem.data()),
                  .len = policy.ca_pem.size(),
                  .flags = CURL_BLOB_COPY};
    options.set(CURLOPT_CAINFO_BLOB, &pem);  // libcurl then ignores the file
  }

  const bool uses_directory = policy.verification == Verification::bundle_and_system_directory;
  options.set(CURLOPT_CAPATH, uses_directory ? kSystemCaDirectory : nullptr);

  // An https:// proxy belongs to this machine and not to the URL, so the system's authorities verify it.
  static const std::string kSystemBundle = find_system_bundle();
  options.set(CURLOPT_PROXY_CAINFO, kSystemBundle.empty() ? nullptr : kSystemBundle.c_str());
  options.set(CURLOPT_PROXY_CAPATH, kSystemCaDirectory);
}

}  // namespace

struct Supervisor::Callbacks {
  static curl_socket_t open_socket(void* context, curlsocktype /*purpose*/, curl_sockaddr* address) {
    Supervisor& self = *static_cast<Supervisor*>(context);
    const bool is_refused = self.policy_.networks == Networks::public_only
                                ? !is_public(address->addr)
                                : is_link_local_or_metadata(address->addr);
    if (self.policy_.chosen_by == Chooser::tenant && is_refused) {
      self.refused_address_ = true;
      return CURL_SOCKET_BAD;
    }

    // The stop is checked under the lock, so interrupt() either finds the new socket or has prevented it.
    const MutexLock lock(self.mutex_);
    if (self.stop_.stop_requested()) return CURL_SOCKET_BAD;
    const int opened = ::socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
    if (opened != CURL_SOCKET_BAD) self.sockets_.insert(opened);
    return opened;
  }

  static int close_socket(void* context, curl_socket_t socket) {
    Supervisor& self = *static_cast<Supervisor*>(context);
    const MutexLock lock(self.mutex_);
    self.sockets_.erase(socket);
    return ::close(socket);
  }

  static int report_progress(void* context, curl_off_t, curl_off_t received, curl_off_t, curl_off_t sent) {
    return static_cast<Supervisor*>(context)->keep_going_(received + sent) ? 0 : 1;
  }

  // If a pooled connection closes without a response, libcurl rewinds the body and sends it again at once.
  // Failing the seek fails the request instead, so that the owner's backoff applies.
  static int refuse_seek(void* /*context*/, curl_off_t /*offset*/, int /*origin*/) {
    return CURL_SEEKFUNC_FAIL;
  }
};

Supervisor::Supervisor(Policy policy) : policy_(std::move(policy)) {
  if (policy_.ca_file.empty()) policy_.ca_file = find_system_bundle();
}

bool Supervisor::enforce(CurlHandle easy, std::string_view url, std::stop_token stop) {
  stop_ = std::move(stop);
  refused_address_ = false;

  Options options(easy);
  set_url_rules(options, policy_.redirects, url);
  set_certificate_rules(options, policy_);
  options.clear(CURLOPT_COOKIEFILE);  // the AWS SDK turns cookies on

  // An empty proxy means none, and a null one makes libcurl read the proxy variables.
  options.set(CURLOPT_PROXY, policy_.chosen_by == Chooser::tenant ? "" : nullptr);
  options.set(CURLOPT_OPENSOCKETFUNCTION, &Callbacks::open_socket);
  options.set(CURLOPT_OPENSOCKETDATA, this);
  options.set(CURLOPT_CLOSESOCKETFUNCTION, &Callbacks::close_socket);
  options.set(CURLOPT_CLOSESOCKETDATA, this);
  return options.accepted();
}

bool Supervisor::watch_stream(CurlHandle easy, KeepGoing keep_going) {
  keep_going_ = std::move(keep_going);

  Options options(easy);
  options.set(CURLOPT_NOPROGRESS, 0L);
  options.set(CURLOPT_XFERINFOFUNCTION, &Callbacks::report_progress);
  options.set(CURLOPT_XFERINFODATA, this);
  options.set(CURLOPT_SEEKFUNCTION, &Callbacks::refuse_seek);
  options.set(CURLOPT_UPLOAD_BUFFERSIZE, kStreamUploadBufferBytes);
  options.set(CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);  // the owner would mistake a proxy's for the server's
  options.set(CURLOPT_QUICK_EXIT, 1L);                // an aborted request does not wait for the name server
  return options.accepted();
}

void Supervisor::interrupt() {
  const MutexLock lock(mutex_);
  for (const int socket : sockets_) ::shutdown(socket, SHUT_RDWR);
}

FailureKind Supervisor::classify(int curl_code) const {
  if (refused_address_) return FailureKind::forbidden_address;

  switch (curl_code) {
    case CURLE_COULDNT_RESOLVE_HOST:
      return FailureKind::unknown_host;
    case CURLE_COULDNT_RESOLVE_PROXY:
      return FailureKind::unknown_proxy;
    case CURLE_COULDNT_CONNECT:
      return FailureKind::cannot_connect;
    case CURLE_PROXY:
      return FailureKind::proxy_handshake;
    case CURLE_OPERATION_TIMEDOUT:
      return FailureKind::timeout;
    case CURLE_SSL_CONNECT_ERROR:
      return FailureKind::tls_handshake;
    case CURLE_PEER_FAILED_VERIFICATION:
      return FailureKind::untrusted_certificate;
    case CURLE_SSL_CACERT_BADFILE:
      return FailureKind::unreadable_ca_file;
    case CURLE_SSL_CERTPROBLEM:
    case CURLE_SSL_CIPHER:
    case CURLE_SSL_ISSUER_ERROR:
    case CURLE_SSL_INVALIDCERTSTATUS:
      return FailureKind::other_tls;
    default:
      return FailureKind::other;
  }
}

}  // namespace queen::http_client
