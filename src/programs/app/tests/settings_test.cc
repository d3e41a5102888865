#include "app/settings.h"

#include <gtest/gtest.h>

#include <fstream>
#include <map>
#include <sstream>

#include "config/report.h"
#include "support/source_dir.h"

namespace queen::app::settings_test {
namespace {

using Environment = config::Variables;

struct Parsed : NodeSettings {
  std::vector<config::Warning> warnings;
  std::string summary;
};

Result<Parsed> read(const Environment& environment, std::uint64_t memory_mb = 65'536) {
  config::Reader in({.environment = environment});
  auto settings = read_settings(in, {"host-4", 2, memory_mb << 20});
  if (!settings) return settings.error();
  return Parsed{*std::move(settings), in.warnings(), config::as_effective_values(config::sections_of(in))};
}

std::vector<config::Section> declared() {
  config::Reader in;
  EXPECT_TRUE(read_settings(in, {}));
  EXPECT_TRUE(in.warnings().empty());
  return config::sections_of(in);
}

std::string error_of(const Environment& environment) {
  const auto settings = read(environment);
  return settings ? "" : settings.error().what;
}

TEST(NodeSettings, GeneratedDocumentationIsCurrent) {
  std::ifstream file(source_dir() + "/docs/reference/configuration.md");
  std::stringstream text;
  text << file.rdbuf();
  EXPECT_EQ(text.str(), config::as_markdown(declared()))
      << "run `queen --settings-markdown > docs/reference/configuration.md`";
}

TEST(NodeSettings, EachHasADistinctNameAndAHelpSentence) {
  std::map<std::string_view, int> seen;
  for (const auto& section : declared()) {
    EXPECT_FALSE(section.heading.empty());
    for (const auto& setting : section.settings) {
      EXPECT_EQ(++seen[setting.name], 1) << setting.name;
      EXPECT_TRUE(setting.help.ends_with('.')) << setting.name;
    }
  }
}

TEST(NodeSettings, AnErrorInAnySettingDoesNotStopTheOthersFromBeingDeclared) {
  config::Reader all;
  ASSERT_TRUE(read_settings(all, {}));
  for (const auto& setting : all.settings()) {
    config::Reader in({.environment = {{std::string(setting.name), "?"}},
                       .file = {{"JWT_ENABLED", "1"},
                                {"QUEEN_PROXY_EMBEDDED", "1"},
                                {"QUEEN_S3_EMBEDDED", "1"},
                                {"QUEEN_S3_QUEUES", "q"}}});
    EXPECT_FALSE(read_settings(in, {}));
    EXPECT_EQ(in.settings().size(), all.settings().size()) << setting.name;
  }
}

TEST(NodeSettings, ALakeDirectoryTurnsOnASinkWhoseDefaultsCanBeChanged) {
  const auto settings = read({{"QUEEN_LAKE_DIR", "/absent/x/../data-lake/"},
                              {"QUEEN_RAFT_DIR", "/absent/data"},
                              {"QUEEN_S3_MAX_WINDOW_MS", "700"},
                              {"QUEEN_S3_REGISTRY_URL", "http://registry"}});
  ASSERT_TRUE(settings) << settings.error().what;
  const sink::UnitSettings& unit = settings->sink.value().environment.value();
  EXPECT_EQ(unit.bucket, "/absent/data-lake");
  EXPECT_EQ(unit.start, sink::StartFrom::earliest);
  EXPECT_EQ(unit.max_window_us, 700'000);
  EXPECT_TRUE(unit.maintenance);
  EXPECT_TRUE(unit.decodes("any"));
}

TEST(NodeSettings, ErrorsNameVariableAndValue) {
  const std::vector<std::pair<Environment, std::string>> cases = {
      {{{"QUEEN_BIND_ADDR", "0.0.0.0:7000"}}, "QUEEN_BIND_ADDR=0.0.0.0:7000"},
      {{{"QUEEN_BIND_ADDR", ""}}, "QUEEN_BIND_ADDR="},
      {{{"QUEEN_TENANCY_HEADER", "1"}}, "QUEEN_KV_TRUSTED_PROXY"},
      {{{"QUEEN_RAFT_PEERS", "1=a:1/a:2"}}, "QUEEN_RAFT_PEERS=1=a:1/a:2"},
      {{{"QUEEN_RAFT_REPLICATOR", "paper"}}, "QUEEN_RAFT_REPLICATOR=paper"},
      {{{"QUEEN_RAFT_NODE_ID", "0"}}, "QUEEN_RAFT_NODE_ID=0"},
      {{{"QUEEN_S3_EMBEDDED", "perhaps"}}, "QUEEN_S3_EMBEDDED=perhaps"},
      {{{"QUEEN_S3_EMBEDDED", "true"}, {"QUEEN_S3_PARTITIONS", "a"}}, "QUEEN_S3_PARTITIONS"},
  };
  for (const auto& [environment, wanted] : cases) {
    EXPECT_NE(error_of(environment).find(wanted), std::string::npos)
        << wanted << " in: " << error_of(environment);
  }
}

TEST(NodeSettings, MetricsIntervalIsAtLeastASecond) {
  EXPECT_FALSE(read({{"METRICS_FLUSH_MS", "500"}}));
  const auto taken = read({{"METRICS_FLUSH_MS", "1000"}, {"HOSTNAME", "node-7"}});
  ASSERT_TRUE(taken);
  EXPECT_EQ(taken->broker.metrics.flush_us, 1'000'000);
  EXPECT_TRUE(taken->warnings.empty());
  EXPECT_EQ(taken->api.node_name, "node-7");
  EXPECT_EQ(read({})->broker.metrics.flush_us, 60'000'000);
}

TEST(NodeSettings, EncryptionKeyIsReadOnceAndNeverQuoted) {
  const std::string key(64, '5');
  const auto set = read({{"QUEEN_ENCRYPTION_KEY", ' ' + key}});
  ASSERT_TRUE(set.has_value());
  EXPECT_NE(set->cipher, nullptr);
  EXPECT_EQ(set->api.cipher, set->cipher.get());
  EXPECT_EQ(set->broker.cipher, set->cipher.get());
  EXPECT_NE(set->summary.find("QUEEN_ENCRYPTION_KEY=<set:64 chars>"), std::string::npos);
  EXPECT_EQ(set->summary.find(key), std::string::npos);
  for (const char* blank : {"", "  "}) {
    const auto unset = read({{"QUEEN_ENCRYPTION_KEY", blank}});
    ASSERT_TRUE(unset.has_value());
    EXPECT_EQ(unset->cipher, nullptr);
    EXPECT_NE(unset->summary.find("QUEEN_ENCRYPTION_KEY=<unset>"), std::string::npos);
  }
  const std::string why = error_of({{"QUEEN_ENCRYPTION_KEY", key + "5"}});
  EXPECT_NE(why.find("QUEEN_ENCRYPTION_KEY"), std::string::npos);
  EXPECT_EQ(why.find("5555"), std::string::npos) << why;
}

TEST(NodeSettings, SummaryMasksTheClusterToken) {
  const auto settings = read({{"QUEEN_RAFT_TOKEN", "do-not-show"}});
  ASSERT_TRUE(settings);
  const std::string& summary = settings->summary;
  EXPECT_NE(summary.find("QUEEN_RAFT_TOKEN=<set:11 chars>"), std::string::npos);
  EXPECT_EQ(summary.find("do-not-show"), std::string::npos);
}

TEST(NodeSettings, ValidatesSinkSettingsOnlyWhenEnabled) {
  EXPECT_TRUE(read({{"QUEEN_S3_EMBEDDED", "false"}, {"QUEEN_S3_MAX_WINDOW_MS", "50"}}));
  const Environment on = {{"QUEEN_S3_EMBEDDED", "true"},     {"QUEEN_S3_QUEUES", "orders"},
                          {"QUEEN_S3_ENDPOINT", "http://h"}, {"QUEEN_S3_REGION", "r"},
                          {"QUEEN_S3_BUCKET", "lake"},       {"QUEEN_S3_ACCESS_KEY", "k"},
                          {"QUEEN_S3_SECRET_KEY", "s"}};
  EXPECT_TRUE(read(on)) << error_of(on);
  auto bad = on;
  bad["QUEEN_S3_MAX_WINDOW_MS"] = "50";
  EXPECT_TRUE(error_of(bad).starts_with("QUEEN_S3_EMBEDDED=true: QUEEN_S3_MAX_WINDOW_MS=50 "));
  EXPECT_NE(error_of(bad).find("100..=86400000"), std::string::npos);
  bad["PORT"] = "x";
  EXPECT_TRUE(error_of(bad).starts_with("PORT=x "));
}

TEST(NodeSettings, DefaultTimeoutOverridesLegacyName) {
  EXPECT_EQ(read({{"POP_DEFAULT_TIMEOUT_MS", "9000"}})->api.default_timeout_ms, 9000);
  EXPECT_EQ(read({{"DEFAULT_TIMEOUT", "1500"}, {"POP_DEFAULT_TIMEOUT_MS", "9000"}})->api.default_timeout_ms,
            1500);
}

TEST(NodeSettings, SubscriptionModeAcceptsAliases) {
  using Mode = machine::Subscription::Mode;
  EXPECT_EQ(read({})->api.default_subscription, Mode::fresh);
  EXPECT_EQ(read({{"DEFAULT_SUBSCRIPTION_MODE", " New-Only "}})->api.default_subscription, Mode::fresh);
  EXPECT_EQ(read({{"DEFAULT_SUBSCRIPTION_MODE", "all"}})->api.default_subscription, Mode::all);
}

TEST(NodeSettings, OrdinalNodeIdComesFromTheHostName) {
  EXPECT_TRUE(read({{"QUEEN_RAFT_NODE_ID", "ordinal"}}));
  EXPECT_NE(error_of({{"QUEEN_RAFT_NODE_ID", "ordinal"}, {"HOSTNAME", "broker"}}).find("QUEEN_RAFT_NODE_ID"),
            std::string::npos);
}

TEST(NodeSettings, WarnsAboutUnknownVariables) {
  const auto settings = read({{"QUEEN_RAFT_DIRECTORY", "/x"}});
  ASSERT_TRUE(settings);
  ASSERT_EQ(settings->warnings.size(), 1U);
  EXPECT_EQ(settings->warnings[0].name, "QUEEN_RAFT_DIRECTORY");
}

TEST(NodeSettings, DedupBudgetFollowsTheMemoryLimitUnlessItIsSet) {
  EXPECT_EQ(read({}, 8192)->broker.dedup.bytes_max >> 20, 384U);
  EXPECT_EQ(read({{"QUEEN_DEDUP_MEMORY_MB", "0"}}, 512)->broker.dedup.bytes_max >> 20, 128U);
  EXPECT_EQ(read({{"QUEEN_MEMORY_LIMIT_MB", "256"}}, 8192)->broker.dedup.bytes_max >> 20, 64U);
  EXPECT_EQ(read({{"QUEEN_DEDUP_MEMORY_MB", "1000"}}, 512)->broker.dedup.bytes_max >> 20, 1000U);
}

TEST(NodeSettings, RecentMessagesFollowTheMemoryLimitUnlessTheyAreSet) {
  EXPECT_EQ(read({}, 8192)->broker.recent_bytes_max >> 20, 32U);
  EXPECT_EQ(read({}, 256)->broker.recent_bytes_max >> 20, 8U);
  EXPECT_EQ(read({{"QUEEN_RECENT_MESSAGES_MB", "0"}}, 256)->broker.recent_bytes_max, 0U);
}

TEST(NodeSettings, ScalesOnlyTheBuffersThatAreNotSet) {
  const auto settings =
      read({{"QUEEN_S3_EMBEDDED", "true"}, {"QUEEN_HTTP_BODY_BUDGET_MB", "256"}}, 512).value();
  EXPECT_EQ(settings.sink->node.memory_bytes >> 20, 128U);
  EXPECT_EQ(settings.api.ephemeral.node_bytes_max >> 20, 64);
  EXPECT_EQ(settings.http.body_budget_bytes >> 20, 256U);
  EXPECT_EQ(settings.broker.responses->bytes_max() >> 20, 32U);
  EXPECT_EQ(settings.broker.responses, settings.api.responses);
}

TEST(NodeSettings, ARequestMayUseAShareOfTheMemoryAndAlwaysFitsTheLargestBody) {
  const auto limits_mib = [](std::uint64_t memory_mib) {
    const auto settings = read({{"QUEEN_PROXY_EMBEDDED", "true"}}, memory_mib).value();
    return std::vector{settings.http.request_bytes_max >> 20, settings.http.tenant_request_bytes_max >> 20};
  };
  EXPECT_EQ(limits_mib(256), (std::vector<std::uint64_t>{136, 40}));
  EXPECT_EQ(limits_mib(2048), (std::vector<std::uint64_t>{512, 256}));
  EXPECT_EQ(limits_mib(65'536), (std::vector<std::uint64_t>{1024, 512}));
}

// The settings of node 2 of 2, with `changes`.
Environment node_two(Environment changes = {}) {
  changes.insert({{"QUEEN_RAFT_REPLICATOR", "raft"},
                  {"QUEEN_RAFT_NODE_ID", "ordinal"},
                  {"HOSTNAME", "queen-1"},
                  {"QUEEN_BIND_ADDR", "b"},
                  {"QUEEN_RAFT_PEERS", " 2=b:7402/b:6632 , 1=[::1]:7401/a:6632"}});
  return changes;
}

TEST(ClusterSettings, ReadsThePeerListAndDerivesTheListenAddress) {
  const auto settings =
      read(node_two({{"QUEEN_RAFT_TOKEN", "a secret of the cluster"}, {"QUEEN_RAFT_LOG_CACHE_MB", "3"}}));
  ASSERT_TRUE(settings) << settings.error().what;
  EXPECT_EQ(settings->broker.raft->self, NodeId{2});
  ASSERT_EQ(settings->broker.raft->peers.size(), 2U);
  EXPECT_EQ(settings->broker.raft->peers[0].raft_address, "[::1]:7401");
  EXPECT_EQ(settings->broker.raft->peers[1].http_address, "b:6632");
  EXPECT_EQ(settings->broker.raft->cache_bytes_max, 3U << 20);
  EXPECT_EQ(settings->transport->listen, "b:7402");
  EXPECT_EQ(settings->transport->token, "a secret of the cluster");
  EXPECT_GT(settings->transport->message_bytes_max, (256U + 96U) << 20);
  EXPECT_TRUE(settings->warnings.empty());
}

TEST(ClusterSettings, ASingleVoterHasNoPeerPort) {
  const auto settings = read({{"QUEEN_RAFT_REPLICATOR", " OpenRaft "}});
  ASSERT_TRUE(settings);
  EXPECT_TRUE(settings->broker.raft);
  EXPECT_FALSE(settings->transport);
}

TEST(ClusterSettings, ErrorsNameVariableAndReason) {
  const std::vector<std::tuple<std::string, std::string, std::string>> cases = {
      {"QUEEN_RAFT_PEERS", "2=b:1", "the item '2=b:1'"},
      {"QUEEN_RAFT_PEERS", "b:1/b:2", "the item"},
      {"QUEEN_RAFT_PEERS", "0=a:1/a:2,2=b:1/b:2", "the item '0="},
      {"QUEEN_RAFT_PEERS", "2=b/b:2", "the item"},
      {"QUEEN_RAFT_PEERS", "2=b:65536/b:2", "the item"},
      {"QUEEN_RAFT_PEERS", "2=b:1/", "the item"},
      {"QUEEN_RAFT_PEERS", "2=a:1/a:2,2=b:1/b:2", "node 2 twice"},
      {"QUEEN_RAFT_PEERS", "1=a:1/a:2,2=a:1/b:2", "a:1 to two nodes"},
      {"QUEEN_RAFT_PEERS", "1=a:1/a:2", "does not list this node"},
      {"QUEEN_RAFT_LISTEN", "7400", "host:port"},
      {"QUEEN_RAFT_FORCE_RECOVER", "2", "queenctl cluster recover"},
      {"QUEEN_RAFT_FORCE_RECOVER_GROUPS", "0", "queenctl cluster recover"},
      {"QUEEN_RAFT_JOIN_ADDR", "a:7400,b", "the item 'b'"},
      {"QUEEN_RAFT_STANDBY", "true", "requires --join"},
      {"QUEEN_RAFT_ELECTION_MS", "199", "twice"},
      {"QUEEN_RAFT_TLS_CERT", "node.pem", "QUEEN_RAFT_TLS_KEY is not set"}};
  for (const auto& [name, value, reason] : cases) {
    const auto settings = read(node_two({{name, value}}));
    ASSERT_FALSE(settings) << name << '=' << value;
    EXPECT_NE(settings.error().what.find(name), std::string::npos) << settings.error().what;
    EXPECT_NE(settings.error().what.find(reason), std::string::npos) << settings.error().what;
  }
  EXPECT_FALSE(read({{"QUEEN_RAFT_REPLICATOR", "raft"}, {"QUEEN_RAFT_JOIN", "on"}}));
}

TEST(ClusterSettings, WarnsIfClientsAreSentToAnAddressThatTheNodeDoesNotBind) {
  Environment environment = node_two();
  environment.erase("QUEEN_BIND_ADDR");
  const auto settings = read(environment);
  ASSERT_EQ(settings->warnings.size(), 1U);
  EXPECT_EQ(settings->warnings[0].name, "QUEEN_BIND_ADDR");
}

TEST(ClusterSettings, LocalReplicatorIgnoresNothingSilently) {
  EXPECT_FALSE(read({{"QUEEN_RAFT_JOIN", "true"}}));
  EXPECT_FALSE(read({{"QUEEN_RAFT_FORCE_RECOVER", "1"}}));
  const auto settings = read({{"QUEEN_RAFT_TOKEN", "a secret"}, {"QUEEN_RAFT_LOG_KEEP", "5"}});
  ASSERT_TRUE(settings);
  EXPECT_FALSE(settings->broker.raft);
  ASSERT_EQ(settings->warnings.size(), 2U);
  EXPECT_EQ(settings->warnings[0].value, "");
  EXPECT_EQ(settings->warnings[1].name, "QUEEN_RAFT_LOG_KEEP");
}

}  // namespace
}  // namespace queen::app::settings_test
