#include "auth/token_verifier.h"

#include <gtest/gtest.h>

#include "auth/tests/sample_tokens.h"
#include "support/manual_clock.h"

namespace queen::auth::token_verifier_test {
namespace {

using samples::hs256_token;

constexpr std::int64_t kNowS = 1'700'000'000;

class Tokens : public testing::Test {
 protected:
  Result<std::shared_ptr<const Identity>> verify(const std::string& token) {
    if (!verifier_) verifier_.emplace(settings_, nullptr, clock_);
    return verifier_->verify(token);
  }
  std::string error_of(const std::string& token) {
    const auto identity = verify(token);
    return identity ? "" : identity.error().what;
  }
  std::string error_with_time(std::string_view claim, std::int64_t from_now_s) {
    return error_of(hs256_token(fmt::format(R"({{"{}":{}}})", claim, kNowS + from_now_s)));
  }

  ManualClock clock_{kNowS * 1'000'000};
  TokenSettings settings_{algorithms_named("auto"), {hmac_key(std::string(samples::kSecret))}, {}};
  std::optional<TokenVerifier> verifier_;
};

TEST_F(Tokens, TimesHaveThirtySecondsOfTolerance) {
  EXPECT_EQ(error_of(hs256_token("{}")), "");
  EXPECT_EQ(error_with_time("exp", -30), "");
  EXPECT_EQ(error_with_time("exp", -31), "Token has expired");
  EXPECT_EQ(error_with_time("nbf", 30), "");
  EXPECT_EQ(error_with_time("nbf", 31), "Token not yet valid");
  EXPECT_EQ(error_with_time("iat", 30), "");
  EXPECT_EQ(error_with_time("iat", 31), "Token issued in the future");
}

TEST_F(Tokens, ExtremeAndMistypedTimesDoNotExtendALifetime) {
  for (const char* exp : {"-1e300", "-9223372036854775808", "0.5"})
    EXPECT_EQ(error_of(hs256_token(fmt::format(R"({{"exp":{}}})", exp))), "Token has expired") << exp;
  EXPECT_EQ(error_of(hs256_token(R"({"nbf":18446744073709551615})")), "Token not yet valid");
  for (const char* exp : {R"("1")", "null", "[1]"})
    EXPECT_EQ(error_of(hs256_token(fmt::format(R"({{"exp":{}}})", exp))), "Token claim exp is not a number");
}

TEST_F(Tokens, ACachedTokenIsNotVerifiedAgainButExpires) {
  int checks = 0;
  settings_.keys.front().verify = [&checks](const auto&...) { return ++checks > 0; };
  EXPECT_EQ(error_with_time("exp", 10), "");
  EXPECT_EQ(error_with_time("exp", 10), "");
  clock_.advance(41'000'000);
  EXPECT_EQ(error_with_time("exp", 10), "Token has expired");
  EXPECT_EQ(checks, 1);
}

TEST_F(Tokens, EveryChangedOrTruncatedTokenIsRejected) {
  const std::string token = hs256_token(R"({"role":"admin"})");
  ASSERT_EQ(error_of(token), "");
  // The last character has two unused bits.
  for (std::size_t i = 0; i + 1 < token.size(); ++i) {
    std::string changed = token;
    changed[i] = changed[i] == 'A' ? 'B' : 'A';
    EXPECT_NE(error_of(changed), "") << i;
    EXPECT_NE(error_of(token.substr(0, i + 1)), "") << i;
  }
}

TEST_F(Tokens, RejectsHeadersThatItCannotHonour) {
  for (const char* header : {"{}", R"({"alg":"none"})", R"({"alg":"hs256"})", R"({"alg":["HS256"]})",
                             R"({"alg":"ES256"})", R"({"alg":"RS256"})"})
    EXPECT_EQ(error_of(hs256_token("{}", header)), "Unsupported token algorithm") << header;
  for (const char* header : {"", "[]", R"({"alg":"HS256","crit":["b64"]})"})
    EXPECT_EQ(error_of(hs256_token("{}", header)), "Bad token header") << header;
  EXPECT_EQ(error_of(std::string(20'000, 'a')), "Token is longer than 16384 bytes");
}

TEST_F(Tokens, RolesComeFromBothClaimsAndAnEmptyNameMatchesNothing) {
  settings_.claims.admin = "";
  const Roles both =
      verify(hs256_token(R"({"role":"read-only","roles":[1,"","write-only"]})")).value()->roles;
  EXPECT_TRUE(both.read_only && both.write_only && !both.read_write && !both.admin);
  const Roles mistyped = verify(hs256_token(R"({"role":["read-only"],"roles":"read-only"})")).value()->roles;
  EXPECT_FALSE(mistyped.allow(Access::read_only));
}

TEST_F(Tokens, TheSubjectIsAStringOrAnInteger) {
  EXPECT_EQ(verify(hs256_token(R"({"sub":4711})")).value()->subject, "4711");
  for (const char* claims : {R"({"sub":1.5})", R"({"sub":true})", R"({"sub":["a"]})"})
    EXPECT_EQ(error_of(hs256_token(claims)), "Token claim sub must be a string or an integer") << claims;
}

TEST_F(Tokens, TheSubjectIsBounded) {
  const auto with_subject = [](std::size_t bytes) {
    return hs256_token(fmt::format(R"({{"sub":"{}"}})", std::string(bytes, 's')));
  };
  EXPECT_EQ(verify(with_subject(255)).value()->subject, std::string(255, 's'));
  EXPECT_EQ(error_of(with_subject(256)), "Token claim sub is longer than 255 bytes");
}

TEST_F(Tokens, TheTenantClaimIsRequiredOnceItIsConfigured) {
  settings_.claims.tenant_claim = "org";
  EXPECT_EQ(verify(hs256_token(R"({"org":"01B7C0DE-0001-7AAA-8BBB-00000000000A"})")).value()->tenant,
            "01b7c0de-0001-7aaa-8bbb-00000000000a");
  EXPECT_EQ(verify(hs256_token(R"({"org":"*"})")).value()->tenant, "");
  for (const char* claims : {"{}", R"({"org":""})", R"({"org":null})", R"({"org":"acme"})"})
    EXPECT_EQ(error_of(hs256_token(claims)), "Token claim org must be a tenant UUID or *") << claims;
}

TEST(TokenCache, KeepsATokenInUseAndForgetsTheOthers) {
  TokenCache cache(4);
  const auto identity = std::make_shared<const Identity>();
  cache.add(digest_of("hot"), 0, identity);
  for (int i = 0; i < 100; ++i) {
    cache.add(digest_of(std::to_string(i)), 0, identity);
    if (i % 3 == 0) {
      ASSERT_NE(cache.find(digest_of("hot"), 0), nullptr) << i;
    }
    ASSERT_LE(identity.use_count(), 1 + 2 * 4);
  }
  EXPECT_EQ(cache.find(digest_of("0"), 0), nullptr);
  EXPECT_EQ(cache.find(digest_of("hot"), 1), nullptr);
}

TEST(Bearer, TheSchemeIsOptionalAndInAnyCase) {
  for (const auto& [value, credential] : {std::pair{"Bearer abc", "abc"},
                                          {"bEARER   abc", "abc"},
                                          {"abc", "abc"},
                                          {"Bearer", ""},
                                          {"Bearerabc", "Bearerabc"},
                                          {"Basic abc", "Basic abc"}}) {
    http::Headers headers;
    headers.add("authorization", value);
    EXPECT_EQ(bearer_credential(headers), credential) << value;
  }
}

TEST(Bearer, APrefixIsNotTheSecret) {
  EXPECT_TRUE(secrets_equal("secret", "secret"));
  EXPECT_FALSE(secrets_equal("secret", "secre"));
  EXPECT_FALSE(secrets_equal("secret", ""));
}

}  // namespace
}  // namespace queen::auth::token_verifier_test
