#include "request/access_rules.h"

#include <gtest/gtest.h>

#include "support/manual_clock.h"

namespace queen::request::access_rules_test {
namespace {

TEST(AccessRules, AWaitingRequestIsCheckedTwiceASecond) {
  ManualClock clock;
  const auth::Principal without_expiry{};
  EXPECT_EQ(AccessRules::recheck_delay_us(&without_expiry, clock), 500'000);
}

TEST(AccessRules, AWaitingRequestIsCheckedAsSoonAsItsCredentialHasExpired) {
  ManualClock clock;
  auth::Principal sender;
  sender.accepted_until_us = clock.wall_us() + 20'000;
  EXPECT_EQ(AccessRules::recheck_delay_us(&sender, clock), 20'001);
}

}  // namespace
}  // namespace queen::request::access_rules_test
