#include "http_client/client.h"

#include <gmock/gmock.h>

#include "http_client/tests/helpers.h"

namespace queen::http_client::client_test {
namespace {

using ::testing::ContainsRegex;

TEST(Client, SendsTheMethodThePathTheHeadersAndTheBodyVerbatim) {
  RecordingServer server(reply_ok);
  Client client({.user_agent = "agent"});
  ASSERT_TRUE(client.send(
      {.method = "PUT", .url = server.endpoint() + "/a/../b", .headers = {"X-A: b"}, .body = "{}"}));

  const RecordedRequest seen = server.seen().at(0);
  EXPECT_EQ(seen.method, "PUT");
  EXPECT_EQ(seen.target, "/a/../b");
  EXPECT_EQ(seen.header("user-agent"), "agent");
  EXPECT_EQ(seen.header("x-a"), "b");
  EXPECT_EQ(seen.body, "{}");
}

TEST(Client, SendsAnEmptyBodyWithItsLength) {
  RecordingServer server(reply_ok);
  ASSERT_TRUE(Client({}).send({.method = "DELETE", .url = server.endpoint()}));
  EXPECT_EQ(server.seen().at(0).header("content-length"), "0");
}

TEST(Client, ReturnsAnErrorStatusWithItsHeaders) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{.status = 429,
                       .headers = {{"Retry-After", "7"}, {"Date", "Thu, 01 Jan 1970 00:00:02 GMT"}},
                       .body = "later"};
  });
  const Response response = Client({}).send({.url = server.endpoint()}).value();
  EXPECT_EQ(response.status, 429);
  EXPECT_EQ(response.body, "later");
  EXPECT_EQ(response.retry_after_s, 7);
  EXPECT_EQ(response.date_us, 2'000'000);
}

TEST(Client, CutsABodyAboveTheLimit) {
  RecordingServer server(reply_ok);
  Client client({});
  const Response cut = client.send({.url = server.endpoint(), .response_bytes_max = 1}).value();
  EXPECT_TRUE(cut.too_large);
  EXPECT_EQ(cut.status, 200);
  EXPECT_EQ(cut.body, "o");
  EXPECT_FALSE(client.send({.url = server.endpoint(), .response_bytes_max = 2}).value().too_large);
}

TEST(Client, CarriesNothingOverToTheNextRequest) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{.status = 200, .headers = {{"Set-Cookie", "a=b"}}, .body = ""};
  });
  Client client({});
  ASSERT_TRUE(client.send({.method = "POST",
                           .url = server.endpoint(),
                           .headers = {"X-A: b"},
                           .body = "{}",
                           .login = BasicLogin{.user = "u", .password = "p"}}));
  ASSERT_TRUE(client.send({.url = server.endpoint()}));

  EXPECT_EQ(server.seen().at(0).header("authorization"), "Basic dTpw");
  EXPECT_EQ(server.seen().at(1).method, "GET");
  EXPECT_THAT(server.seen().at(1).header_names(), testing::ElementsAre("accept", "host", "user-agent"));
}

// The server closes the connection instead of answering /drop. libcurl repeats only a request that it sent on
// a reused connection, so the number of requests shows whether the connection was new.
TEST(Client, ReusesItsConnectionUnlessTheRequestNeedsANewOne) {
  for (const bool new_connection : {false, true}) {
    RecordingServer server([](const RecordedRequest& request) {
      ServerReply reply = reply_ok(request);
      if (request.target == "/drop") reply.then = ServerReply::Then::drop;
      return reply;
    });
    Client client({});
    ASSERT_TRUE(client.send({.url = server.endpoint()}));
    const auto dropped = client.send({.url = server.endpoint() + "/drop", .new_connection = new_connection});

    ASSERT_FALSE(dropped);
    EXPECT_TRUE(dropped.error().request_sent);
    EXPECT_EQ(server.seen().size(), new_connection ? 2U : 3U);
  }
}

TEST(Client, SignsTheSessionToken) {
  RecordingServer server(reply_ok);
  const AwsSigning signing{
      .region = "eu-west-1", .service = "glue", .access_key = "a", .secret_key = "s", .session_token = "t"};
  ASSERT_TRUE(
      Client({}).send({.method = "POST", .url = server.endpoint(), .body = "{}", .signing = signing}));
  EXPECT_THAT(server.seen().at(0).header("authorization"),
              ContainsRegex("=a/.*/eu-west-1/glue/.*x-amz-security-token"));
}

TEST(Client, RefusesALineBreakInAHeader) {
  RecordingServer server(reply_ok);
  const AwsSigning signing{
      .region = "r", .service = "glue", .access_key = "a", .secret_key = "s", .session_token = "t\nA: b"};
  Client client({});
  EXPECT_EQ(failure_kind(client.send({.url = server.endpoint(), .headers = {"X: a\r\nY: b"}})),
            FailureKind::invalid_request);
  EXPECT_EQ(failure_kind(client.send({.url = server.endpoint(), .signing = signing})),
            FailureKind::invalid_request);
  EXPECT_EQ(server.seen().size(), 0U);
}

TEST(Client, SaysThatNothingWasSentToAClosedPort) {
  const std::string url = RecordingServer(reply_ok).endpoint();
  const auto result = Client({}).send({.url = url});
  ASSERT_EQ(failure_kind(result), FailureKind::cannot_connect);
  EXPECT_FALSE(result.error().request_sent);
  EXPECT_THAT(result.error().detail, testing::HasSubstr("127.0.0.1"));
  EXPECT_THAT(result.error().summary, testing::Not(testing::HasSubstr("127.0.0.1")));
}

TEST(Client, TimesOut) {
  RecordingServer server(never_reply);
  EXPECT_EQ(failure_kind(Client({}).send({.url = server.endpoint(), .timeout_ms = 20})),
            FailureKind::timeout);
}

TEST(Client, IsCancelledByAnotherThreadAndStaysUsable) {
  RecordingServer silent(never_reply), answering(reply_ok);
  std::stop_source stop;
  const std::jthread canceller([&] {
    wait_until_hanging(silent);
    stop.request_stop();
  });

  Client client({});
  EXPECT_EQ(failure_kind(client.send({.url = silent.endpoint(), .stop = stop.get_token()})),
            FailureKind::cancelled);
  EXPECT_TRUE(client.send({.url = answering.endpoint()}));
}

TEST(Client, IsCancelledByAFlag) {
  RecordingServer server(never_reply);
  const auto result =
      Client({}).send({.url = server.endpoint(), .is_cancelled = [&server] { return server.hanging() > 0; }});
  EXPECT_EQ(failure_kind(result), FailureKind::cancelled);
}

}  // namespace
}  // namespace queen::http_client::client_test
