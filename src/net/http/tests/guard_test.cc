// Guards, response filters and request headers.
#include <gmock/gmock.h>

#include <future>

#include "http/tests/test_client.h"

namespace queen::http::test::guard_test {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

ResponseFilter appending(std::string suffix) {
  return [tail = std::move(suffix)](Response& response) { response.body += tail; };
}

std::string chunked_post(std::string_view path, std::string_view chunks) {
  return fmt::format("POST {} HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{}0\r\n\r\n", path, chunks);
}

class HttpGuard : public ServerTest {
 protected:
  void start_guarded(Guard guard, ServerSettings settings = {}) {
    start(std::move(settings));
    const std::shared_ptr<Routes> table = routes();
    table->set_guard(std::move(guard));
    server_->set_routes(table);
  }
  static Verdict reject_posts(Request& head, bool) {
    if (head.method != Method::post) return {};
    return {.rejection = text(401, "no")};
  }
  // Waits, hands the callback to the test, and then admits the request.
  Guard waiting() {
    return [this](Request&, bool retried) -> Verdict {
      if (retried) return {.filter = appending("|retried")};
      return {.wait = [this](UniqueFunction<void()> retry) { retry_.set_value(std::move(retry)); }};
    };
  }
  void TearDown() override { server_.reset(); }

