#include "http/detail/connection_limit.h"

#include <gmock/gmock.h>

#include "http/tests/test_client.h"
#include "support/manual_clock.h"

namespace queen::http::test::connection_limit_test {
namespace {

using detail::ConnectionLimit;
using Slot = ConnectionLimit::Slot;
using testing::ElementsAre;
using testing::IsEmpty;

// Tenants get 14 of the 16 connections.
class ConnectionLimitTest : public ::testing::Test {
 protected:
  Slot connect(std::int64_t waited_us = 0) {
    clock_.advance(1);
    return limit_.add(nullptr, "client", waited_us);
  }
  Slot speak() {
    Slot slot = connect();
    slot->note_input(clock_.mono_us());
    slot->note_idle(clock_.mono_us());
    return slot;
  }
  std::vector<Slot> log_in(std::string_view tenant, int count) {
    std::vector<Slot> slots;
    for (int i = 0; i < count; ++i) EXPECT_TRUE(limit_.log_in(*slots.emplace_back(speak()), tenant).admitted);
    return slots;
  }

  ManualClock clock_;
  ConnectionLimit limit_{16, clock_, Logger(null_log(), "http")};
};

TEST_F(ConnectionLimitTest, SilentConnectionsGoOldestFirstAndNeverDisplaceAHandshake) {
  log_in("a", 1);
  const Slot slow = speak(), first = connect(), second = connect(), third = connect();
  EXPECT_THAT(limit_.overdue(), IsEmpty());
  clock_.advance(10 * ConnectionLimit::kHandshakeUs);
  EXPECT_THAT(limit_.overdue(), ElementsAre(first, second));
  for (const Slot& slot : {first, second, third}) EXPECT_TRUE(limit_.drop(*slot));
  const Slot fresh = connect();
  EXPECT_THAT(limit_.overdue(), IsEmpty());
  limit_.remove(*fresh);
  EXPECT_THAT(limit_.overdue(), ElementsAre(slow));
}

TEST_F(ConnectionLimitTest, SilenceInTheBacklogCounts) {
  const Slot slot = connect(ConnectionLimit::kSilenceUs);
  EXPECT_THAT(limit_.overdue(), ElementsAre(slot));
}

TEST_F(ConnectionLimitTest, ProgressAfterTheChoiceSparesAConnection) {
  const Slot speaks = connect(), logs_in = connect(), exempt = connect();
  clock_.advance(ConnectionLimit::kSilenceUs);
  speaks->note_input(clock_.mono_us());
  limit_.log_in(*logs_in, "a");
  limit_.exempt(*exempt);
  for (const Slot& slot : {speaks, logs_in, exempt}) EXPECT_FALSE(limit_.drop(*slot));
}

TEST_F(ConnectionLimitTest, TheLargestTenantLosesItsLongestIdleConnection) {
  log_in("small", 4);
  const auto large = log_in("large", 10);
  large[0]->note_busy(0);
  EXPECT_FALSE(limit_.log_in(*speak(), "large").admitted);
  EXPECT_EQ(limit_.log_in(*speak(), "new").displaced, large[1]);
  EXPECT_EQ(limit_.log_in(*speak(), "small").displaced, large[2]);
}

TEST_F(ConnectionLimitTest, TenantsThatKeepConnectingEndWithEqualShares) {
  log_in("a", 14);
  int displaced = 0;
  for (int i = 0; i < 100; ++i) {
    for (const char* tenant : {"a", "b"}) displaced += limit_.log_in(*speak(), tenant).displaced != nullptr;
    clock_.advance(1000);
  }
  EXPECT_EQ(displaced, 7);
}

TEST_F(ConnectionLimitTest, ATenantReplacesAConnectionThatItDoesNotUse) {
  const auto slots = log_in("a", 14);
  clock_.advance(ConnectionLimit::kUnusedUs);
  EXPECT_EQ(limit_.log_in(*speak(), "a").displaced, slots[0]);
}

TEST_F(ConnectionLimitTest, ASharedConnectionCountsForItsLastTenantAndIsNotRefused) {
  const auto slots = log_in("a", 14);
  for (std::size_t i = 5; i < 14; ++i) EXPECT_TRUE(limit_.log_in(*slots[i], "b").admitted);
  EXPECT_EQ(limit_.log_in(*speak(), "a").displaced, slots[5]);
}

// Tenants get 2 of the 3 connections. The query names the tenant.
class HttpConnectionLimit : public ServerTest {
 protected:
  void SetUp() override {
    ServerSettings settings;
    settings.connections_max = 3;
    settings.has_logins = true;
    start(settings);
    const auto table = routes();
    table->set_guard([](Request& head, bool) {
      const auto sender = std::make_shared<Principal>();
      sender->tenant = head.query;
      head.principal = sender;
      return Verdict();
    });
    server_->set_routes(table);
    for (Client* one : {&first_.emplace(client()), &second_.emplace(client())}) {
      ASSERT_TRUE(one->send(get("/park?a")));
      held_.push_back(parked_.take());
    }
  }
  int status_of(std::string_view path) {
    Client one = client();
    return one.send(get(path)) ? one.receive().status : 0;
  }

  std::optional<Client> first_, second_;
  std::vector<Responder> held_;
};

TEST_F(HttpConnectionLimit, AnEvictedConnectionGetsTheResponseThatItIsOwed) {
  EXPECT_EQ(status_of("/empty?a"), 429);
  EXPECT_EQ(status_of("/empty?b"), 204);
  ASSERT_TRUE(eventually([&] { return server_->connections().evicted == 1; }));
  held_[0].send(text(200, "stored"));
  EXPECT_EQ(first_->receive().body, "stored");
  EXPECT_TRUE(first_->closed_by_peer());
}

TEST_F(HttpConnectionLimit, AnEvictionEndsALongPollWithItsResponse) {
  Latch ended;
  held_[0].on_disconnect([&] { ended.set(); });
  EXPECT_EQ(status_of("/empty?b"), 204);
  ASSERT_TRUE(ended.wait());
  EXPECT_FALSE(held_[0].client_gone());
  held_[0].send(text(204, ""));
  EXPECT_EQ(first_->receive().status, 204);
}

}  // namespace
}  // namespace queen::http::test::connection_limit_test
