#include "http/detail/body_budget.h"

#include <gmock/gmock.h>

#include <deque>
#include <thread>

#include "http/tests/test_client.h"

namespace queen::http::test::body_budget_test {
namespace {

using detail::BodyBudget;
using detail::BodyCharge;
using ::testing::HasSubstr;

std::shared_ptr<BodyBudget> budget_of(BodyBudget::Limits limits) {
  return std::make_shared<BodyBudget>(limits);
}

TEST(BodyBudget, OneBodyAtATimeMayExceedIt) {
  const auto budget = budget_of({100});
  BodyCharge within(budget, ""), waiting(budget, "");
  auto over = std::make_unique<BodyCharge>(budget, "");
  EXPECT_TRUE(within.try_grow(60));
  EXPECT_TRUE(over->try_grow(30));
  EXPECT_TRUE(over->try_grow(1000));
  EXPECT_TRUE(waiting.try_grow(40));
  EXPECT_FALSE(over->delays_others());
  EXPECT_FALSE(waiting.try_grow(41));
  EXPECT_TRUE(over->delays_others());
  EXPECT_TRUE(within.delays_others());
  over.reset();
  EXPECT_TRUE(waiting.try_grow(41));
  EXPECT_FALSE(within.delays_others());
}

TEST(BodyBudget, ReservesCapacityForSmallerBodies) {
  constexpr std::uint64_t kHuge = 60U << 20;
  const auto budget = budget_of({100});
  BodyCharge over(budget, ""), huge(budget, ""), ordinary(budget, "");
  EXPECT_TRUE(over.try_grow(1000));
  EXPECT_TRUE(huge.try_receive(75, kHuge));
  EXPECT_FALSE(huge.try_receive(76, kHuge));
  EXPECT_TRUE(ordinary.try_receive(25, 25));
}

TEST(BodyBudget, AnOverdraftEndsAtTheLimitOfOneRequest) {
  const auto budget = budget_of({100, 500, 300});
  for (const auto& [tenant, limit] : {std::pair("", 500U), std::pair("acme", 300U)}) {
    BodyCharge over(budget, tenant);
    EXPECT_TRUE(over.try_grow(limit));
    EXPECT_FALSE(over.try_grow(limit + 1));
    EXPECT_FALSE(over.delays_others());
  }
}

TEST(BodyBudget, ATenantThatHasUsedItsQuarterHurriesOnlyItsOwnRequests) {
  const auto budget = budget_of({800});
  BodyCharge over(budget, "acme"), first(budget, "acme"), second(budget, "acme"), other(budget, "other");
  EXPECT_TRUE(over.try_grow(201));
  EXPECT_TRUE(first.try_grow(200));
  EXPECT_FALSE(second.try_grow(1));
  EXPECT_TRUE(other.try_grow(200));
  EXPECT_TRUE(first.delays_others());
  EXPECT_FALSE(other.delays_others());
}

TEST(BodyBudget, SmallRequestsSucceedWhileOtherTenantsFillIt) {
  const auto budget = budget_of({800});
  BodyCharge over(budget, "a");
  EXPECT_TRUE(over.try_grow(1000));
  std::deque<BodyCharge> held;
  for (const char* tenant : {"a", "b", "c", "d"})
    EXPECT_TRUE(held.emplace_back(budget, tenant).try_grow(200));
  EXPECT_FALSE(BodyCharge(budget, "e").try_grow(101));
  int granted = 0;
  for (int tenant = 0; tenant < 100; ++tenant)
    granted += held.emplace_back(budget, std::to_string(tenant)).try_grow(100) ? 1 : 0;
  EXPECT_EQ(granted, 32);
}

TEST(BodyBudget, TenantsWhoseBodiesWaitGetTheOverdraftInTurn) {
  const auto budget = budget_of({100});
  std::optional<BodyCharge> first(std::in_place, budget, "a"), second(std::in_place, budget, "a"),
      of_b(std::in_place, budget, "b"), of_c(std::in_place, budget, "c");
  const auto receives = [](std::optional<BodyCharge>& body) { return body->try_receive(1000, 1000); };
  EXPECT_TRUE(receives(first));
  EXPECT_FALSE(receives(second));
  EXPECT_FALSE(receives(of_b));
  EXPECT_FALSE(receives(of_c));
  first.reset();
  EXPECT_FALSE(receives(second));
  EXPECT_FALSE(receives(of_c));
  EXPECT_FALSE(BodyCharge(budget, "d").try_grow(1000));
  EXPECT_TRUE(receives(of_b));
  of_b.reset();
  EXPECT_FALSE(receives(second));
  of_c.reset();  // it gives up
  EXPECT_TRUE(receives(second));
}

TEST(BodyBudget, OnlyABodyThatStillWaitsHasATurn) {
  const auto budget = budget_of({100});
  std::optional<BodyCharge> over(std::in_place, budget, "a"), within(std::in_place, budget, "b");
  BodyCharge body(budget, "b"), handler(budget, "c");
  EXPECT_TRUE(over->try_grow(1000));
  EXPECT_TRUE(within->try_grow(25));
  EXPECT_FALSE(body.try_receive(25, 25));
  EXPECT_FALSE(handler.try_grow(1000));
  within.reset();
  EXPECT_TRUE(body.try_receive(25, 25));
  over.reset();
  EXPECT_TRUE(BodyCharge(budget, "d").try_grow(1000));
}

TEST(BodyBudget, AHandlerThatKeepsWaitingHasATurn) {
  const auto budget = budget_of({100});
  std::optional<BodyCharge> over(std::in_place, budget, "a");
  BodyCharge handler(budget, "b"), body(budget, "c");
  EXPECT_TRUE(over->try_grow(1000));
  EXPECT_FALSE(handler.try_grow(1000));
  EXPECT_TRUE(handler.keep_waiting(0, 10));
  EXPECT_FALSE(body.try_receive(1000, 1000));
  EXPECT_FALSE(handler.try_grow(1000));
  over.reset();
  EXPECT_FALSE(body.try_receive(1000, 1000));
  EXPECT_TRUE(handler.try_grow(1000));
}

TEST(BodyBudget, ARequestWaitsLongerForAnotherTenantThanForItsOwn) {
  const auto budget = budget_of({100});
  std::optional<BodyCharge> slow(std::in_place, budget, "a");
  BodyCharge other(budget, "b"), own(budget, "a");
  EXPECT_TRUE(slow->try_receive(1000, 1000));
  EXPECT_FALSE(other.try_receive(1000, 1000));
  EXPECT_FALSE(own.try_receive(1000, 1000));
  EXPECT_FALSE(own.keep_waiting(10, 10));
  EXPECT_TRUE(other.keep_waiting(39, 10));
  EXPECT_FALSE(other.keep_waiting(40, 10));
  slow.reset();
  EXPECT_TRUE(own.keep_waiting(10, 10));
}

TEST(MinimumRate, BytesPostponeTheDeadlineUpToTheGracePeriod) {
  const detail::MinimumRate rate{.bytes_per_s = 1000, .grace_us = 5 * kSecondUs};
  EXPECT_EQ(rate.postpone(5 * kSecondUs, 4 * kSecondUs, 1), 5 * kSecondUs + kMsUs);
  EXPECT_EQ(rate.postpone(5 * kSecondUs, 4 * kSecondUs, 1 << 30), 9 * kSecondUs);
}

// The budget is so small that one large body fills it.
class HttpBodyBudget : public ServerTest {
 protected:
  void start_waiting(std::int64_t wait_us) {
    ServerSettings settings;
    settings.body_budget_bytes = 1;
    settings.body_budget_wait_us = wait_us;
    settings.body_progress_timeout_us = kHourUs;
    start(settings);
  }
  RequestResult echo(const std::string& request) {
    Client sender = client();
    sender.send(request);
    return sender.receive();
  }
  Responder park_large_body(Client& holder) {
    holder.send("GET /park HTTP/1.1\r\nContent-Length: 100000\r\n\r\n" + large_);
    return parked_.take();
  }

