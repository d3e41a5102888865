// An HTTPS test server with a self-signed certificate for 127.0.0.1. It answers every request with status
// 200.
#pragma once

#include <openssl/ssl.h>

#include <memory>
#include <string>
#include <thread>

namespace queen::http_client {

class TlsServer {
 public:
  TlsServer();
  ~TlsServer();

  std::string url(const std::string& host = "127.0.0.1") const {
    return "https://" + host + ":" + std::to_string(port_);
  }
  const std::string& certificate_pem() const { return certificate_pem_; }

 private:
  void make_certificate();
  void serve();

  const std::unique_ptr<SSL_CTX, decltype(&SSL_CTX_free)> context_{SSL_CTX_new(TLS_server_method()),
                                                                   SSL_CTX_free};
  std::string certificate_pem_;
  int listener_ = -1;
  int port_ = 0;
  std::thread thread_;
};

}  // namespace queen::http_client