  std::promise<UniqueFunction<void()>> retry_;
};

TEST_F(HttpGuard, SeesTheHeadAndNoBody) {
  start_guarded([](Request& head, bool) {
    return Verdict{.filter = appending(fmt::format(
                       "|{}|{}|{}|{}|{}|{}", head.route, head.body, head.peer_address, head.over_tls,
                       head.headers.get("cookie"), head.headers.get("x-forwarded-for")))};
  });
  Client client = this->client();
  client.send(
      "POST /echo HTTP/1.1\r\nCOOKIE: a=1\r\nX-Forwarded-For: x\r\nCookie: b=2\r\nx-forwarded-for: y\r\n"
      "Content-Length: 2\r\n\r\nhi");
  EXPECT_EQ(client.receive().body, "hi|/echo||127.0.0.1|false|a=1; b=2|x, y");
  client.send(get("/unknown"));
  EXPECT_THAT(client.receive().body, HasSubstr("}|||127.0.0.1|false||"));
}

TEST_F(HttpGuard, SeesEveryRequestThatFollowsALongHead) {
  start_guarded([](Request& head, bool) {
    return Verdict{.filter = appending(std::string(head.headers.get("authorization")))};
  });
  Client client = this->client();
  char letter = 'a';
  // The larger sizes take several reads.
  for (const std::size_t token_bytes : {6000U, 20'000U, 3000U})
    for (const std::size_t body_bytes : {2U, 0U, 20'000U}) {
      const std::string token(token_bytes, letter++), body(body_bytes, '.');
      client.send(fmt::format("POST /echo HTTP/1.1\r\nAuthorization: {}\r\nContent-Length: {}\r\n\r\n{}",
                              token, body_bytes, body));
      EXPECT_EQ(client.receive().body, body + token);
    }
  client.send(get("/empty") + "not HTTP\r\n\r\n");
  for (const int status : {204, 400}) EXPECT_EQ(client.receive().status, status);
}

TEST_F(HttpGuard, RepeatedAuthorizationOrHostGets400) {
  start();
  for (const std::string name : {"Authorization", "Host"}) {
    Client client = this->client();
    client.send(fmt::format("GET /empty HTTP/1.1\r\n{0}: a\r\n{0}: b\r\n\r\n", name));
    const RequestResult response = client.receive();
    EXPECT_EQ(response.status, 400);
    EXPECT_THAT(response.body, HasSubstr(name));
  }
}

TEST_F(HttpGuard, RejectionSkipsABodyThatHasArrivedAndKeepsTheConnection) {
  start_guarded(reject_posts);
  Client client = this->client();
  client.send(post("/echo", "") + post("/echo", get("/big/1")) + chunked_post("/echo", "2\r\nhi\r\n") +
              get("/empty"));
  for (const int status : {401, 401, 401, 204}) EXPECT_EQ(client.receive().status, status);
}

TEST_F(HttpGuard, RejectionComesInsteadOf100ContinueAndBeforeTheSizeCheck) {
  start_guarded(reject_posts);
  Client client = this->client();
  client.send("POST /echo HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 99999999999\r\n\r\n");
  const RequestResult response = client.receive();
  EXPECT_EQ(response.status, 401);
  EXPECT_THAT(response.head, HasSubstr("Connection: close\r\n"));
  EXPECT_TRUE(client.closed_by_peer());
}

TEST_F(HttpGuard, RejectionReachesAClientThatReadsOnlyAfterALargeUpload) {
  start_guarded(reject_posts);
  Client client = this->client();
  EXPECT_TRUE(client.send(post("/echo", std::string(24 << 20, 'x'))));
  EXPECT_EQ(client.receive().status, 401);
}

TEST_F(HttpGuard, LowersTheBodyLimitOfOneRequest) {
  start_guarded([](Request& head, bool) -> Verdict {
    if (head.query.empty()) return {};
    return {.body_bytes_max = 4, .filter = appending("|filtered")};
  });
  for (const std::string& large :
       {post("/echo?low", "12345"), chunked_post("/echo?low", "3\r\n123\r\n2\r\n45\r\n")}) {
    Client client = this->client();
    client.send(post("/echo?low", "1234") + chunked_post("/echo?low", "4\r\n1234\r\n") +
                post("/echo", "12345") + large);
    for (int i = 0; i < 3; ++i) EXPECT_EQ(client.receive().status, 200);
    const RequestResult response = client.receive();
    EXPECT_EQ(response.status, 413);
    EXPECT_EQ(response.body, "request body larger than 4 bytes\n|filtered");
  }
}

TEST_F(HttpGuard, CannotRaiseTheBodyLimit) {
  ServerSettings settings;
  settings.body_bytes_max = 4;
  start_guarded([](Request&, bool) { return Verdict{.body_bytes_max = 100}; }, settings);
  Client client = this->client();
  client.send(post("/echo", "12345"));
  EXPECT_EQ(client.receive().status, 413);
}

TEST_F(HttpGuard, IsAskedAgainAfterWaiting) {
  start_guarded(waiting());
  Client client = this->client();
  client.send("POST /echo HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n");
  retry_.get_future().get()();
  EXPECT_EQ(client.receive().status, 100);
  client.send("hi");
  EXPECT_EQ(client.receive().body, "hi|retried");
}

TEST_F(HttpGuard, RetryMayOutliveTheServer) {
  start_guarded(waiting());
  Client client = this->client();
  client.send(get("/empty"));
  UniqueFunction<void()> retry = retry_.get_future().get();
  server_.reset();
  retry();
  EXPECT_TRUE(client.closed_by_peer());
}

TEST_F(HttpGuard, WaitingTwiceGets500) {
  start_guarded(
      [](Request&, bool) { return Verdict{.wait = [](UniqueFunction<void()> retry) { retry(); }}; });
  Client client = this->client();
  client.send(get("/empty"));
  EXPECT_EQ(client.receive().status, 500);
}

TEST_F(HttpGuard, ARequestThatBeganUnderAnotherTableCannotReachGuardedRoutes) {
  start();
  server_->set_routes(std::make_shared<Routes>());
  Client client = this->client();
  client.send("POST /echo HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n");
  ASSERT_EQ(client.receive().status, 100);
  const std::shared_ptr<Routes> guarded = routes();
  guarded->set_guard(reject_posts);
  server_->set_routes(guarded);
  client.send("hi" + post("/echo", "hi"));
  EXPECT_EQ(client.receive().status, 404);
  EXPECT_EQ(client.receive().status, 401);
}

TEST_F(HttpGuard, FiltersRunInReverseOrderAndTheGuardsRunsLast) {
  start_guarded([](Request&, bool) { return Verdict{.filter = appending("|guard")}; });
  Client client = this->client();
  client.send(get("/park"));
  Responder responder = parked_.take();
  responder.add_filter(appending("|first"));
  responder.add_filter(appending("|second"));
  responder.send(text(200, "body"));
  EXPECT_EQ(client.receive().body, "body|second|first|guard");
}

TEST_F(HttpGuard, FiltersRunForAResponseThatIsSentAfterShutdown) {
  start();
  Client client = this->client();
  client.send(get("/park"));
  Responder responder = parked_.take();
  int filtered_status = 0;
  responder.add_filter([&](Response& response) { filtered_status = response.status; });
  server_.reset();
  responder.send(text(201, "body"));
  EXPECT_EQ(filtered_status, 201);
}

TEST_F(HttpGuard, ResponsesForbidCachingUnlessTheySayOtherwise) {
  start();
  Client client = this->client();
  client.send(get("/empty") + get("/park"));
  EXPECT_THAT(client.receive().head,
              HasSubstr("Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n"));
  Response cached;
  cached.headers.emplace_back("cache-control", "max-age=60");
  parked_.take().send(cached);
  EXPECT_THAT(client.receive().head, Not(HasSubstr("no-store")));
}

TEST(CallbackResponder, RunsFiltersAndReportsADroppedRequest) {
  Response received;
  {
    Responder responder = Responder::to_callback([&](Response response) { received = std::move(response); });
    responder.add_filter(appending("|filtered"));
    EXPECT_TRUE(responder.reserve({}, 1ULL << 40, 0));
    responder.on_disconnect([] { FAIL(); });
  }
  EXPECT_EQ(received.status, 500);
  EXPECT_THAT(received.body, HasSubstr("|filtered"));
}

}  // namespace
}  // namespace queen::http::test::guard_test
