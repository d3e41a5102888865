// Tests retries, timeouts, faulty servers and cancellation.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <thread>

#include "s3/tests/client_test_support.h"

namespace queen::s3::client_fault_test {
namespace {

using testing::HasSubstr;
using testing::Not;
using Then = ServerReply::Then;

// Responds with each listed status in order, then with success.
RecordingServer::Handler statuses(std::vector<int> list) {
  return [list = std::move(list), next = std::size_t{0}](const RecordedRequest& seen) mutable {
    return next < list.size() ? ServerReply{list[next++], {}, ""} : etag_reply(seen);
  };
}

std::int64_t elapsed_ms(std::chrono::steady_clock::time_point since) {
  return std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::steady_clock::now() - since)
      .count();
}

TEST(ClientFaults, RetriesServerErrors) {
  RecordingServer server(statuses({503, 500}));
  EXPECT_TRUE(TestClient(test_settings(server)).put("k", "x").ok());
  EXPECT_EQ(server.seen().size(), 3U);
}

TEST(ClientFaults, AcceptsOnlyTheRangeThatWasRequested) {
  const auto get = [](const ServerReply& reply) {
    RecordingServer server([&](const RecordedRequest&) { return reply; });
    TestClient client(test_settings(server));
    auto got = TestClient::future_of<std::optional<Bytes>>([&](auto done) {
                 client.store->get_range("k", {2, 3}, std::move(done));
               }).get();
    EXPECT_EQ(server.seen().size(), 1U);
    EXPECT_EQ(server.seen().at(0).header("range"), "bytes=2-4");
    return got.ok() ? got.value->value_or("absent") : "error";
  };
  EXPECT_EQ(get({206, {{"Content-Range", "bytes 2-4/9"}}, "cde"}), "cde");
  EXPECT_EQ(get({404, {}, error_xml("NoSuchKey")}), "absent");
  EXPECT_EQ(get({206, {{"Content-Range", "bytes 2-3/4"}}, "cd"}), "error");
  EXPECT_EQ(get({206, {{"Content-Range", "bytes 0-2/9"}}, "abc"}), "error");
  EXPECT_EQ(get({200, {}, "abc"}), "error");
  EXPECT_EQ(get({200, {}, "abcdefghi"}), "error");
  EXPECT_EQ(get({416, {}, error_xml("InvalidRange")}), "error");
}

TEST(ClientFaults, SignsEachAttempt) {
  RecordingServer server(statuses({503}));
  ClientSettings settings = test_settings(server);
  settings.retry_unit_us = 1'100'000;
  EXPECT_TRUE(TestClient(settings).put("k", "x").ok());
  EXPECT_NE(server.seen().at(0).header("x-amz-date"), server.seen().at(1).header("x-amz-date"));
  EXPECT_NE(server.seen().at(0).header("authorization"), server.seen().at(1).header("authorization"));
}

TEST(ClientFaults, DoesNotRetryForbidden) {
  RecordingServer server(
      [](const RecordedRequest&) { return ServerReply{403, {}, error_xml("AccessDenied")}; });
  const auto done = TestClient(test_settings(server)).put("k", "x");
  ASSERT_FALSE(done.ok());
  EXPECT_EQ(done.error->failure, Failure::status);
  EXPECT_FALSE(done.error->retriable);
  EXPECT_EQ(done.error->status, 403);
  EXPECT_EQ(done.error->s3_code, "AccessDenied");
  EXPECT_EQ(server.seen().size(), 1U);
}

TEST(ClientFaults, ErrorCodeOverridesStatus) {
  RecordingServer server([first = true](const RecordedRequest& seen) mutable {
    if (!std::exchange(first, false)) return etag_reply(seen);
    return ServerReply{400, {}, error_xml("RequestTimeout")};
  });
  EXPECT_TRUE(TestClient(test_settings(server)).put("k", "x").ok());
  EXPECT_EQ(server.seen().size(), 2U);
}

TEST(ClientFaults, AttemptsAreBounded) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{503, {{"Retry-After", "0"}}, ""}; });
  const auto done = TestClient(test_settings(server)).put("k", "x");
  ASSERT_FALSE(done.ok());
  EXPECT_TRUE(done.error->retriable);
  EXPECT_EQ(done.error->retry_after_us, 0);
  EXPECT_EQ(server.seen().size(), 6U);
}

