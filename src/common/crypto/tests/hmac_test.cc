#include "crypto/hmac.h"

#include <gtest/gtest.h>

#include "base/text.h"

namespace queen::crypto::hmac_test {
namespace {

TEST(Hmac, MatchesTheSecondCaseOfRfc4231) {
  EXPECT_EQ(hex_lower(hmac_sha256("Jefe", "what do ya want for nothing?")),
            "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
}

TEST(Hmac, AcceptsAnEmptyKeyAndText) {
  EXPECT_EQ(hex_lower(hmac_sha256({}, {})),
            "b613679a0814d9ec772f95d778c35fc5ff1697c493715653c6c712144292c5ad");
}

}  // namespace
}  // namespace queen::crypto::hmac_test
