#include <gmock/gmock.h>

#include "app/settings.h"
#include "support/ram_disk.h"

namespace queen::app::group_settings_test {
namespace {

using broker::TenantGroups;
using ::testing::HasSubstr;
using Environment = config::Variables;

const std::string kTenant = "00000000-0000-0000-0000-0000000000aa";

Result<NodeSettings> node_of_three_groups(Environment environment) {
  environment.insert({{"QUEEN_RAFT_REPLICATOR", "raft"},
                      {"QUEEN_RAFT_GROUPS", "3"},
                      {"QUEEN_RAFT_PEERS", "1=[::1]:7400/a:1,2=b:7400/b:1"}});
  config::Reader in({.environment = environment});
  return read_settings(in, {});
}

TEST(GroupSettings, GivesEachGroupItsDirectoryAndSkips) {
  const auto node = node_of_three_groups({{"QUEEN_RAFT_APPLY_SKIP", "5, g2/7:0123456789ABCDEF"}});
  ASSERT_TRUE(node) << node.error().what;
  broker::Settings settings;
  settings.directory = "/data";
  settings.raft = node->broker.raft;
  EXPECT_EQ(broker_of_group(settings, node->groups, 0).directory, "/data");
  const broker::Settings last = broker_of_group(settings, node->groups, 2);
  EXPECT_EQ(last.directory, "/data/groups/g2");
  EXPECT_EQ(last.raft->peers[0].raft_address, "[::1]:7400");
  ASSERT_EQ(last.raft->apply_skip.size(), 1U);
  EXPECT_EQ(last.raft->apply_skip[0].index, EntryIndex{7});
  EXPECT_EQ(last.raft->apply_skip[0].digest, "0123456789abcdef");
}

TEST(GroupSettings, NeedsOnePortPerNode) {
  EXPECT_TRUE(node_of_three_groups({{"QUEEN_RAFT_PEERS", "1=a:65534/a:1,2=a:65535/a:2"}}));
}

TEST(GroupSettings, RejectsInvalidValues) {
  const std::vector<std::pair<std::string, std::string>> invalid = {
      {"QUEEN_RAFT_GROUPS", "0"},
      {"QUEEN_RAFT_GROUPS", "65"},
      {"QUEEN_RAFT_GROUPS", "two"},
      {"QUEEN_TENANT_GROUPS", kTenant},
      {"QUEEN_TENANT_GROUPS", kTenant + "=3"},
      {"QUEEN_TENANT_GROUPS", "acme=1"},
      {"QUEEN_TENANT_GROUPS", kTenant + "=1," + kTenant + "=2"},
      {"QUEEN_RAFT_APPLY_SKIP", "0"},
      {"QUEEN_RAFT_APPLY_SKIP", "g3/5"},
      {"QUEEN_RAFT_APPLY_SKIP", "5:"},
      {"QUEEN_RAFT_APPLY_SKIP", "5:0123456789abcdeg"}};
  for (const auto& [name, value] : invalid) {
    const auto node = node_of_three_groups({{name, value}});
    ASSERT_FALSE(node) << name << "=" << value;
    EXPECT_THAT(node.error().what, HasSubstr(name));
  }
}

// Data is placed by these values, so they must never change.
TEST(TenantGroups, HashesTenantsAndRecordsPinsAsDocumented) {
  TenantGroups groups(64);
  EXPECT_EQ(groups.group_of(kDefaultTenant), 37U);
  groups.pin(std::string(kDefaultTenant), 37);
  EXPECT_EQ(groups, TenantGroups(64));
  groups.pin(kTenant, 1);
  EXPECT_NE(groups.fingerprint(), TenantGroups(64).fingerprint());
  disk::RamDisk disk;
  ASSERT_TRUE(broker::claim_groups(disk, "/data", groups));
  EXPECT_EQ(
      disk::read_file(disk, "/data/groups.json", 4096).value(),
      R"({"version":1,"groups":64,"pins":{"00000000-0000-0000-0000-0000000000aa":1},"checksum":"e097cafbbdc08420"})"
      "\n");
}

TEST(TenantGroups, ACrashDuringTheFirstStartLeavesAUsableDirectory) {
  disk::RamDisk disk;
  SeededRandom random(1);
  disk.before_change([&] {
    const auto copy = disk.copy();
    copy->crash_any(random);
    const auto again = broker::claim_groups(*copy, "/data", TenantGroups(3));
    EXPECT_TRUE(again) << again.error().what;
  });
  ASSERT_TRUE(broker::claim_groups(disk, "/data", TenantGroups(3)));
  disk.before_change(nullptr);
  disk.crash();
  EXPECT_EQ(broker::load_tenant_groups(disk, "/data").value(), TenantGroups(3));
}

}  // namespace
}  // namespace queen::app::group_settings_test
