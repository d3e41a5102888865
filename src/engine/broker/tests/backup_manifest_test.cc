#include <gtest/gtest.h>

#include <fstream>

#include "broker/backup/manifest.h"
#include "support/source_dir.h"

namespace queen::broker {
namespace {

TEST(BackupManifestCodec, WritesAndReadsGoldenV2) {
  std::string golden;
  std::ifstream(source_dir() + "/tests/golden/backup/manifest-v2.json") >> golden;
  const GroupSnapshot snapshot{
      EntryIndex{9}, 7, 16, {{"qlog/q0/r00000001.qlog", 32}, {"store/data.mdb", 65536}}};
  BackupManifest part{1'767'225'600'000'123, TenantGroups(5, 3), {snapshot}, 2};
  part.tenants.pin("00000000-0000-0000-0000-0000000000aa", 3);
  EXPECT_EQ(encode_backup_manifest(part), golden);

  const auto read = decode_backup_manifest(golden);
  ASSERT_TRUE(read) << read.error().what;
  EXPECT_EQ(encode_backup_manifest(*read), golden);
}

BackupManifest part_of(const TenantGroups& tenants, std::size_t first_group, std::size_t groups = 1) {
  const GroupSnapshot snapshot{
      .index = EntryIndex{9}, .term = 7, .data_version = 16, .files = {{"store/data.mdb", 100}}};
  return {.tenants = tenants, .groups = std::vector(groups, snapshot), .first_group = first_group};
}

TEST(BackupManifestCodec, APartWithoutPlacementHasAFormatOfItsOwn) {
  const std::string text = encode_backup_manifest(part_of(TenantGroups(3), 2));
  EXPECT_TRUE(text.starts_with(R"({"format":3,)")) << text;

  const auto read = decode_backup_manifest(text);
  ASSERT_TRUE(read) << read.error().what;
  EXPECT_EQ(read->tenants, TenantGroups(3));
  EXPECT_EQ(read->missing_groups(), (std::vector<std::size_t>{0, 1}));
}

TEST(BackupManifestCodec, ReadsAllGroupsFromOneManifest) {
  const std::string text = encode_backup_manifest(part_of(TenantGroups(3), 0, 3));
  EXPECT_TRUE(text.starts_with(R"({"format":1,)")) << text;

  const auto read = decode_backup_manifest(text);
  ASSERT_TRUE(read) << read.error().what;
  EXPECT_EQ(read->tenants, TenantGroups(3));
  EXPECT_TRUE(read->missing_groups().empty());
}

TEST(BackupManifestParts, SkippedGroupsAreMissing) {
  const TenantGroups tenants(5, 3);
  BackupManifest whole;
  ASSERT_TRUE(whole.append(part_of(tenants, 1)));
  ASSERT_TRUE(whole.append(part_of(tenants, 3)));

  EXPECT_EQ(whole.missing_groups(), (std::vector<std::size_t>{0, 2, 4}));
  EXPECT_EQ(whole.bytes(), 200U);
}

TEST(BackupManifestParts, RefusesAnEarlierGroupAndAnotherCluster) {
  const TenantGroups tenants(5, 3);
  BackupManifest whole;
  ASSERT_TRUE(whole.append(part_of(tenants, 2)));

  EXPECT_FALSE(whole.append(part_of(tenants, 1)));
  EXPECT_FALSE(whole.append(part_of(tenants, 2)));
  EXPECT_FALSE(whole.append(part_of(TenantGroups(5), 3)));
}

}  // namespace
}  // namespace queen::broker