TEST(ClientFaults, RetryAfterIsAFloor) {
  RecordingServer server([first = true](const RecordedRequest& seen) mutable {
    if (!std::exchange(first, false)) return etag_reply(seen);
    return ServerReply{503, {{"Retry-After", "1"}}, ""};
  });
  const auto start = std::chrono::steady_clock::now();
  EXPECT_TRUE(TestClient(test_settings(server)).put("k", "x").ok());
  EXPECT_GE(elapsed_ms(start), 1'000);
}

TEST(ClientFaults, RedirectsAreNotFollowed) {
  RecordingServer server([](const RecordedRequest& seen) {
    return ServerReply{
        307, {{"Location", "http://" + seen.header("host") + "/other"}, {"x-amz-bucket-region", "eu-9"}}, ""};
  });
  const auto done = TestClient(test_settings(server)).get("k");
  ASSERT_FALSE(done.ok());
  EXPECT_EQ(done.error->status, 307);
  EXPECT_THAT(done.error->message, HasSubstr("QUEEN_S3_REGION"));
  EXPECT_THAT(done.error->message, HasSubstr("eu-9"));
  EXPECT_EQ(server.seen().size(), 1U);
}

// In this region the SDK would repeat the request at the endpoint that an error names.
TEST(ClientFaults, TheGlobalRegionIsNotRedirected) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{301, {{"x-amz-bucket-region", "eu-9"}}, error_xml("PermanentRedirect")};
  });
  ClientSettings settings = test_settings(server);
  settings.region = "aws-global";
  EXPECT_EQ(TestClient(settings).get("k").error.value().status, 301);
  EXPECT_EQ(server.seen().size(), 1U);
}

TEST(ClientFaults, AWrongMd5EtagIsAnIntegrityFailureAfterAFewAttempts) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{200, {{"ETag", "\"0123456789ABCDEF0123456789abcdef\""}}, ""};
  });
  const auto done = TestClient(test_settings(server)).put("k", "x");
  ASSERT_FALSE(done.ok());
  EXPECT_EQ(done.error->failure, Failure::integrity);
  EXPECT_FALSE(done.error->retriable);
  EXPECT_EQ(server.seen().size(), 3U);
}

TEST(ClientFaults, AnUpperCaseMd5EtagMatches) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{200, {{"ETag", "\"9DD4E461268C8034F5C8564E155C67A6\""}}, ""};
  });
  EXPECT_TRUE(TestClient(test_settings(server)).put("k", "x").ok());
}

TEST(ClientFaults, IgnoresNonMd5Etags) {
  const std::vector<std::vector<NamedValue>> responses = {
      {{"ETag", "\"opaque\""}},
      {},
      {{"ETag", "\"0123456789abcdef0123456789abcdef\""}, {"x-amz-server-side-encryption", "aws:kms"}},
      {{"ETag", "\"0123456789abcdef0123456789abcdef\""},
       {"x-amz-server-side-encryption-customer-algorithm", "AES256"}}};
  for (const auto& headers : responses) {
    RecordingServer server([&](const RecordedRequest&) { return ServerReply{200, headers, ""}; });
    EXPECT_TRUE(TestClient(test_settings(server)).put("k", "x").ok());
  }
}

TEST(ClientFaults, RetriesDroppedConnections) {
  RecordingServer server([count = 0](const RecordedRequest& seen) mutable {
    if (++count <= 2) return ServerReply{0, {}, "", Then::drop};
    return etag_reply(seen);
  });
  EXPECT_TRUE(TestClient(test_settings(server)).put("k", "x").ok());
}

