// Tests each rule of policy.h through a Client.
#include <gmock/gmock.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "http_client/link_local.h"
#include "http_client/tests/helpers.h"
#include "http_client/tests/tls_server.h"

namespace queen::http_client::policy_test {
namespace {

std::expected<Response, Failure> get(const std::string& url, const Policy& policy = {}) {
  return Client({.policy = policy}).send({.url = url});
}

// Redirects every request to `location`, except one for /end.
RecordingServer::Handler redirect_to(const std::string& location) {
  return [location](const RecordedRequest& request) {
    if (request.target == "/end") return reply_ok(request);
    return ServerReply{.status = 302, .headers = {{"Location", location}}, .body = ""};
  };
}

const Policy kFollowing{.redirects = Redirects::same_scheme};

TEST(Protocols, OnlyHttpAndHttpsAreSpoken) {
  EXPECT_EQ(get("file:///etc/passwd").error().summary, "Unsupported protocol");
  EXPECT_EQ(get("file:///etc/passwd", kFollowing).error().summary, "Unsupported protocol");
}

TEST(Redirects, AreReturnedByDefault) {
  RecordingServer server(redirect_to("/end"));
  const Response response = get(server.endpoint()).value();
  EXPECT_EQ(response.status, 302);
  EXPECT_EQ(response.location, server.endpoint() + "/end");
  EXPECT_EQ(server.seen().size(), 1U);
}

TEST(Redirects, AreFollowedToARelativeLocationIfAllowed) {
  RecordingServer server(redirect_to("../end"));
  EXPECT_EQ(get(server.endpoint() + "/a/b", kFollowing).value().body, "ok");
}

TEST(Redirects, AreFollowedAtMostThreeTimes) {
  RecordingServer server(redirect_to("/again"));
  EXPECT_FALSE(get(server.endpoint(), kFollowing));
  EXPECT_EQ(server.seen().size(), 4U);
}

TEST(Redirects, NeverChangeTheScheme) {
  const TlsServer other_scheme;
  RecordingServer server(redirect_to(other_scheme.url()));
  const Policy policy{.redirects = Redirects::same_scheme, .ca_pem = other_scheme.certificate_pem()};
  EXPECT_TRUE(get(other_scheme.url(), policy));
  EXPECT_FALSE(get(server.endpoint(), policy));
}

TEST(Redirects, DoNotLeadATenantToALinkLocalAddress) {
  RecordingServer server(redirect_to("http://169.254.0.1:9/"));
  EXPECT_EQ(failure_kind(get(server.endpoint(), kFollowing)), FailureKind::forbidden_address);
}

TEST(Certificates, OfAnUnknownAuthorityAreRejected) {
  const TlsServer server, other;
  EXPECT_EQ(failure_kind(get(server.url())), FailureKind::untrusted_certificate);
  EXPECT_EQ(failure_kind(get(server.url(), {.verification = Verification::bundle_and_system_directory,
                                            .ca_pem = other.certificate_pem()})),
            FailureKind::untrusted_certificate);
}

TEST(Certificates, OfAnotherHostAreRejected) {
  const TlsServer server;
  const Policy policy{.ca_pem = server.certificate_pem()};
  EXPECT_TRUE(get(server.url(), policy));
  EXPECT_EQ(failure_kind(get(server.url("localhost"), policy)), FailureKind::untrusted_certificate);
}

TEST(Certificates, InTheFileAreTrustedUnlessPemTextIsGiven) {
  const TlsServer server, other;
  const std::string path = testing::TempDir() + "queen-ca-" + std::to_string(::getpid());
  std::ofstream(path) << server.certificate_pem();

  EXPECT_TRUE(get(server.url(), {.ca_file = path}));
  EXPECT_FALSE(get(server.url(), {.ca_file = path, .ca_pem = other.certificate_pem()}));

  std::filesystem::remove(path);
  EXPECT_EQ(failure_kind(get(server.url(), {.ca_file = path})), FailureKind::unreadable_ca_file);
}

TEST(Certificates, AreNotCheckedWithoutVerification) {
  const TlsServer server;
  EXPECT_TRUE(get(server.url("localhost"), {.verification = Verification::none}));
}

// A Client does not look at the text of the URL, so these take the path of a name that resolves to them.
TEST(Addresses, ThatAreLinkLocalAreRefusedByDefault) {
  for (const char* url : {"http://169.254.0.1:9", "http://[::ffff:a9fe:1]:9", "http://[fe80::1]:9"})
    EXPECT_EQ(failure_kind(get(url)), FailureKind::forbidden_address) << url;
}

TEST(Addresses, OnlyAnAdministratorsUrlGoesThroughTheProxy) {
  RecordingServer server(reply_ok), proxy(reply_ok);
  const ScopedProxy variables(proxy);

  EXPECT_TRUE(get(url_by_name(server)));
  EXPECT_EQ(proxy.seen().size(), 0U);

  EXPECT_TRUE(get(url_by_name(server), {.chosen_by = Chooser::administrator}));
  EXPECT_EQ(proxy.seen().size(), 1U);
}

TEST(LinkLocal, RecognisesEverySpelling) {
  for (const char* host :
       {"169.254.169.254", "169.254.0.0", "2852039166", "0xA9FEA9FE", "0251.0376.0251.0376", "169.16689662",
        "100.100.100.200", "168.63.129.16", "192.0.0.192", "fe80::1", "febf::1", "fd00:ec2::254",
        "fd20:ce::254", "::ffff:169.254.169.254", "::ffff:a9fe:a9fe", "::169.254.169.254",
        "64:ff9b::a9fe:a9fe", "64:ff9b:1::a9fe:a9fe", "2002:a9fe:a9fe::1"})
    EXPECT_TRUE(is_link_local_or_metadata(host)) << host;
  for (const char* host :
       {"169.253.255.255", "169.255.0.0", "127.0.0.1", "10.0.0.1", "100.100.100.201", "::1", "fec0::1",
        "fd00::254", "::ffff:10.0.0.1", "2001:db8::a9fe:a9fe", "s3.example"})
    EXPECT_FALSE(is_link_local_or_metadata(host)) << host;
}

TEST(Addresses, OnlyGloballyReachableOnesArePublic) {
  for (const char* host : {"0.0.0.0",
                           "10.1.2.3",
                           "100.127.0.1",
                           "127.1",
                           "0x7f000001",
                           "169.254.1.1",
                           "172.31.255.255",
                           "192.168.0.1",
                           "198.19.0.1",
                           "224.0.0.1",
                           "255.255.255.255",
                           "168.63.129.16",
                           "::",
                           "::1",
                           "::ffff:10.0.0.1",
                           "64:ff9b::7f00:1",
                           "64:ff9b:1::808:808",
                           "2002:c0a8:1::1",
                           "2001::1",
                           "fc00::1",
                           "fe80::1",
                           "ff02::1"})
    EXPECT_FALSE(may_be_public(host)) << host;
  for (const char* host :
       {"1.1.1.1", "100.128.0.1", "172.32.0.1", "::ffff:8.8.8.8", "2001:4860::1", "2a00::1", "example.com"})
    EXPECT_TRUE(may_be_public(host)) << host;
}

}  // namespace
}  // namespace queen::http_client::policy_test
