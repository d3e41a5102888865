// Tests the limits on threads, and the order in which clients get them.
#include "s3/request_limiter.h"

#include <gmock/gmock.h>
#include <pthread.h>
#include <sched.h>

#include <filesystem>
#include <latch>

#include "s3/tests/client_test_support.h"

namespace queen::s3::request_limiter_test {
namespace {

std::size_t count_threads() {
  const std::filesystem::directory_iterator tasks("/proc/self/task");
  return static_cast<std::size_t>(std::distance(begin(tasks), end(tasks)));
}

TEST(RequestLimiter, ClientsTakeTurnsAtTheThreadLimit) {
  RequestLimiter limiter(8, 1);
  std::latch all_posted(1), all_done(5);
  std::string order;  // written by the only thread
  const auto named = [&](char name) {
    return [&, name] {
      all_posted.wait();
      order += name;
      all_done.count_down();
    };
  };
  RequestLimiter::Queue busy(limiter, 8, named('b')), other(limiter, 8, named('o'));
  for (int i = 0; i < 4; ++i) busy.post();
  other.post();
  all_posted.count_down();
  all_done.wait();
  EXPECT_EQ(order, "bbobb");
}

TEST(RequestLimiter, ThreadsAreNamedAndRunAtReducedPriority) {
  RequestLimiter limiter(1);
  std::promise<std::pair<std::string, int>> seen;
  RequestLimiter::Queue queue(limiter, 1, [&] {
    char name[16] = {};
    pthread_getname_np(pthread_self(), name, sizeof name);
    seen.set_value({name, sched_getscheduler(0)});
  });
  queue.post();
  EXPECT_THAT(seen.get_future().get(), testing::Pair("queen-s3-http", SCHED_BATCH));
}

TEST(RequestLimiter, IdleClientsHaveNoThreads) {
  RecordingServer server(etag_reply);
  ClientSettings settings = test_settings(server);
  settings.node_limiter = std::make_shared<RequestLimiter>(kNodeRequestsMax);
  const std::size_t before = count_threads();
  std::list<TestClient> clients;
  for (int i = 0; i < 100; ++i) ASSERT_TRUE(clients.emplace_back(settings).put("k", "x").ok());
  while (count_threads() > before) std::this_thread::yield();
}

TEST(RequestLimiter, StalledClientsDoNotStopAnother) {
  RecordingServer stalled(
      [](const RecordedRequest&) { return ServerReply{200, {}, "", ServerReply::Then::hang}; });
  RecordingServer healthy(etag_reply);
  ClientSettings settings = test_settings(stalled);
  settings.node_limiter = std::make_shared<RequestLimiter>(2);
  std::list<TestClient> clients;
  for (int i = 0; i < 3; ++i) {
    TestClient& client = clients.emplace_back(settings);
    for (int call = 0; call < 5; ++call) client.store->head("k", [](const auto&) {});
  }
  while (stalled.hanging() < 3 + 2) std::this_thread::yield();
  settings.endpoint = healthy.endpoint();
  EXPECT_TRUE(TestClient(settings).put("k", "x").ok());
  EXPECT_EQ(stalled.seen().size(), 3U + 2U);
}

}  // namespace
}  // namespace queen::s3::request_limiter_test