TEST(ClientFaults, ConnectFailureIsATransportError) {
  RecordingServer server(etag_reply);
  ClientSettings settings = test_settings(server);
  settings.endpoint = "http://127.0.0.1:1";
  const auto done = TestClient(settings).put("k", "x");
  ASSERT_FALSE(done.ok());
  EXPECT_EQ(done.error->failure, Failure::transport);
  EXPECT_TRUE(done.error->retriable);
  EXPECT_EQ(done.error->status, 0);
  EXPECT_THAT(done.error->message, HasSubstr("QUEEN_S3_ENDPOINT"));
}

TEST(ClientFaults, AHostThatTheSdkRejectsIsNamed) {
  RecordingServer server(etag_reply);
  ClientSettings settings = test_settings(server);
  settings.endpoint = "http://under_score.localhost:1";
  EXPECT_THAT(TestClient(settings).head("k").error.value().message, HasSubstr("invalid host; the host of"));
}

TEST(ClientFaults, TruncatedResponseIsATransportError) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{200, {{"Content-Length", "10"}}, "12345", Then::close};
  });
  const auto done = TestClient(test_settings(server)).get("k");
  ASSERT_FALSE(done.ok());
  EXPECT_EQ(done.error->failure, Failure::transport);
}

TEST(ClientFaults, AnObjectAboveItsLimitIsABodyFailure) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{200, {}, std::string(101, 'x')}; });
  TestClient client(test_settings(server));
  const auto done = client.get("k", 100);
  ASSERT_FALSE(done.ok());
  EXPECT_EQ(done.error->failure, Failure::body);
  EXPECT_EQ(server.seen().size(), 1U);
  EXPECT_EQ(client.get("k", 101).value.value()->size(), 101U);
}

TEST(ClientFaults, MalformedListingIsABodyFailure) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{200, {}, "<html>hello"}; });
  const auto done = TestClient(test_settings(server)).list("");
  ASSERT_FALSE(done.ok());
  EXPECT_EQ(done.error->failure, Failure::body);
  EXPECT_TRUE(done.error->retriable);
}

TEST(ClientFaults, MissingBucketIsAnError) {
  RecordingServer server(
      [](const RecordedRequest&) { return ServerReply{404, {}, error_xml("NoSuchBucket")}; });
  const auto done = TestClient(test_settings(server)).get("k");
  ASSERT_FALSE(done.ok());
  EXPECT_THAT(done.error->message, HasSubstr("QUEEN_S3_BUCKET=bkt"));
}

// The server responds after the headers and closes without reading the body, which resets the connection.
TEST(ClientFaults, SerialEarlyErrorResponseOverridesBrokenPipe) {
  for (const Then then : {Then::keep, Then::close}) {
    RecordingServer server(etag_reply, [then](const RecordedRequest&) {
      // Lets the client fill the socket buffers and wait. If a write fails before libcurl has looked for a
      // response, it reads none, and the error is a retriable transport failure.
      std::this_thread::sleep_for(std::chrono::milliseconds(100));
      // One byte is missing, so libcurl always sees the connection fail after it has read the response.
      const std::string body = error_xml("AccessDenied");
      return std::optional(
          ServerReply{403, {{"Content-Length", std::to_string(body.size() + 1)}}, body, then});
    });
    for (int i = 0; i < 5; ++i) {
      const auto done = TestClient(test_settings(server)).put("k", Bytes(24 << 20, 'x'));
      ASSERT_FALSE(done.ok());
      EXPECT_EQ(done.error->status, 403) << done.error->message;
      EXPECT_EQ(done.error->s3_code, "AccessDenied");
    }
  }
}

TEST(ClientFaults, SerialAPeerThatNeverReadsIsDropped) {
  RecordingServer server(etag_reply);
  server.stop_reading();
  ClientSettings settings = test_settings(server);
  settings.progress_timeout_us = 50'000;
  std::promise<S3Error> first;
  settings.on_attempt = [&, seen = false](const Attempt& attempt) mutable {
    if (!std::exchange(seen, true)) first.set_value(*attempt.error);
  };
  TestClient client(settings);
  client.store->put("k", std::make_shared<const Bytes>(32 << 20, 'x'), {}, [](const auto&) {});
  const S3Error error = first.get_future().get();
  EXPECT_EQ(error.failure, Failure::transport);
  EXPECT_THAT(error.message, HasSubstr("no data transferred"));
}

