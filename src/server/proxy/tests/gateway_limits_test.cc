#include <gtest/gtest.h>

#include "proxy/gateway/workspace_limiter.h"

namespace queen::proxy::gateway_limits_test {
namespace {

using Destination = request::RequestSummary::Destination;

class WorkspaceLimiterTest : public testing::Test {
 protected:
  std::optional<LimitKind> admit(const request::RequestSummary& request) {
    const auto violation = limiter.admit(request, limits, now_us);
    return violation ? std::optional(violation->kind) : std::nullopt;
  }
  std::optional<LimitKind> create(std::vector<Destination> names) { return admit({.destinations = names}); }
  void measure(broker::TenantFootprint footprint) {
    limiter.measure(limits, now_us, [&] { return footprint; });
  }

  WorkspaceLimiter limiter{WorkspaceLimiter::Mode::enforce};
  Limits limits;
  std::int64_t now_us = 0;
};

TEST_F(WorkspaceLimiterTest, BurstDefaultsToTwiceTheRateAndADenialTakesNothing) {
  limits.max_req_per_sec = 2;
  for (int i = 0; i < 4; ++i) EXPECT_FALSE(limiter.take_request(limits, 0));
  for (int i = 0; i < 9; ++i) EXPECT_EQ(limiter.take_request(limits, 0).value().retry_after_s, 1);
  EXPECT_FALSE(limiter.take_request(limits, kSecondUs / 2));
  EXPECT_TRUE(limiter.take_request(limits, kSecondUs / 2));
}

TEST_F(WorkspaceLimiterTest, RaisingALimitGivesNoTokensAndLoweringItClamps) {
  limits.max_msgs_per_sec = 5;
  EXPECT_FALSE(admit({.messages = 10}));
  limits.max_msgs_per_sec = 500;
  EXPECT_EQ(admit({.messages = 1}), LimitKind::message_rate);
  now_us = kMinuteUs;
  limits.max_msgs_per_sec = 1;
  EXPECT_FALSE(admit({.messages = 2}));
  EXPECT_EQ(admit({.messages = 1}), LimitKind::message_rate);
}

TEST_F(WorkspaceLimiterTest, DeliveriesLeaveADebtThatOnlyPushesWaitFor) {
  limits.max_msgs_per_sec = 10;
  limiter.charge_delivered(59, limits, 0);
  EXPECT_EQ(limiter.admit({.messages = 1}, limits, 0).value().retry_after_s, 4);
  EXPECT_FALSE(admit({}));
}

TEST_F(WorkspaceLimiterTest, ARejectedRequestReservesNoName) {
  limits.max_queues = 2;
  limits.max_msgs_per_sec = 0;
  EXPECT_EQ(create({{"a", ""}, {"b", ""}, {"c", ""}}), LimitKind::queues);
  EXPECT_EQ(admit({.destinations = {{"d", ""}}, .messages = 1}), LimitKind::message_rate);
  EXPECT_FALSE(create({{"e", "1"}, {"f", "1"}, {"e", "2"}}));
}

TEST_F(WorkspaceLimiterTest, ExistingNamesPassAboveALoweredLimit) {
  limits.max_queues = limits.max_partitions_per_queue = 1;
  measure({0, {{"a", {"1", "2"}}, {"b", {}}}});
  EXPECT_FALSE(create({{"a", "1"}, {"a", "2"}, {"b", "1"}}));
  EXPECT_EQ(create({{"a", "3"}}), LimitKind::partitions);
  EXPECT_EQ(create({{"c", ""}}), LimitKind::queues);
}

TEST_F(WorkspaceLimiterTest, AnAdmittedNameCountsUntilItsRequestMustHaveEnded) {
  limits.max_queues = 1;
  EXPECT_FALSE(create({{"a", ""}}));
  measure({});
  EXPECT_EQ(create({{"b", ""}}), LimitKind::queues);
  now_us = NameRegistry::kUnconfirmedUs + 1;
  measure({});
  EXPECT_FALSE(create({{"b", ""}}));
  limiter.queue_deleted("b");
  EXPECT_EQ(create({{"c", ""}}), LimitKind::queues);
  measure({});
  EXPECT_FALSE(create({{"c", ""}}));
}

TEST_F(WorkspaceLimiterTest, ANewLimitOnNamesNeedsANewMeasurement) {
  EXPECT_FALSE(limiter.is_measured(limits));
  measure({});
  EXPECT_TRUE(limiter.is_measured(limits));
  limits.max_partitions_per_queue = 1;
  EXPECT_FALSE(limiter.is_measured(limits));
}

TEST_F(WorkspaceLimiterTest, StorageIsBlockedAboveTheQuotaAndReleasedAtNinetyPercent) {
  limits.max_retained_bytes = 1000;
  for (const auto& [bytes, over] :
       {std::pair{1000, false}, {1001, true}, {901, true}, {900, false}, {999, false}}) {
    measure({bytes, {}});
    EXPECT_EQ(limiter.is_over_storage(limits), over) << bytes;
  }
}

TEST_F(WorkspaceLimiterTest, BytesAdmittedDuringAMeasurementStillCount) {
  limits.max_retained_bytes = 1000;
  admit({.stored_bytes = 600});
  limiter.measure(limits, 0, [this] {
    admit({.stored_bytes = 500});
    return broker::TenantFootprint{600, {}};
  });
  EXPECT_EQ(limiter.retained_bytes(), 1100);
  EXPECT_TRUE(limiter.is_over_storage(limits));
}

TEST(ShadowMode, CountsTheBytesOfARequestThatItLetsThrough) {
  WorkspaceLimiter limiter(WorkspaceLimiter::Mode::shadow);
  Limits limits;
  limits.max_msgs_per_sec = limits.max_retained_bytes = 0;
  EXPECT_TRUE(limiter.admit({.messages = 1, .stored_bytes = 1}, limits, 0));
  EXPECT_TRUE(limiter.is_over_storage(limits));
}

}  // namespace
}  // namespace queen::proxy::gateway_limits_test
