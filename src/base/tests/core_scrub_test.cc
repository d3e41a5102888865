// Secrets that a core file must not hold.
#include "base/core_scrub.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

namespace queen::core_scrub_test {
namespace {

// Made at run time, so that the program's own text does not hold it.
std::string made_secret(char first) {
  std::string secret;
  for (int i = 0; i < 40; ++i) secret.push_back(static_cast<char>(first + (i * 7) % 26));
  return secret;
}

TEST(CoreScrub, OverwritesEveryCopyAndNothingElse) {
  const std::string secret = made_secret('a');
  std::string kept(secret);
  kept[0] = kept[39] = '!';  // each half is one byte away from being it
  const std::string kept_was(kept);
  auto copy = std::make_unique<std::string>("before " + secret + " after");
  // Across the edges of the windows in which memory is read.
  std::vector<std::string> many(500, std::string(1'000, '.') + secret);
  keep_out_of_core(secret);
  EXPECT_GE(scrub_secrets(), 502U);
  EXPECT_EQ(*copy, "before " + std::string(40, 'x') + " after");
  EXPECT_EQ(secret, std::string(40, 'x'));
  for (const std::string& one : many) ASSERT_EQ(one, std::string(1'000, '.') + std::string(40, 'x'));
  EXPECT_EQ(kept, kept_was);
  EXPECT_EQ(scrub_secrets(), 0U) << "the table of secrets is itself no copy";
}

// What is left of a string in a freed block begins behind the allocator's own words; a saved register holds
// 32 bytes.
TEST(CoreScrub, OverwritesTheHalvesOfWhatIsLeftOfACopy) {
  const std::string secret = made_secret('A');
  std::string tail = std::string(16, '\1') + secret.substr(16);
  std::string head = secret.substr(0, 32);
  keep_out_of_core(secret);
  const std::string between = secret.substr(16, 4);
  EXPECT_GE(scrub_secrets(), 4U);
  EXPECT_EQ(tail, std::string(16, '\1') + between + std::string(20, 'x'));
  EXPECT_EQ(head.substr(0, 20), std::string(20, 'x'));
}

TEST(CoreScrub, IgnoresWhatIsTooShortToBeFoundSafely) {
  std::string text = "abcdefg";
  keep_out_of_core(text);
  scrub_secrets();
  EXPECT_EQ(text, "abcdefg");
}

}  // namespace
}  // namespace queen::core_scrub_test
