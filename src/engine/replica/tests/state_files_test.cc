// Tests the files in raft/.
#include "replica/raft/state_files.h"

#include <gtest/gtest.h>

#include "support/ram_disk.h"

namespace queen::replica::state_files_test {
namespace {

class StateFilesTest : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(disk_.make_dirs("/data/raft"));
    for (const char* directory : {"/", "/data"}) ASSERT_TRUE(disk_.sync_dir(directory));
  }
  const SavedState state_{NodeId{2}, UINT64_MAX, {14, NodeId{3}, EntryIndex{90}}};
  disk::RamDisk disk_;
};

TEST_F(StateFilesTest, SavedValuesSurviveAPowerLoss) {
  EXPECT_FALSE(load_state(disk_, "/data").value());
  EXPECT_EQ(load_purged(disk_, "/data").value().value, 0U);
  ASSERT_TRUE(save_state(disk_, "/data", state_));
  ASSERT_TRUE(save_purged(disk_, "/data", EntryIndex{77}));
  disk_.crash();
  const SavedState loaded = load_state(disk_, "/data").value().value();
  EXPECT_EQ(loaded.node, state_.node);
  EXPECT_EQ(loaded.directory_id, state_.directory_id);
  EXPECT_EQ(loaded.hard, state_.hard);
  EXPECT_EQ(load_purged(disk_, "/data").value().value, 77U);
}

TEST_F(StateFilesTest, HasVersion2OnlyWhileTheNodeIsInDoubt) {
  SavedState state = state_;
  for (const Doubt doubt : {Doubt{14, EntryIndex{95}}, Doubt{}}) {
    state.hard.doubt = doubt;
    ASSERT_TRUE(save_state(disk_, "/data", state));
    EXPECT_EQ(load_state(disk_, "/data").value().value().hard, state.hard);
    EXPECT_TRUE(disk_.files()
                    .at("/data/raft/state.json")
                    .starts_with(doubt.term == 0 ? R"({"version":1,)" : R"({"version":2,)"));
  }
}

TEST_F(StateFilesTest, EveryFlippedBitIsRefused) {
  ASSERT_TRUE(save_state(disk_, "/data", state_));
  const Bytes good = disk::read_file(disk_, "/data/raft/state.json", 4096).value();
  for (std::size_t bit = 0; bit < 8 * good.size(); ++bit) {
    Bytes bad = good;
    bad[bit / 8] = static_cast<char>(bad[bit / 8] ^ (1 << (bit % 8)));
    ASSERT_TRUE(disk::replace_file(disk_, "/data/raft/state.json", bad));
    const auto loaded = load_state(disk_, "/data");
    ASSERT_FALSE(loaded) << bad;
    EXPECT_EQ(loaded.error().code, Errc::corrupt);
  }
}

}  // namespace
}  // namespace queen::replica::state_files_test