  const std::string large_ = std::string(100'000, 'x');
};

TEST_F(HttpBodyBudget, AnAnnouncedLengthIsNotCharged) {
  start_waiting(0);
  Client idle = client();
  ASSERT_TRUE(idle.send("POST /echo HTTP/1.1\r\nContent-Length: 67108864\r\nExpect: 100-continue\r\n\r\n"));
  ASSERT_EQ(idle.receive().status, 100);
  EXPECT_EQ(echo(post("/echo", large_)).body, large_);
}

TEST_F(HttpBodyBudget, ABodyIsChargedUntilItsResponseAndOnlyLargeOnesAreRejected) {
  start_waiting(0);
  Client holder = client();
  const Responder parked = park_large_body(holder);
  const RequestResult rejected = echo(post("/echo", large_));
  EXPECT_EQ(rejected.status, 429);
  EXPECT_THAT(rejected.body, HasSubstr("QUEEN_HTTP_BODY_BUDGET_MB"));
  EXPECT_THAT(rejected.head, HasSubstr("Connection: close\r\n"));
  EXPECT_EQ(
      echo("POST /echo HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n186a0\r\n" + large_ + "\r\n0\r\n\r\n")
          .status,
      429);
  EXPECT_EQ(echo(post("/echo", std::string(65'536, 'x'))).status, 200);
}

TEST_F(HttpBodyBudget, ALongPollIsNotCharged) {
  start_waiting(0);
  Client holder = client();
  Responder parked = park_large_body(holder);
  parked.on_disconnect([] {});
  EXPECT_EQ(echo(post("/echo", large_)).status, 200);
}

TEST_F(HttpBodyBudget, ConcurrentBodiesLargerThanTheBudgetAllArrive) {
  start_waiting(kMinuteUs);
  std::vector<std::jthread> senders;
  for (int i = 0; i < 8; ++i)
    senders.emplace_back([&] { EXPECT_EQ(echo(post("/echo", large_)).body, large_); });
}

TEST_F(HttpBodyBudget, StalledBodyTimesOutUnderContention) {
  start_waiting(kMinuteUs);
  Client stalled = client();
  // More than the sockets buffer, so the server has charged it when send() returns.
  ASSERT_TRUE(
      stalled.send("POST /echo HTTP/1.1\r\nContent-Length: 67108864\r\n\r\n" + std::string(32U << 20, 'x')));
  EXPECT_EQ(echo(post("/echo", large_)).status, 200);
  EXPECT_EQ(stalled.receive().status, 408);
}

TEST_F(HttpBodyBudget, AnUnreadResponseKeepsTheChargeUntilOthersWait) {
  start_waiting(kMinuteUs);
  Client stalled = client();
  park_large_body(stalled).send(text(200, std::string(32U << 20, 'x')));  // more than the sockets buffer
  EXPECT_EQ(echo(post("/echo", large_)).status, 200);
  EXPECT_EQ(server_->write_timeouts(), 1U);
}

TEST_F(HttpBodyBudget, AChargeMayOutliveTheServer) {
  start_waiting(kMinuteUs);
  Client holder = client(), waiting = client();
  Responder parked = park_large_body(holder);
  ASSERT_TRUE(waiting.send(post("/echo", large_)));
  server_.reset();
  EXPECT_TRUE(parked.client_gone());
  parked.send(text(200, "late"));
}

}  // namespace
}  // namespace queen::http::test::body_budget_test
