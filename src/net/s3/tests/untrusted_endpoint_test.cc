// Tests what the client does differently for an endpoint that a tenant chose.
#include <gmock/gmock.h>

#include "s3/tests/client_test_support.h"

namespace queen::s3::untrusted_endpoint_test {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;

ClientSettings untrusted(const RecordingServer& server) {
  ClientSettings settings = test_settings(server);
  settings.untrusted_endpoint = true;
  return settings;
}

// The client does not look at the endpoint's text, so these take the path of a name that resolves to them.
TEST(UntrustedEndpoint, IsNotConnectedToAtALinkLocalAddress) {
  RecordingServer server(etag_reply);
  for (const char* endpoint : {"http://169.254.0.1:9", "http://[::ffff:a9fe:1]:9", "http://[fe80::1]:9"}) {
    ClientSettings settings = untrusted(server);
    settings.endpoint = endpoint;
    EXPECT_THAT(TestClient(settings).head("k").error->message, HasSubstr("link-local")) << endpoint;
  }
  EXPECT_TRUE(TestClient(untrusted(server)).put("k", "v").ok());
}

TEST(UntrustedEndpoint, ErrorsQuoteOnlyAnErrorCode) {
  RecordingServer server([](const RecordedRequest& seen) {
    const std::string code = seen.target.ends_with("s3") ? "AccessDenied" : "internal text";
    return ServerReply{403, {}, error_xml(code)};
  });
  TestClient client(untrusted(server));
  EXPECT_THAT(client.get("s3").error->message,
              AllOf(HasSubstr("403 AccessDenied"), Not(HasSubstr("it said")), Not(HasSubstr("REQ7"))));
  EXPECT_THAT(client.get("other").error->message, Not(HasSubstr("internal")));
}

TEST(UntrustedEndpoint, DownloadsAreLimitedWhileInFlight) {
  RecordingServer server([](const RecordedRequest& seen) {
    return ServerReply{200, {}, std::string(seen.target.ends_with("large") ? 1001 : 1000, 'x')};
  });
  ClientSettings settings = untrusted(server);
  settings.download_bytes_max = 1000;
  TestClient client(settings);
  EXPECT_TRUE(client.get("fits").ok());
  EXPECT_EQ(client.get("large").error->failure, Failure::body);
  EXPECT_TRUE(client.get("fits").ok());
}

TEST(UntrustedEndpoint, NeverUsesTheCredentialChain) {
  RecordingServer server(etag_reply);
  ClientSettings settings = untrusted(server);
  settings.credentials = CredentialSource::chain;
  ASSERT_TRUE(TestClient(settings).put("k", "v").ok());
  EXPECT_THAT(server.seen().at(0).header("authorization"), HasSubstr("Credential=AK/"));
}

TEST(UntrustedEndpoint, AnOversizedErrorKeepsOnlyItsStatus) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{403, {}, error_xml("AccessDenied", std::string(1 << 20, 'x'))};
  });
  const S3Error error = TestClient(untrusted(server)).get("k", 2 << 20).error.value();
  EXPECT_EQ(error.status, 403);
  EXPECT_EQ(error.s3_code, "");
}

TEST(UntrustedEndpoint, HostileXmlIsAnInvalidResponse) {
  std::string deep, closing, wide, attributes;
  for (int i = 0; i < 30'000; ++i) {
    deep += "<a>";
    closing += "</a>";
    wide += "<a/><a/><a/>";
    attributes += " a" + std::to_string(i) + " = ''";
  }
  for (const std::string& inner : {deep + closing, wide, "<a" + attributes + "/>"}) {
    RecordingServer server([&](const RecordedRequest&) {
      return ServerReply{200, {}, "<ListBucketResult>" + inner + "</ListBucketResult>"};
    });
    EXPECT_EQ(TestClient(untrusted(server)).list("").error.value().failure, Failure::body);
  }
}

}  // namespace
}  // namespace queen::s3::untrusted_endpoint_test
