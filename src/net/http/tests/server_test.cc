// Requests and responses over real sockets.
#include <gmock/gmock.h>

#include <thread>

#include "http/tests/test_client.h"

namespace queen::http::test::server_test {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

using HttpServer = ServerTest;

TEST_F(HttpServer, ServesSeveralRequestsOnOneConnection) {
  start();
  Client client = this->client();
  for (int i = 0; i < 3; ++i) {
    ASSERT_TRUE(client.send(post("/echo", "n" + std::to_string(i))));
    const RequestResult response = client.receive();
    EXPECT_EQ(response.status, 200);
    EXPECT_EQ(response.body, "n" + std::to_string(i));
    EXPECT_THAT(response.head, HasSubstr("Content-Type: text/plain\r\n"));
    EXPECT_THAT(response.head, Not(HasSubstr("Connection:")));
  }
}

TEST_F(HttpServer, PipelinedResponsesKeepOrder) {
  start();
  Client client = this->client();
  std::string bytes;
  for (int i = 0; i < 500; ++i) bytes += post("/echo", "n" + std::to_string(i));
  ASSERT_TRUE(client.send(bytes));
  for (int i = 0; i < 500; ++i) ASSERT_EQ(client.receive().body, "n" + std::to_string(i));
}

TEST_F(HttpServer, RequestsSentWhileOneIsParkedAreKept) {
  start();
  Client client = this->client();
  const std::string large(40'000, 'z');
  ASSERT_TRUE(client.send(get("/park")));
  Responder parked = parked_.take();
  // Send in two parts, so that a read is pending while part of the next request is buffered.
  ASSERT_TRUE(client.send("POST /echo HTTP/1.1\r\nContent-"));
  std::this_thread::yield();
  ASSERT_TRUE(client.send("Length: 40000\r\n\r\n" + large + post("/echo", "last")));
  parked.send(text(200, "first"));
  EXPECT_EQ(client.receive().body, "first");
  EXPECT_TRUE(client.receive().body == large);
  EXPECT_EQ(client.receive().body, "last");
}

TEST_F(HttpServer, PendingReadSurvivesTakingEarlierBytes) {
  start();
  Client client = this->client();
  Client other = this->client();
  ASSERT_TRUE(client.send(get("/park")));
  Responder parked = parked_.take();
  ASSERT_TRUE(client.send("POST /echo HTTP/1.1\r\n"));
  // Round trips on another connection give the first worker time to read.
  for (int i = 0; i < 20; ++i) {
    ASSERT_TRUE(other.send(post("/echo", "x")));
    other.receive();
  }
  parked.send(text(200, "first"));
  EXPECT_EQ(client.receive().body, "first");
  ASSERT_TRUE(client.send("Content-Length: 3\r\n\r\nabc"));
  EXPECT_EQ(client.receive().body, "abc");
}

TEST_F(HttpServer, EchoesLargeBody) {
  start();
  Client client = this->client();
  std::string body(6'000'000, ' ');
  for (std::size_t i = 0; i < body.size(); ++i) body[i] = static_cast<char>('a' + i % 23);
  std::jthread sender([&] { client.send(post("/echo", body)); });
  const RequestResult response = client.receive();
  EXPECT_EQ(response.status, 200);
  EXPECT_TRUE(response.body == body);
}

TEST_F(HttpServer, ChunkedBodyIsJoined) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send("POST /echo HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n"));
  ASSERT_TRUE(client.send("4\r\ndefg\r\n0\r\n\r\n" + post("/echo", "next")));
  EXPECT_EQ(client.receive().body, "abcdefg");
  EXPECT_EQ(client.receive().body, "next");
}

TEST_F(HttpServer, NoContentOmitsBodyAndContentHeaders) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send(get("/empty") + post("/echo", "next")));
  const RequestResult response = client.receive();
  EXPECT_EQ(response.status, 204);
  EXPECT_THAT(response.head, Not(HasSubstr("\r\nContent-")));
  EXPECT_THAT(response.head, Not(HasSubstr("Transfer-")));
  EXPECT_EQ(client.receive().body, "next");
}

TEST_F(HttpServer, RoutesDecodeSegmentsAndQuery) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send("GET /show/a%2Fb/c+d%?q=x+y HTTP/1.1\r\nHost: q\r\nX-Queen-Tenant: acme\r\n\r\n"));
  EXPECT_EQ(client.receive().body, "a/b|c+d%|x y|acme");
}

TEST_F(HttpServer, HeadHasTheLengthButNoBody) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send("HEAD /big/17 HTTP/1.1\r\n\r\n" + post("/echo", "next")));
  const RequestResult response = client.receive(false);
  EXPECT_EQ(response.status, 200);
  EXPECT_THAT(response.head, HasSubstr("Content-Length: 17\r\n"));
  EXPECT_EQ(client.receive().body, "next");
}

TEST_F(HttpServer, SendsContinueBeforeReadingBody) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send("POST /echo HTTP/1.1\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n"));
  EXPECT_EQ(client.receive().status, 100);
  ASSERT_TRUE(client.send("ok"));
  EXPECT_EQ(client.receive().body, "ok");
}

