// What TLS could change about a connection. tests/e2e/security/test_tls.py covers certificate rotation.
#include <gmock/gmock.h>
#include <openssl/pem.h>

#include <csignal>
#include <filesystem>

#include "http/tests/test_client.h"

namespace queen::http::test::tls_test {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;

TlsFiles write_self_signed(const std::string& stem) {
  const std::shared_ptr<EVP_PKEY> key(EVP_EC_gen("P-256"), EVP_PKEY_free);
  const std::shared_ptr<X509> certificate(X509_new(), X509_free);
  X509_gmtime_adj(X509_getm_notBefore(certificate.get()), 0);
  X509_gmtime_adj(X509_getm_notAfter(certificate.get()), 86'400);
  X509_set_pubkey(certificate.get(), key.get());
  EXPECT_GT(X509_sign(certificate.get(), key.get(), EVP_sha256()), 0);
  const TlsFiles files{stem + ".crt", stem + ".key"};
  const auto create = [](const std::string& path) {
    return std::shared_ptr<BIO>(BIO_new_file(path.c_str(), "w"), BIO_free);
  };
  PEM_write_bio_X509(create(files.certificate_chain).get(), certificate.get());
  PEM_write_bio_PrivateKey(create(files.private_key).get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr);
  return files;
}

class HttpTls : public ServerTest {
 protected:
  void SetUp() override {
    std::signal(SIGPIPE, SIG_IGN);
    ASSERT_NE(::mkdtemp(directory_.data()), nullptr);
    settings_.tls = write_self_signed(directory_ + "/server");
  }
  void TearDown() override {
    server_.reset();
    std::filesystem::remove_all(directory_);
  }
  Client tls_client(int receive_buffer_bytes = 0) {
    Client client(server_->port(), receive_buffer_bytes);
    EXPECT_TRUE(client.start_tls());
    return client;
  }

  std::string directory_ = ::testing::TempDir() + "queen-tls-XXXXXX";
  ServerSettings settings_;
};

TEST_F(HttpTls, ServesPipelinedRequestsThatShareARecord) {
  start(settings_);
  Client client = tls_client();
  const std::string body(5000, 'x');  // three of them exceed the read buffer
  client.send(post("/echo", body) + post("/echo", body) + post("/echo", body));
  for (int i = 0; i < 3; ++i) EXPECT_EQ(client.receive().body, body);
}

TEST_F(HttpTls, EchoesALargeBodyThroughASmallWindow) {
  start(settings_);
  Client client = tls_client(16 << 10);
  std::string body;
  while (body.size() < 12 << 20) body += std::to_string(body.size());
  client.send(post("/echo", body) + get("/empty"));
  EXPECT_TRUE(client.receive().body == body);
  EXPECT_EQ(client.receive().status, 204);
}

TEST_F(HttpTls, RejectionReachesAClientThatReadsOnlyAfterALargeUpload) {
  start(settings_);
  const std::shared_ptr<Routes> table = routes();
  table->set_guard(
      [](Request& head, bool) { return Verdict{.rejection = text(401, head.over_tls ? "tls" : "")}; });
  server_->set_routes(table);
  Client client = tls_client();
  EXPECT_TRUE(client.send(post("/echo", std::string(24 << 20, 'x'))));
  EXPECT_EQ(client.receive().body, "tls");
}

TEST_F(HttpTls, PlainHttpGets400) {
  start(settings_);
  Client client = this->client();
  client.send("DELETE /echo HTTP/1.1\r\n\r\n");
  const RequestResult response = client.receive();
  EXPECT_EQ(response.status, 400);
  EXPECT_THAT(response.body, HasSubstr("use https://"));
  EXPECT_TRUE(client.closed_by_peer());
}

TEST_F(HttpTls, ClosesAConnectionWhoseHandshakeStalls) {
  settings_.header_timeout_us = 50'000;
  start(settings_);
  Client silent = client(), partial = client();
  partial.send("\x16\x03\x01");
  EXPECT_TRUE(silent.closed_by_peer());
  EXPECT_TRUE(partial.closed_by_peer());
}

TEST_F(HttpTls, HalfClosedClientGetsItsResponse) {
  start(settings_);
  Client client = tls_client();
  client.send(get("/park"));
  client.finish_sending();
  Responder responder = parked_.take();
  EXPECT_TRUE(eventually([&] { return responder.client_gone(); }));
  responder.send(text(200, "late"));
  EXPECT_EQ(client.receive().body, "late");
}

TEST_F(HttpTls, LongPollSeesADisconnect) {
  Latch disconnected;
  start(settings_);
  Client client = tls_client();
  client.send(get("/park"));
  Responder responder = parked_.take();
  responder.on_disconnect([&] { disconnected.set(); });
  client.close();
  EXPECT_TRUE(disconnected.wait());
}

TEST_F(HttpTls, ClosesAClientThatStopsReading) {
  settings_.write_timeout_us = 50'000;
  start(settings_);
  Client client = tls_client(4096);
  client.send(get("/big/33554432"));
  EXPECT_TRUE(eventually([&] { return server_->write_timeouts() == 1; }));
}

TEST_F(HttpTls, DrainSendsOutstandingResponses) {
  Latch drained;
  start(settings_);
  Client idle = tls_client(), waiting = tls_client();
  waiting.send(get("/park"));
  Responder responder = parked_.take();
  server_->drain(60'000'000, [&] { drained.set(); });
  EXPECT_TRUE(idle.closed_by_peer());
  responder.send(text(200, "last"));
  EXPECT_THAT(waiting.receive().head, HasSubstr("Connection: close\r\n"));
  EXPECT_TRUE(drained.wait());
}

TEST_F(HttpTls, AnUnusableFileIsNamedAtStartup) {
  const TlsFiles good = *settings_.tls, other = write_self_signed(directory_ + "/other");
  const std::string missing = directory_ + "/missing";
  const auto error_of = [&](const std::string& certificate, const std::string& key) {
    settings_.tls = {certificate, key};
    const auto server = Server::listen(settings_, clock_, Logger(null_log(), "http"));
    return server ? "started" : server.error().what;
  };
  EXPECT_THAT(error_of(missing, good.private_key),
              StartsWith("cannot use " + missing + " for TLS (No such file"));
  EXPECT_THAT(error_of(directory_, good.private_key), StartsWith("cannot use " + directory_ + " "));
  EXPECT_THAT(error_of(good.certificate_chain, other.private_key),
              StartsWith("cannot use " + other.private_key));
}

}  // namespace
}  // namespace queen::http::test::tls_test
