#include "base/core_scrub.h"

#include <gtest/gtest.h>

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
  near_miss[0] = near_miss[39] = '!';  // each half differs from the secret by one byte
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

// Simulates a freed block, whose start the allocator overwrites, and a spilled 32-byte register.
TEST(CoreScrub, OverwritesPartialCopies) {
  const std::string secret = make_secret('A');
  std::string tail = std::string(16, '\1') + secret.substr(16);
  std::string head = secret.substr(0, 32);
  register_secret(secret);
  const std::string between = secret.substr(16, 4);
  EXPECT_GE(scrub_secrets(), 4U);
  EXPECT_EQ(tail, std::string(16, '\1') + between + std::string(20, 'x'));
  EXPECT_EQ(head.substr(0, 20), std::string(20, 'x'));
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

}  // namespace
}  // namespace queen::core_scrub_test
