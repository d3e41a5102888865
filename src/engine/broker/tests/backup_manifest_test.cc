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

}  // namespace
}  // namespace queen::broker
