#include "app/cluster_settings.h"

#include <gtest/gtest.h>

#include <map>

namespace queen::app::cluster_settings_test {
namespace {

using Environment = std::map<std::string, std::string>;

Result<ClusterSettings> read(const Environment& environment) {
  const auto lookup = [&environment](std::string_view name) {
    const auto found = environment.find(std::string(name));
    return found == environment.end() ? std::nullopt : std::optional(found->second);
  };
  return read_cluster_settings(config::Values::read(config::engine_rows(), lookup).value(), "queen-1");
}

// The settings of node 2 of 2, with `changes`.
Environment node_two(Environment changes = {}) {
  changes.insert({{"QUEEN_RAFT_REPLICATOR", "raft"},
                  {"QUEEN_RAFT_NODE_ID", "ordinal"},
                  {"QUEEN_RAFT_PEERS", " 2=b:7402/b:6632 , 1=[::1]:7401/a:6632"}});
  return changes;
}

TEST(ClusterSettings, ReadsThePeerListAndDerivesTheListenAddress) {
  const auto settings = read(node_two({{"QUEEN_RAFT_TOKEN", "a secret"}, {"QUEEN_RAFT_LOG_CACHE_MB", "3"}}));
  ASSERT_TRUE(settings) << settings.error().what;
  EXPECT_EQ(settings->raft->self, NodeId{2});
  ASSERT_EQ(settings->raft->peers.size(), 2U);
  EXPECT_EQ(settings->raft->peers[0].raft_address, "[::1]:7401");
  EXPECT_EQ(settings->raft->peers[1].http_address, "b:6632");
  EXPECT_EQ(settings->raft->cache_bytes_max, 3U << 20);
  EXPECT_EQ(settings->transport->listen, "0.0.0.0:7402");
  EXPECT_EQ(settings->transport->token, "a secret");
  EXPECT_GT(settings->transport->message_bytes_max, (256U + 96U) << 20);
  EXPECT_TRUE(settings->warnings.empty());
}

TEST(ClusterSettings, ASingleVoterHasNoPeerPort) {
  const auto settings = read({{"QUEEN_RAFT_REPLICATOR", " OpenRaft "}});
  ASSERT_TRUE(settings);
  EXPECT_TRUE(settings->raft);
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
      {"QUEEN_RAFT_FORCE_RECOVER", "1", "this node's id, 2"},
      {"QUEEN_RAFT_FORCE_RECOVER", "true", "this node's id, 2"},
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

TEST(ClusterSettings, WarnsAboutAnUnprotectedPortBeyondLoopback) {
  EXPECT_EQ(read(node_two())->warnings.size(), 1U);
  EXPECT_EQ(read(node_two({{"QUEEN_RAFT_LISTEN", "127.example.com:7402"}}))->warnings.size(), 1U);
  EXPECT_TRUE(read(node_two({{"QUEEN_RAFT_LISTEN", "127.0.0.1:7402"}}))->warnings.empty());
}

TEST(ClusterSettings, LocalReplicatorIgnoresNothingSilently) {
  EXPECT_FALSE(read({{"QUEEN_RAFT_JOIN", "true"}}));
  EXPECT_FALSE(read({{"QUEEN_RAFT_FORCE_RECOVER", "1"}}));
  const auto settings = read({{"QUEEN_RAFT_TOKEN", "a secret"}, {"QUEEN_RAFT_LOG_KEEP", "5"}});
  ASSERT_TRUE(settings);
  EXPECT_FALSE(settings->raft);
  ASSERT_EQ(settings->warnings.size(), 2U);
  EXPECT_EQ(settings->warnings[0].value, "<set:8 chars>");
  EXPECT_EQ(settings->warnings[1].name, "QUEEN_RAFT_LOG_KEEP");
}

}  // namespace
}  // namespace queen::app::cluster_settings_test