TEST(ClientFaults, SerialStalledAttemptsTimeOut) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{200, {}, "x", Then::hang}; });
  ClientSettings settings = test_settings(server);
  settings.progress_timeout_us = 50'000;
  const auto done = TestClient(settings).get("k");
  ASSERT_FALSE(done.ok());
  EXPECT_EQ(server.seen().size(), 6U);
  EXPECT_EQ(done.error->failure, Failure::transport);
}

// Each byte arrives within the timeout, but the whole response takes longer.
TEST(ClientFaults, SerialSlowResponseDoesNotTimeOut) {
  RecordingServer server([](const RecordedRequest&) {
    ServerReply reply{200, {}, "0123456789"};
    reply.pause_ms = 60;
    return reply;
  });
  ClientSettings settings = test_settings(server);
  settings.progress_timeout_us = 400'000;
  EXPECT_EQ(TestClient(settings).get("k").value.value(), "0123456789");
  EXPECT_EQ(server.seen().size(), 1U);
}

TEST(ClientFaults, RequestsInFlightAreCapped) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{200, {}, "", Then::hang}; });
  ClientSettings settings = test_settings(server);
  settings.requests_in_flight_max = 3;
  TestClient client(settings);
  std::vector<std::future<Outcome<std::optional<std::uint64_t>>>> all;
  for (int i = 0; i < 8; ++i)
    all.push_back(TestClient::future_of<std::optional<std::uint64_t>>(
        [&](auto done) { client.store->head("k", std::move(done)); }));
  while (server.hanging() < 3) std::this_thread::yield();
  EXPECT_EQ(all.back().wait_for(std::chrono::milliseconds(100)), std::future_status::timeout);
  EXPECT_EQ(server.seen().size(), 3U);
  client.store->cancel();
  for (auto& one : all) EXPECT_EQ(one.get().error->failure, Failure::cancelled);
  EXPECT_EQ(server.seen().size(), 3U);
}

TEST(ClientFaults, CancelFailsCurrentAndNewRequests) {
  RecordingServer server([first = true](const RecordedRequest& seen) mutable {
    return std::exchange(first, false) ? ServerReply{200, {}, "", Then::hang} : etag_reply(seen);
  });
  TestClient client(test_settings(server));
  auto running = TestClient::future_of<std::optional<std::uint64_t>>(
      [&](auto done) { client.store->head("k", std::move(done)); });
  while (server.hanging() < 1) std::this_thread::yield();
  client.store->cancel();
  client.store->cancel();
  const auto ended = running.get();
  EXPECT_EQ(ended.error->failure, Failure::cancelled);
  EXPECT_EQ(client.put("k", "x").error->failure, Failure::cancelled);
  EXPECT_EQ(server.seen().size(), 1U);
}

// Models one of several queues that share a store losing its lease.
TEST(ClientFaults, CancelKeysAffectsOnlyMatchingRequests) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{200, {}, "", Then::hang}; });
  TestClient client(test_settings(server));
  const auto head = [&](const char* key) {
    return TestClient::future_of<std::optional<std::uint64_t>>(
        [&](auto done) { client.store->head(key, std::move(done)); });
  };
  auto mine = head("q=a/1");
  auto mine_too = head("side/q=a/2");
  auto other = head("q=ab/1");
  while (server.hanging() < 3) std::this_thread::yield();
  client.store->cancel_keys({"q=a/", "side/q=a/"});
  EXPECT_EQ(mine.get().error->failure, Failure::cancelled);
  EXPECT_EQ(mine_too.get().error->failure, Failure::cancelled);
  EXPECT_EQ(other.wait_for(std::chrono::milliseconds(50)), std::future_status::timeout);
  server.release_hanging();
  EXPECT_TRUE(other.get().ok());
  EXPECT_EQ(server.seen().size(), 3U) << "nothing was sent for a cancelled one";
}

