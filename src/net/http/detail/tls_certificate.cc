#include "http/detail/tls_certificate.h"

#include <openssl/err.h>
#include <openssl/ssl.h>

#include <condition_variable>
#include <fstream>
#include <system_error>

#include "base/invariant.h"

namespace queen::http::detail {

namespace {

constexpr std::chrono::seconds kCertificatePollInterval{1};
constexpr std::size_t kHashedFileBytesMax = 128U << 10;

std::size_t hash_contents(const TlsFiles& files) {
  std::string contents(2 * kHashedFileBytesMax, '\0');
  std::ifstream(files.certificate_chain).read(contents.data(), kHashedFileBytesMax);
  std::ifstream(files.private_key).read(contents.data() + kHashedFileBytesMax, kHashedFileBytesMax);
  const std::size_t hash = std::hash<std::string>()(contents);
  OPENSSL_cleanse(contents.data(), contents.size());
  return hash;
}

Error unusable_file(const std::string& path, std::string_view expected) {
  const unsigned long code = ERR_get_error();
  ERR_clear_error();
  const char* reason = ERR_reason_error_string(code);
  std::string cause = reason != nullptr ? reason : "unknown error";
  if (ERR_SYSTEM_ERROR(code)) cause = std::generic_category().message(ERR_GET_REASON(code));
  return {Errc::invalid, fmt::format("cannot use {} for TLS ({}); expected {}", path, cause, expected)};
}

void configure_context(SSL_CTX* context) {
  SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
  // For TLS 1.2, only suites with forward secrecy and authenticated encryption (RFC 9325, section 4.2).
  SSL_CTX_set_cipher_list(context, "ECDHE+AESGCM:ECDHE+CHACHA20");
  // HTTP detects truncation itself, so the end of the stream need not be preceded by close_notify.
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET | SSL_OP_IGNORE_UNEXPECTED_EOF);
  // No session resumption: clients keep their connections, and ticket keys would need rotation.
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(context, 0);
  // An idle connection holds no record buffers.
  SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_read_ahead(context, 1);  // one system call per record instead of two
  // By default OpenSSL would ask for the password of an encrypted key on the terminal.
  SSL_CTX_set_default_passwd_cb(context, [](char*, int, int, void*) { return 0; });
}

Result<std::shared_ptr<SSL_CTX>> load_context(const TlsFiles& files) {
  ERR_clear_error();
  std::shared_ptr<SSL_CTX> context(SSL_CTX_new(TLS_server_method()), SSL_CTX_free);
  INVARIANT(context != nullptr, "OpenSSL cannot create a TLS context");
  configure_context(context.get());
  if (SSL_CTX_use_certificate_chain_file(context.get(), files.certificate_chain.c_str()) != 1)
    return unusable_file(files.certificate_chain, "a PEM certificate chain");
  if (SSL_CTX_use_PrivateKey_file(context.get(), files.private_key.c_str(), SSL_FILETYPE_PEM) != 1 ||
      SSL_CTX_check_private_key(context.get()) != 1)
    return unusable_file(files.private_key, "the unencrypted PEM private key of " + files.certificate_chain);
  return context;
}

}  // namespace

Result<std::unique_ptr<TlsCertificate>> TlsCertificate::load(TlsFiles files, Logger log) {
  std::unique_ptr<TlsCertificate> loaded(new TlsCertificate(std::move(files), std::move(log)));
  loaded->loaded_hash_ = hash_contents(loaded->files_);
  auto context = load_context(loaded->files_);
  if (!context) return std::move(context).error();
  {
    const MutexLock lock(loaded->mutex_);
    loaded->context_ = std::move(*context);
  }
  loaded->watcher_ = std::jthread([self = loaded.get()](const std::stop_token& stop) { self->watch(stop); });
  return loaded;
}

std::shared_ptr<SSL_CTX> TlsCertificate::context() const {
  const MutexLock lock(mutex_);
  return context_;
}

void TlsCertificate::watch(const std::stop_token& stop) {
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any stopped;
  while (!stopped.wait_for(lock, stop, kCertificatePollInterval, [&] { return stop.stop_requested(); }))
    reload_if_changed();
}

// Hashes before loading, so that a change in between is seen by the next call.
void TlsCertificate::reload_if_changed() {
  const std::size_t hash = hash_contents(files_);
  const bool reported = std::exchange(rejected_hash_, std::nullopt) == hash;
  if (hash == loaded_hash_) return;
  auto loaded = load_context(files_);
  if (!loaded) {
    if (!reported) log_.warn("tls_certificate_not_reloaded", {{"error", loaded.error().what}});
    rejected_hash_ = hash;
    return;
  }
  {
    const MutexLock lock(mutex_);
    context_.swap(*loaded);
  }
  loaded_hash_ = hash;
  log_.info("tls_certificate_reloaded", {{"file", files_.certificate_chain}});
}

}  // namespace queen::http::detail
