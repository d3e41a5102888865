#include "auth/jwks.h"

#include <gtest/gtest.h>

#include "auth/tests/sample_tokens.h"
#include "auth/token_verifier.h"
#include "support/manual_jobs.h"

namespace queen::auth::jwks_test {
namespace {

using samples::key_set;
using samples::Signer;

constexpr std::int64_t kRefreshUs = 3'600'000'000;

class PublishedKeys : public testing::Test {
 protected:
  PublishedKeys() { executor_->run_ready(); }

  std::string error_of(const std::string& token) {
    const auto identity = verifier_.verify(token);
    return identity ? "" : identity.error().what;
  }
  void request_refresh() {
    jwks_.refresh([this] { ++released_; });
  }

  const Signer a_{'a'}, b_{'b'};
  Result<std::string> document_ = key_set(a_.jwk());
  std::size_t fetches_ = 0, released_ = 0;
  ManualClock clock_;
  ManualExecutor* executor_ = new ManualExecutor(clock_);  // owned by jwks_
  ManualJobs runner_{*executor_};
  Jwks jwks_{runner_.jobs, std::unique_ptr<Executor>(executor_),
             [this](const std::atomic<bool>&) {
               ++fetches_;
               return document_;
             },
             kRefreshUs, Logger(null_log(), "auth")};
  TokenVerifier verifier_{{algorithms_named("auto"), {}, {}}, &jwks_, clock_};
};

TEST_F(PublishedKeys, ARemovedKeyInvalidatesItsCachedTokens) {
  EXPECT_EQ(error_of(a_.token("{}")), "");
  EXPECT_EQ(verifier_.verify(b_.token("{}")).error().code, Errc::not_found);
  document_ = key_set(b_.jwk());
  executor_->run_for(kRefreshUs);
  EXPECT_EQ(error_of(a_.token("{}")), "Unknown key ID");
  EXPECT_EQ(error_of(b_.token("{}")), "");
}

TEST_F(PublishedKeys, TheKidSelectsTheKeyAndItsAbsenceSelectsAll) {
  document_ = key_set(a_.jwk() + ',' + b_.jwk());
  executor_->run_for(kRefreshUs);
  EXPECT_EQ(error_of(b_.token("{}", R"({"alg":"EdDSA"})")), "");
  EXPECT_EQ(error_of(b_.token("{}", R"({"alg":"EdDSA","kid":"a"})")), "Invalid token signature");
  EXPECT_EQ(error_of(a_.token("{}", R"({"alg":"RS256","kid":"a"})")), "Invalid token signature");
}

TEST_F(PublishedKeys, AFailedFetchKeepsTheSetAndIsRetriedSoon) {
  document_ = Error{Errc::unavailable, "down"};
  executor_->run_for(kRefreshUs);
  document_ = std::string("<html>");
  executor_->run_for(Jwks::kRetryUs);
  EXPECT_EQ(fetches_, 3U);
  EXPECT_EQ(runner_.jobs.status().at(0).errors, 2U);
  EXPECT_EQ(error_of(a_.token("{}")), "");
}

TEST_F(PublishedKeys, AnUnchangedDocumentKeepsItsVersion) {
  const auto before = jwks_.current();
  executor_->run_for(kRefreshUs);
  EXPECT_EQ(fetches_, 2U);
  EXPECT_EQ(jwks_.current(), before);
}

TEST_F(PublishedKeys, ABoundedNumberOfCallersShareOneFetch) {
  for (std::size_t i = 0; i < Jwks::kWaitersMax + 5; ++i) request_refresh();
  EXPECT_EQ(released_, 5U);
  executor_->run_ready();
  EXPECT_EQ(released_, Jwks::kWaitersMax + 5);
  EXPECT_EQ(fetches_, 2U);
}

TEST_F(PublishedKeys, FetchesOnDemandAreFiveSecondsApart) {
  request_refresh();
  executor_->run_for(4'999'999);
  request_refresh();
  EXPECT_EQ(released_, 2U);
  executor_->run_for(1);
  EXPECT_EQ(fetches_, 2U);
  request_refresh();
  executor_->run_ready();
  EXPECT_EQ(fetches_, 3U);
}

TEST_F(PublishedKeys, StoppingReleasesEveryCaller) {
  request_refresh();
  jwks_.stop();
  clock_.advance(kRefreshUs);
  request_refresh();
  EXPECT_EQ(released_, 2U);
}

TEST(KeySets, SkipKeysThatCannotVerifySignatures) {
  const Signer a('a');
  for (const std::string& jwk :
       {a.jwk(R"(,"use":"enc")"), a.jwk(R"(,"key_ops":["encrypt"])"), std::string("7"),
        std::string(R"({"kty":"oct","k":"c2VjcmV0"})"), std::string(R"({"kty":"RSA"})"),
        std::string(R"({"kty":"RSA","n":"AQAB","e":"AQAB"})"),
        std::string(R"({"kty":"RSA","n":"!","e":"!"})"),
        std::string(R"({"kty":"OKP","crv":"Ed25519","x":"AQAB"})")})
    EXPECT_EQ(parse_key_set(key_set(jwk + ',' + a.jwk(R"(,"use":"sig")"))).value().size(), 1U) << jwk;
}

TEST(KeySets, SkipKeysForWhichAnybodyCanSign) {
  const auto count_of = [](const std::string& jwk) { return parse_key_set(key_set(jwk)).value().size(); };
  const std::string rsa = R"({"kty":"RSA","n":")" + std::string(344, '_') + R"(","e":)";
  EXPECT_EQ(count_of(rsa + R"("AQAB"})"), 1U);
  for (const char* exponent : {R"("AQ"})", R"("AQAA"})"}) EXPECT_EQ(count_of(rsa + exponent), 0U) << exponent;
  const std::string neutral_point = "AQ" + std::string(41, 'A');
  EXPECT_EQ(count_of(R"({"kty":"OKP","crv":"Ed25519","x":")" + neutral_point + R"("})"), 0U);
}

TEST(KeySets, AKeyWithAnAlgorithmFitsNoOther) {
  const Algorithm eddsa = algorithms_named("EdDSA").at(0);
  EXPECT_TRUE(parse_key_set(key_set(Signer('a').jwk(R"(,"alg":"EdDSA")"))).value().at(0).fits(eddsa));
  EXPECT_FALSE(parse_key_set(key_set(Signer('a').jwk(R"(,"alg":"ECDH-ES")"))).value().at(0).fits(eddsa));
}

TEST(KeySets, RejectOtherDocumentsAndTooManyKeys) {
  for (const char* document : {"", "[]", "{}", R"({"keys":{}})"})
    EXPECT_FALSE(parse_key_set(document)) << document;
  std::string jwks = "{}";
  for (std::size_t i = 0; i < kKeySetKeysMax; ++i) jwks += ",{}";
  EXPECT_EQ(parse_key_set(key_set(jwks)).error().what, "the set has 65 keys; the limit is 64");
}

}  // namespace
}  // namespace queen::auth::jwks_test
