#include "auth/oidc.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

namespace queen::auth {
namespace {

Result<ProviderMetadata> discovered(std::string_view issuer, std::string_view tokens, std::string_view keys) {
  return parse_provider_metadata(
      fmt::format(R"({{"issuer":"{}","token_endpoint":"{}","jwks_uri":"{}"}})", issuer, tokens, keys),
      "https://a/realm");
}

TEST(ProviderMetadata, LetsTheDashboardReachTheIssuerAndTheTokenEndpoint) {
  const auto metadata = discovered("https://a/realm", "https://b:8443/token", "https://c/keys");
  ASSERT_TRUE(metadata);
  EXPECT_EQ(metadata->origins, " https://a https://b:8443");
  EXPECT_EQ(metadata->jwks_uri, "https://c/keys");
}

TEST(ProviderMetadata, RefusesAnotherIssuerAndUnsafeUrls) {
  EXPECT_FALSE(discovered("https://a/other", "https://b", "https://c"));
  for (const char* url :
       {"", "http://b", "file:///keys", "https://*", "https://b;sandbox", "https://user@b"}) {
    EXPECT_FALSE(discovered("https://a/realm", url, "https://c")) << url;
    EXPECT_FALSE(discovered("https://a/realm", "https://b", url)) << url;
  }
}

}  // namespace
}  // namespace queen::auth
