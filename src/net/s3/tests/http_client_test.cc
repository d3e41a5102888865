#include "s3/http_client.h"

#include <gmock/gmock.h>

#include <future>

#include "s3/request_limiter.h"
#include "support/recording_server.h"

namespace queen::s3 {
namespace {

std::future<Result<HttpReply>> send_http(HttpClient& client, HttpRequest request) {
  std::promise<Result<HttpReply>> promise;
  auto future = promise.get_future();
  client.send(std::move(request), [kept = std::move(promise)](Result<HttpReply> reply) mutable {
    kept.set_value(std::move(reply));
  });
  return future;
}

std::string http_failure(std::future<Result<HttpReply>> future) {
  const auto reply = future.get();
  return reply ? "" : reply.error().what;
}

struct HttpClientTest : testing::Test {
  RecordingServer server{[](const RecordedRequest& request) {
    return ServerReply{302,
                       {{"Location", "/next"}},
                       "0123456789",
                       request.target == "/hang" ? ServerReply::Then::hang : ServerReply::Then::keep};
  }};
  HttpSettings settings;
};

TEST_F(HttpClientTest, LogsInFollowsNoRedirectAndCutsTheBody) {
  settings.user = "u";
  settings.password = "p";
  const auto reply =
      send_http(*make_http_client(settings), {.url = server.endpoint(), .response_bytes_max = 4})
          .get()
          .value();
  EXPECT_EQ(std::tuple(reply.status, reply.body, reply.too_large), std::tuple(302, "0123", true));
  ASSERT_EQ(server.seen().size(), 1U);
  EXPECT_EQ(server.seen()[0].header("authorization"), "Basic dTpw");
}

TEST_F(HttpClientTest, SignsWithASessionTokenThatCannotAddHeaders) {
  settings.aws_service = "glue";
  settings.aws.region = "eu-west-1";
  settings.aws.access_key = settings.aws.secret_key = settings.aws.session_token = "k";
  ASSERT_TRUE(send_http(*make_http_client(settings), {.url = server.endpoint(), .body = "{}"}).get());
  EXPECT_EQ(server.seen()[0].body, "{}");
  EXPECT_THAT(server.seen()[0].header("authorization"),
              testing::ContainsRegex("/eu-west-1/glue/.*x-amz-security-token"));
  settings.aws.session_token = "k\r\nA: b";
  EXPECT_FALSE(send_http(*make_http_client(settings), {server.endpoint()}).get());
}

TEST_F(HttpClientTest, KeepsATenantFromLinkLocalAddresses) {
  settings.untrusted_endpoint = true;
  EXPECT_THAT(http_failure(send_http(*make_http_client(settings), {"http://169.254.0.1"})),
              testing::HasSubstr("link-local"));
}

TEST_F(HttpClientTest, TimesOut) {
  settings.timeout_us = 20'000;
  EXPECT_THAT(http_failure(send_http(*make_http_client(settings), {server.endpoint() + "/hang"})),
              testing::HasSubstr("Timeout"));
}

TEST_F(HttpClientTest, HangingRequestsBlockNoOtherClientAndCanBeCancelled) {
  settings.node_limiter = std::make_shared<RequestLimiter>(1);
  auto slow = make_http_client(settings);
  std::stop_source stop;
  auto first = send_http(*slow, {.url = server.endpoint() + "/hang", .stop = stop.get_token()});
  std::vector<std::future<Result<HttpReply>>> others(8);
  for (auto& other : others) other = send_http(*slow, {server.endpoint() + "/hang"});
  EXPECT_TRUE(send_http(*make_http_client(settings), {server.endpoint()}).get());
  stop.request_stop();
  EXPECT_EQ(http_failure(std::move(first)), "cancelled");
  slow.reset();
  for (auto& other : others) EXPECT_EQ(http_failure(std::move(other)), "cancelled");
}

}  // namespace
}  // namespace queen::s3