// Each client has one request without a slot. A slot released by one client wakes another that is waiting.
TEST(ClientFaults, ClientsShareTheNodeLimit) {
  RecordingServer server([](const RecordedRequest& seen) {
    return ServerReply{200, {}, "", seen.target.ends_with("hang") ? Then::hang : Then::keep};
  });
  ClientSettings settings = test_settings(server);
  settings.node_limiter = std::make_shared<RequestLimiter>(1);
  TestClient first(settings), second(settings);
  auto one = TestClient::future_of<std::optional<std::uint64_t>>(
      [&](auto done) { first.store->head("1-hang", std::move(done)); });
  auto two = TestClient::future_of<std::optional<std::uint64_t>>(
      [&](auto done) { first.store->head("2-hang", std::move(done)); });
  while (server.hanging() < 2) std::this_thread::yield();
  auto three = TestClient::future_of<std::optional<std::uint64_t>>(
      [&](auto done) { second.store->head("3-hang", std::move(done)); });
  while (server.hanging() < 3) std::this_thread::yield();
  auto waits = TestClient::future_of<std::optional<std::uint64_t>>(
      [&](auto done) { second.store->head("4", std::move(done)); });
  EXPECT_EQ(waits.wait_for(std::chrono::milliseconds(100)), std::future_status::timeout);
  EXPECT_EQ(server.seen().size(), 3U);
  first.store->cancel();
  EXPECT_TRUE(waits.get().ok());
  EXPECT_EQ(one.get().error->failure, Failure::cancelled);
  EXPECT_EQ(two.get().error->failure, Failure::cancelled);
}

TEST(ClientFaults, DestroyedClientReleasesItsSlots) {
  RecordingServer server([](const RecordedRequest& seen) {
    return ServerReply{200, {}, "", seen.target.ends_with("hang") ? Then::hang : Then::keep};
  });
  ClientSettings settings = test_settings(server);
  settings.node_limiter = std::make_shared<RequestLimiter>(1);
  auto gone = std::make_unique<TestClient>(settings);
  for (int i = 0; i < 2; ++i) gone->store->head("hang", [](const auto&) {});
  while (server.hanging() < 2) std::this_thread::yield();
  gone.reset();
  TestClient next(settings);
  next.store->head("hang", [](const auto&) {});
  EXPECT_TRUE(next.head("needs the slot").ok());
}

TEST(ClientFaults, CancelEndsAWaitBetweenAttempts) {
  RecordingServer server(
      [](const RecordedRequest&) { return ServerReply{503, {{"Retry-After", "60"}}, ""}; });
  TestClient client(test_settings(server));
  auto waiting = TestClient::future_of<std::optional<std::uint64_t>>(
      [&](auto done) { client.store->head("k", std::move(done)); });
  while (server.seen().empty()) std::this_thread::yield();
  client.store->cancel();
  EXPECT_EQ(waiting.get().error->failure, Failure::cancelled);
}

TEST(ClientFaults, DestroyingTheClientEndsItsRequestsAsCancelled) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{200, {}, "", Then::hang}; });
  auto client = std::make_unique<TestClient>(test_settings(server));
  auto running = TestClient::future_of<std::optional<std::uint64_t>>(
      [&](auto done) { client->store->head("k", std::move(done)); });
  while (server.hanging() < 1) std::this_thread::yield();
  client.reset();
  EXPECT_EQ(running.get().error->failure, Failure::cancelled);
}

TEST(ClientFaults, ErrorsOmitTheSecretKey) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{403, {}, error_xml("SignatureDoesNotMatch", "<StringToSign>hush-hush</StringToSign>")};
  });
  const auto done = TestClient(test_settings(server)).put("k", "x");
  EXPECT_THAT(done.error->message, Not(HasSubstr("hush-hush")));
  EXPECT_THAT(done.error->message, HasSubstr("QUEEN_S3_SECRET_KEY"));
}

}  // namespace
}  // namespace queen::s3::client_fault_test
