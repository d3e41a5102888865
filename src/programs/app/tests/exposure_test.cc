#include "app/exposure.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace queen::app::exposure_test {
namespace {

using config::Variables;
using testing::ElementsAre, testing::HasSubstr, testing::IsEmpty, testing::StartsWith;

constexpr const char* kSecret = "0123456789abcdef0123456789abcdef";

Variables operator+(Variables first, Variables second) {
  first.merge(second);
  return first;
}

struct Exposure : testing::Test {
  static Result<NodeSettings> read(const Variables& environment) {
    config::Reader in({.environment = environment});
    return read_settings(in, {});
  }
  static std::string error_of(const Variables& environment) {
    const auto settings = read(environment);
    return settings ? "" : settings.error().what;
  }
  static std::vector<std::string> open_with(const Variables& environment) {
    return open_ports(read(environment).value());
  }

  const Variables everywhere{{"QUEEN_BIND_ADDR", "0.0.0.0"}};
  const Variables jwt{{"JWT_ENABLED", "true"}, {"JWT_SECRET", kSecret}};
  const Variables jwt_off{{"JWT_ENABLED", "false"}};
  const Variables kafka{{"QUEEN_KAFKA_EMBEDDED", "true"}};
  const Variables proxy{{"QUEEN_PROXY_EMBEDDED", "true"}};
  const Variables proxy_port{{"QUEEN_PROXY_PORT", "6711"}};
  const Variables cluster{{"QUEEN_RAFT_REPLICATOR", "raft"},
                          {"QUEEN_RAFT_NODE_ID", "1"},
                          {"QUEEN_RAFT_PEERS", "1=10.0.0.1:7400/10.0.0.1:6632"}};
  const Variables peer_token{{"QUEEN_RAFT_TOKEN", kSecret}};
};

TEST_F(Exposure, NoPortIsOpenByDefault) {
  EXPECT_THAT(open_with(kafka), IsEmpty());
}

TEST_F(Exposure, EachPortBeyondLoopbackIsOpenWithoutItsCredential) {
  EXPECT_THAT(open_with(everywhere + kafka + cluster),
              ElementsAre("the HTTP port listens on 0.0.0.0 without authentication",
                          "the Kafka port listens on 0.0.0.0 without authentication",
                          "the peer port listens on 10.0.0.1:7400 without authentication"));
}

TEST_F(Exposure, NoPortIsOpenWithCredentials) {
  EXPECT_THAT(open_with(everywhere + kafka + cluster + peer_token + jwt), IsEmpty());
  EXPECT_THAT(open_with(everywhere + kafka + cluster + peer_token + proxy), IsEmpty());
}

TEST_F(Exposure, OnlyALoopbackAddressCountsAsClosed) {
  for (const char* address : {"::", "10.0.0.7", "queen.example", "127.example.com"})
    EXPECT_EQ(open_with({{"QUEEN_BIND_ADDR", address}}).size(), 1U) << address;
  for (const char* address : {"127.0.0.1", "::1", "localhost"})
    EXPECT_THAT(open_with({{"QUEEN_BIND_ADDR", address}}), IsEmpty()) << address;
}

TEST_F(Exposure, AnOpenPeerPortBesideAuthenticationIsRefused) {
  const Variables on_loopback{{"QUEEN_RAFT_LISTEN", "127.0.0.1:7400"}};
  EXPECT_THAT(error_of(cluster + jwt), StartsWith("QUEEN_RAFT_TOKEN is not set"));
  EXPECT_THAT(error_of(cluster + proxy), StartsWith("QUEEN_RAFT_TOKEN is not set"));
  EXPECT_EQ(error_of(cluster + jwt + on_loopback), "");
}

TEST_F(Exposure, AnOpenBrokerPortBesideTheProxyMustBeChosen) {
  EXPECT_THAT(error_of(everywhere + proxy + proxy_port), HasSubstr("bypasses the proxy"));
  EXPECT_EQ(error_of(everywhere + proxy + proxy_port + jwt), "");
  EXPECT_THAT(open_with(everywhere + proxy + proxy_port + jwt_off), ElementsAre(StartsWith("the HTTP port")));
}

TEST_F(Exposure, SettingsOfAuthenticationNeedAnExplicitChoice) {
  const Variables asking{{"JWT_SECRET", kSecret},
                         {"JWT_JWKS_URL", "https://login.example/keys"},
                         {"JWT_AUDIENCE", "queen"},
                         {"QUEEN_OIDC_CLIENT_ID", "queen"},
                         {"QUEEN_ACCESS_DEFAULT", "nothing"},
                         {"QUEEN_PROXY_JWT_SECRET", kSecret}};
  for (const auto& [name, value] : asking) {
    const Variables alone{{name, value}};
    EXPECT_THAT(error_of(alone), StartsWith(name));
    EXPECT_EQ(error_of(alone + jwt_off), "") << name;
  }
}

TEST_F(Exposure, AShortSecretIsRefused) {
  const Variables tenant{{"QUEEN_PROXY_BOOTSTRAP_TENANT", "acme"}};
  const auto error_with = [&](const char* name, std::string value) {
    return error_of(Variables{{name, std::move(value)}} + jwt + proxy + tenant + cluster + peer_token);
  };
  EXPECT_THAT(error_with("JWT_SECRET", std::string(31, 'x')), StartsWith("JWT_SECRET has 31 bytes"));
  EXPECT_THAT(error_with("QUEEN_RAFT_TOKEN", std::string(15, 'x')), HasSubstr("at least 16"));
  EXPECT_THAT(error_with("QUEEN_PROXY_CP_TOKEN", "x"), HasSubstr("at least 16"));
  EXPECT_THAT(error_with("QUEEN_PROXY_BOOTSTRAP_API_KEY", "qk_x"), HasSubstr("at least 19"));
  EXPECT_EQ(error_with("QUEEN_RAFT_TOKEN", std::string(16, 'x')), "");
}

TEST_F(Exposure, AClusterThatIsUpgradedCanKeepItsUnsafeSettings) {
  const Variables allowed{{"QUEEN_ALLOW_UNSAFE_SETTINGS", "true"}};
  EXPECT_THAT(open_with(cluster + jwt + allowed), ElementsAre(StartsWith("the peer port")));
}

}  // namespace
}  // namespace queen::app::exposure_test
