#include "base/core_scrub.h"

#include <gtest/gtest.h>

#include <csignal>
#include <cstdlib>
#include <memory>
#include <string>
#include <vector>

namespace queen::core_scrub_test {
namespace {

// Generated at run time so that the binary contains no copy.
std::string make_secret(char first) {
  std::string secret;
  for (int i = 0; i < 40; ++i) secret.push_back(static_cast<char>(first + (i * 7) % 26));
  return secret;
}

TEST(CoreScrub, OverwritesEveryCopyAndNothingElse) {
  const std::string secret = make_secret('a');
  std::string near_miss(secret);
  near_miss[15] = near_miss[31] = '!';  // at most 15 bytes in a row are the secret's
  const std::string original(near_miss);
  auto copy = std::make_unique<std::string>("before " + secret + " after");
  // Enough copies that some span a scan window boundary.
  std::vector<std::string> many(500, std::string(1'000, '.') + secret);
  register_secret(secret);
  EXPECT_GE(scrub_secrets(), 502U);
  EXPECT_EQ(*copy, "before " + std::string(40, 'x') + " after");
  EXPECT_EQ(secret, std::string(40, 'x'));
  for (const std::string& one : many) ASSERT_EQ(one, std::string(1'000, '.') + std::string(40, 'x'));
  EXPECT_EQ(near_miss, original);
  EXPECT_EQ(scrub_secrets(), 0U) << "the secret table must not hold a plaintext copy";
}

// Simulates a freed block, whose start the allocator overwrites, and spilled registers at every alignment.
TEST(CoreScrub, OverwritesPartialCopies) {
  const std::string secret = make_secret('A');
  const std::string freed = std::string(16, '\1') + secret.substr(16);
  std::vector<std::string> spilled;
  for (std::size_t start = 0; start + 16 <= secret.size(); ++start)
    spilled.push_back(std::string(start / 2, '.') + secret.substr(start, 16));
  register_secret(secret);

  scrub_secrets();

  EXPECT_EQ(freed, std::string(16, '\1') + std::string(24, 'x'));
  for (const std::string& one : spilled) EXPECT_TRUE(one.ends_with(std::string(16, 'x'))) << one;
}

TEST(CoreScrub, TransientSecretsDisplaceNoSetting) {
  const std::string secret = make_secret('0');
  register_secret(secret);
  std::string latest;
  for (int i = 0; i < 1'000; ++i) register_transient_secret(latest = "tenant-key-" + std::to_string(i));
  scrub_secrets();
  EXPECT_EQ(secret, std::string(secret.size(), 'x'));
  EXPECT_EQ(latest, std::string(latest.size(), 'x'));
}

TEST(CoreScrub, IgnoresShortSecrets) {
  std::string text = "abcdefg";
  register_secret(text);
  scrub_secrets();
  EXPECT_EQ(text, "abcdefg");
}

// Each probe of the messages has 15,000 places in the secrets, so the search would take hours.
void crash_with_slow_search() {
  for (int i = 0; i < 64; ++i)
    register_transient_secret(std::string(240, '%') + "secret-" + std::to_string(i));
  std::string messages;
  while (messages.size() < (16 << 20)) messages += "%%%%%%%%%%%%%%%.";

  scrub_secrets_on_fatal_signals(std::chrono::seconds(1));
  std::abort();
}

TEST(CoreScrubDeathTest, ExitsWithoutCoreDumpAtTheTimeLimit) {
#if __has_feature(thread_sanitizer)
  GTEST_SKIP() << "ThreadSanitizer blocks the alarm while the handler of the abort runs";
#endif
  EXPECT_EXIT(crash_with_slow_search(), testing::ExitedWithCode(128 + SIGABRT), "no core dump");
}

}  // namespace
}  // namespace queen::core_scrub_test
