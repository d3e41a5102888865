#include <fmt/format.h>
#include <gtest/gtest.h>

#include "proxy/users/throttle.h"
#include "support/manual_clock.h"

namespace queen::proxy {
namespace {

class LoginThrottleTest : public testing::Test {
 protected:
  using Attempt = LoginThrottle::Attempt;
  using Outcome = LoginThrottle::Outcome;

  // Returns the time to wait, or 0 if the attempt was made.
  std::int64_t attempt(const Attempt& login, Outcome outcome = Outcome::wrong_password) {
    if (const auto wait_us = throttle_.begin(login)) return *wait_us;
    throttle_.finish(login, outcome);
    return 0;
  }
  std::string new_address() { return fmt::format("192.0.2.{}", ++counter_); }
  std::string new_account() { return fmt::format("user{}@example.com", ++counter_); }
  void use_free_failures(const std::string& account) {
    for (int i = 0; i < 2; ++i) ASSERT_EQ(attempt({new_address(), account}), 0);
  }

  ManualClock clock_;
  LoginThrottle throttle_{{.free_failures_per_address = 3,
                           .free_failures_per_account = 2,
                           .backoff_us_min = kSecondUs,
                           .backoff_us_max = 5 * kSecondUs,
                           .window_us = kHourUs,
                           .tracked_max = 20},
                          clock_};
  int counter_ = 0;
};

TEST_F(LoginThrottleTest, DoublesTheBackoffOfAnAccountUpToTheMaximum) {
  use_free_failures("victim");
  for (const std::int64_t seconds : {1, 2, 4, 5, 5}) {
    EXPECT_EQ(attempt({new_address(), "victim"}, Outcome::right_password), seconds * kSecondUs);
    clock_.advance(seconds * kSecondUs);
    EXPECT_EQ(attempt({new_address(), "victim"}), 0);
  }
}

TEST_F(LoginThrottleTest, ForgetsFailuresAfterTheWindow) {
  use_free_failures("victim");
  clock_.advance(kSecondUs + kHourUs);
  use_free_failures("victim");
  EXPECT_EQ(attempt({new_address(), "victim"}), kSecondUs);
}

TEST_F(LoginThrottleTest, TheRightPasswordClearsTheAccountButNotTheAddress) {
  ASSERT_EQ(attempt({"198.51.100.1", new_account()}), 0);
  ASSERT_EQ(attempt({"198.51.100.1", "own"}), 0);
  ASSERT_EQ(attempt({"198.51.100.1", "own"}, Outcome::right_password), 0);
  use_free_failures("own");
  EXPECT_EQ(attempt({"198.51.100.1", new_account()}), 0);
  EXPECT_EQ(attempt({"198.51.100.1", new_account()}), kSecondUs);
}

TEST_F(LoginThrottleTest, CountsIpv6AddressesByTheirNetwork) {
  for (const char* address : {"2001:db8:0:1::1", "2001:db8:0:1::2", "2001:DB8:0:1:ffff::3"})
    ASSERT_EQ(attempt({address, new_account()}), 0);
  EXPECT_EQ(attempt({"2001:db8:0:1::4", new_account()}), kSecondUs);
  EXPECT_EQ(attempt({"2001:db8:0:2::4", new_account()}), 0);
}

TEST_F(LoginThrottleTest, CountsMappedIpv4AddressesOneByOne) {
  for (int i = 0; i < 3; ++i) ASSERT_EQ(attempt({"::ffff:198.51.100.1", new_account()}), 0);
  EXPECT_EQ(attempt({"198.51.100.1", new_account()}), kSecondUs);
  EXPECT_EQ(attempt({"::ffff:198.51.100.2", new_account()}), 0);
}

TEST_F(LoginThrottleTest, AdmitsNoMoreParallelAttemptsThanFreeFailures) {
  const Attempt first{new_address(), "victim"}, second{new_address(), "victim"};
  ASSERT_FALSE(throttle_.begin(first));
  ASSERT_FALSE(throttle_.begin(second));
  EXPECT_TRUE(throttle_.begin({new_address(), "victim"}));
  throttle_.finish(first, Outcome::wrong_password);
  EXPECT_TRUE(throttle_.begin({new_address(), "victim"}));
  throttle_.finish(second, Outcome::wrong_password);

  clock_.advance(kSecondUs);
  EXPECT_FALSE(throttle_.begin({new_address(), "victim"}));
  EXPECT_TRUE(throttle_.begin({new_address(), "victim"}));
}

TEST_F(LoginThrottleTest, AnAttemptThatWasNotCheckedLeavesNoCounter) {
  for (int i = 0; i < 100; ++i) EXPECT_EQ(attempt({new_address(), new_account()}, Outcome::not_checked), 0);
}

TEST_F(LoginThrottleTest, AFloodIsRejectedAndDoesNotResetACounter) {
  const std::string address = new_address();
  ASSERT_EQ(attempt({address, "victim"}), 0);
  ASSERT_EQ(attempt({address, "victim"}), 0);
  int admitted = 0;
  for (int i = 0; i < 100; ++i) admitted += attempt({new_address(), new_account()}) == 0 ? 1 : 0;
  EXPECT_EQ(admitted, 19);
  EXPECT_EQ(attempt({address, "victim"}), kSecondUs);

  clock_.advance(2 * kHourUs);
  EXPECT_EQ(attempt({new_address(), new_account()}), 0);
}

}  // namespace
}  // namespace queen::proxy
