#include "auth/broker_guard.h"

#include <gtest/gtest.h>

#include "auth/tests/sample_tokens.h"
#include "support/manual_clock.h"

namespace queen::auth::broker_guard_test {
namespace {

using http::Method;

class BrokerGuardTest : public testing::Test {
 protected:
  // The path is its own pattern. Without claims, the request has no token.
  http::Verdict decide(Method method, std::string_view path, std::string_view claims = "") {
    http::Request head;
    head.method = method;
    head.path = head.route = path;
    if (!claims.empty()) head.headers.add("authorization", "Bearer " + samples::hs256_token(claims));
    return make_broker_guard(parts_, {Logger(null_log(), "audit"), clock_})(head, false);
  }
  int status_of(Method method, std::string_view path, std::string_view claims = "") {
    const http::Verdict verdict = decide(method, path, claims);
    return verdict.rejection ? verdict.rejection->status : 200;
  }

  static TokenSettings token_settings() {
    TokenSettings settings{algorithms_named("HS256"), {hmac_key(std::string(samples::kSecret))}, {}};
    settings.claims.tenant_claim = "tenant";
    return settings;
  }

  ManualClock clock_;
  TokenVerifier verifier_{token_settings(), nullptr, clock_};
  BrokerGuardParts parts_{
      {{Method::get, "/read", {Access::read_only, Scope::read, Operation::read}}}, {}, &verifier_};
};

constexpr std::string_view kWriter = R"({"role":"read-write","tenant":"*"})";
constexpr std::string_view kAdmin = R"({"role":"admin","tenant":"*"})";
constexpr std::string_view kTenantAdmin =
    R"({"role":"admin","tenant":"01b7c0de-0001-7aaa-8bbb-00000000000a"})";

TEST_F(BrokerGuardTest, ARouteWithoutALevelNeedsAnUnboundAdmin) {
  EXPECT_EQ(status_of(Method::get, "/read", kTenantAdmin), 200);
  EXPECT_EQ(status_of(Method::post, "/read"), 401);
  EXPECT_EQ(status_of(Method::post, "/read", kWriter), 403);
  EXPECT_EQ(status_of(Method::post, "/read", kTenantAdmin), 403);
  EXPECT_EQ(status_of(Method::post, "/read", kAdmin), 200);
}

TEST_F(BrokerGuardTest, AnOperatorNeedsNoRulesAndGetsNoMoreThanItsToken) {
  parts_.operators = {"op"};
  parts_.node_rights.find = [](const Identity&, bool) { return std::optional<Rights>(); };
  const http::Verdict verdict = decide(Method::put, "/drain", R"({"sub":"op","role":"admin","tenant":"*"})");
  EXPECT_FALSE(verdict.wait || verdict.rejection);
  EXPECT_TRUE(decide(Method::put, "/drain", kAdmin).wait);
  for (const char* claims :
       {R"({"sub":"op","role":"read-write","tenant":"*"})",
        R"({"sub":"op","role":"admin","tenant":"01b7c0de-0001-7aaa-8bbb-00000000000a"})",
        R"({"sub":"op","role":"admin","tenant":"*","grants":[{"cluster":"*","ops":["read"]}]})"})
    EXPECT_EQ(status_of(Method::put, "/drain", claims), 403) << claims;
}

TEST_F(BrokerGuardTest, OnlyASkipPathWithATrailingSlashIsAPrefix) {
  parts_.skip_paths = {"/", "/exact", "/below/"};
  for (const char* path : {"/", "/exact", "/below/", "/below/a/b"})
    EXPECT_EQ(status_of(Method::get, path), 200) << path;
  for (const char* path : {"/read", "/exact/", "/exactly", "/below"})
    EXPECT_EQ(status_of(Method::get, path), 401) << path;
}

TEST_F(BrokerGuardTest, AuditsAdminCallsThatChangeSomethingOrAreRejected) {
  EXPECT_TRUE(decide(Method::del, "/admin", kAdmin).filter);
  EXPECT_TRUE(decide(Method::get, "/admin", kWriter).filter);
  EXPECT_FALSE(decide(Method::get, "/admin", kAdmin).filter);
  EXPECT_FALSE(decide(Method::get, "/read").filter);
  parts_.verifier = nullptr;
  EXPECT_TRUE(decide(Method::del, "/admin").filter);
}

}  // namespace
}  // namespace queen::auth::broker_guard_test