TEST_F(HttpServer, Http10ClosesWithoutKeepAlive) {
  start();
  Client stays = client();
  ASSERT_TRUE(stays.send("GET /show/1/2 HTTP/1.0\r\nConnection: keep-alive\r\n\r\n"));
  EXPECT_THAT(stays.receive().head, HasSubstr("Connection: keep-alive\r\n"));
  ASSERT_TRUE(stays.send("GET /show/1/2 HTTP/1.0\r\n\r\n"));
  EXPECT_THAT(stays.receive().head, HasSubstr("Connection: close\r\n"));
  EXPECT_TRUE(stays.closed_by_peer());
}

TEST_F(HttpServer, UnknownPathIsNoSuchRoute) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send(get("/api/\"x?y=1")));
  const RequestResult response = client.receive();
  EXPECT_EQ(response.status, 404);
  EXPECT_EQ(response.body, R"({"code":"no_such_route","error":"not found","path":"/api/\"x"})");
}

TEST_F(HttpServer, PreventsHeaderInjection) {
  start();
  auto table = std::make_shared<Routes>();
  table->add(Method::get, "/h", [](Request, Responder responder) {
    Response response = text(200, "");
    response.headers.emplace_back("Retry-After", "1\r\nEvil: 2");
    responder.send(std::move(response));
  });
  server_->set_routes(table);
  Client client = this->client();
  ASSERT_TRUE(client.send(get("/h")));
  EXPECT_THAT(client.receive().head, HasSubstr("Retry-After: 1  Evil: 2\r\n"));
}

TEST_F(HttpServer, DeliversResponsesFromAnotherThread) {
  start();
  std::vector<Client> clients;
  for (int i = 0; i < 20; ++i) clients.push_back(client());
  for (int round = 0; round < 5; ++round) {
    for (Client& each : clients) ASSERT_TRUE(each.send(get("/park")));
    std::jthread responding([this] {
      for (int i = 0; i < 20; ++i) parked_.take().send(text(200, "late"));
    });
    for (Client& each : clients) ASSERT_EQ(each.receive().body, "late");
  }
}

TEST_F(HttpServer, DroppedResponderSends500) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send(get("/drop")));
  const RequestResult response = client.receive();
  EXPECT_EQ(response.status, 500);
  EXPECT_THAT(response.body, HasSubstr(R"("code":"internal"})"));
  ASSERT_TRUE(client.send(get("/park")));
  {
    const Responder dropped = parked_.take();
  }
  EXPECT_EQ(client.receive().status, 500);
}

TEST_F(HttpServer, NewRoutesReachOpenConnections) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send(post("/echo", "x")));
  EXPECT_EQ(client.receive().status, 200);
  ASSERT_TRUE(client.send(get("/park")));
  Responder parked = parked_.take();
  server_->set_routes(std::make_shared<Routes>());
  parked.send(text(200, "of the old table"));
  EXPECT_EQ(client.receive().body, "of the old table");
  ASSERT_TRUE(client.send(post("/echo", "x")));
  EXPECT_EQ(client.receive().status, 404);
}

TEST_F(HttpServer, DisconnectRunsCallback) {
  start();
  Latch notified;
  Client client = this->client();
  ASSERT_TRUE(client.send(get("/park")));
  Responder parked = parked_.take();
  parked.on_disconnect([&] { notified.set(); });
  EXPECT_FALSE(parked.client_gone());
  client.close();
  EXPECT_TRUE(notified.wait());
  EXPECT_TRUE(parked.client_gone());
  parked.send(text(200, "nobody hears"));
}

TEST_F(HttpServer, CallbackRegisteredAfterDisconnectRuns) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send(get("/park")));
  Responder parked = parked_.take();
  client.close();
  while (!parked.client_gone()) std::this_thread::yield();
  Latch notified;
  parked.on_disconnect([&] { notified.set(); });
  EXPECT_TRUE(notified.wait());
}

// The requests and the end of the input often arrive with a single event.
TEST_F(HttpServer, AnswersAllRequestsBeforeTheEndOfInputAndCloses) {
  start();
  for (int round = 0; round < 50; ++round) {
    Client client = this->client();
    ASSERT_TRUE(client.send(post("/echo", "a") + post("/echo", "b")));
    client.finish_sending();
    ASSERT_EQ(client.receive().body, "a");
    ASSERT_EQ(client.receive().body, "b");
    ASSERT_TRUE(client.closed_by_peer());
  }
}

TEST_F(HttpServer, HalfClosedClientGetsResponse) {
  start();
  Client client = this->client();
  ASSERT_TRUE(client.send(get("/park")));
  client.finish_sending();
  Responder parked = parked_.take();
  while (!parked.client_gone()) std::this_thread::yield();
  parked.send(text(200, "still here"));
  EXPECT_EQ(client.receive().body, "still here");
  EXPECT_TRUE(client.closed_by_peer());
}

}  // namespace
}  // namespace queen::http::test::server_test
