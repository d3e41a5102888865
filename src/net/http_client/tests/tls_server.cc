#include "http_client/tests/tls_server.h"

#include <netinet/in.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <string_view>

#include "base/invariant.h"

namespace queen::http_client {

TlsServer::TlsServer() {
  std::signal(SIGPIPE, SIG_IGN);
  make_certificate();

  listener_ = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  const bool bound = ::bind(listener_, reinterpret_cast<sockaddr*>(&address), size) == 0 &&
                     ::listen(listener_, 8) == 0 &&
                     ::getsockname(listener_, reinterpret_cast<sockaddr*>(&address), &size) == 0;
  INVARIANT(bound, "the test server cannot bind a port");
  port_ = ntohs(address.sin_port);

  thread_ = std::thread([this] { serve(); });
}

TlsServer::~TlsServer() {
  ::shutdown(listener_, SHUT_RDWR);  // makes accept4() fail
  thread_.join();
  ::close(listener_);
}

void TlsServer::make_certificate() {
  EVP_PKEY* const key = EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256");
  X509* const certificate = X509_new();
  X509_set_version(certificate, X509_VERSION_3);
  X509_gmtime_adj(X509_getm_notBefore(certificate), -3600);
  X509_gmtime_adj(X509_getm_notAfter(certificate), 3600);
  X509_set_pubkey(certificate, key);

  X509_NAME* const name = X509_NAME_new();
  X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, reinterpret_cast<const unsigned char*>("test"), -1, -1,
                             0);
  X509_set_subject_name(certificate, name);
  X509_set_issuer_name(certificate, name);
  X509_EXTENSION* const address = X509V3_EXT_conf_nid(nullptr, nullptr, NID_subject_alt_name, "IP:127.0.0.1");
  X509_add_ext(certificate, address, -1);
  X509_sign(certificate, key, EVP_sha256());

  SSL_CTX_use_certificate(context_.get(), certificate);
  SSL_CTX_use_PrivateKey(context_.get(), key);

  BIO* const pem = BIO_new(BIO_s_mem());
  PEM_write_bio_X509(pem, certificate);
  certificate_pem_.resize(BIO_ctrl_pending(pem));
  BIO_read(pem, certificate_pem_.data(), static_cast<int>(certificate_pem_.size()));

  BIO_free(pem);
  X509_EXTENSION_free(address);
  X509_NAME_free(name);
  X509_free(certificate);
  EVP_PKEY_free(key);
}

void TlsServer::serve() {
  constexpr std::string_view kReply = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
  while (true) {
    const int connection = ::accept4(listener_, nullptr, nullptr, SOCK_CLOEXEC);
    if (connection < 0) return;

    SSL* const tls = SSL_new(context_.get());
    SSL_set_fd(tls, connection);
    std::array<char, 4096> request{};
    if (SSL_accept(tls) == 1 && SSL_read(tls, request.data(), static_cast<int>(request.size())) > 0)
      SSL_write(tls, kReply.data(), static_cast<int>(kReply.size()));
    SSL_free(tls);
    ::close(connection);
  }
}

}  // namespace queen::http_client
