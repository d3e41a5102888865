// Verification of the checkpoint file without LMDB and without a node.
#include "store/checkpoint/verify.h"

#include <gtest/gtest.h>

#include <fstream>
#include <map>

#include "store/schema/tables.h"
#include "store/tests/lmdb_test_util.h"

namespace queen::store::verify_test {
namespace {

struct Outcome {
  FindingList found;
  StoreFileInfo info;
  std::map<std::string, std::size_t> rows;  // valid rows per table
};

Outcome verify(const TempCheckpointDir& folder) {
  Outcome out;
  auto info = verify_store_file(folder.store(), out.found, [&](const StoredRow& row) {
    ++out.rows[std::string(name_of(row.keyspace))];
  });
  EXPECT_TRUE(info) << info.error().what;
  if (info) out.info = *info;
  return out;
}

class VerifyStore : public ::testing::Test {
 protected:
  void SetUp() override {
    auto file = open_small(folder_);
    ASSERT_TRUE(file) << file.error().what;
    for (int i = 0; i < 300; ++i)
      store_.put(Keyspace::queues, kQueues.key("tenant", "queue-" + std::to_string(i)),
                 encode_row(QueueRow{}));
    KvRow big;
    big.value = Bytes(9000, 'b');
    store_.put(Keyspace::kv, kKv.key("tenant", "ns", "big"), encode_row(big));
    ASSERT_TRUE((*file)->write(store_.take_delta()));
  }
  void flip(std::size_t at) {
    std::fstream file(folder_.file(), std::ios::in | std::ios::out | std::ios::binary);
    file.seekg(static_cast<std::streamoff>(at));
    const char byte = static_cast<char>(file.get() ^ 1);
    file.seekp(static_cast<std::streamoff>(at));
    file.put(byte);
  }
  std::string bytes() const {
    std::ifstream file(folder_.file(), std::ios::binary);
    return {std::istreambuf_iterator<char>(file), {}};
  }
  // Corrupts every occurrence of `text`, including those in stale pages.
  void flip_every(const std::string& text) {
    const std::string all = bytes();
    for (auto at = all.find(text); at != std::string::npos; at = all.find(text, at + 1)) flip(at);
  }

  TempCheckpointDir folder_;
  Store store_;
};

TEST_F(VerifyStore, VisitsEveryRowOfValidFile) {
  const auto before = bytes();
  const auto seen = verify(folder_);
  EXPECT_TRUE(seen.found.all.empty());
  EXPECT_TRUE(seen.info.complete);
  EXPECT_EQ(seen.rows.at("queues"), 300u);
  EXPECT_EQ(seen.rows.at("kv"), 1u);
  EXPECT_TRUE(bytes() == before);
}

TEST_F(VerifyStore, MissingFileIsNotCorruption) {
  std::filesystem::remove(folder_.file());
  const auto seen = verify(folder_);
  EXPECT_TRUE(seen.found.all.empty());
  EXPECT_FALSE(seen.info.exists);
  EXPECT_FALSE(std::filesystem::exists(folder_.file()));
}

// Startup stops at the first corrupt row; verification continues.
TEST_F(VerifyStore, ReportsCorruptRowsAndVisitsTheRest) {
  flip_every(Bytes("queue-17\0", 9));
  flip_every("queue-205");
  const auto seen = verify(folder_);
  ASSERT_GE(seen.found.all.size(), 2u);
  for (const auto& finding : seen.found.all) {
    EXPECT_EQ(name_of(finding.kind), "damaged_row");
    EXPECT_EQ(finding.boot, Boot::refused);
    EXPECT_EQ(finding.keyspace, "queues");
  }
  EXPECT_EQ(seen.rows.at("queues"), 298u);
  EXPECT_FALSE(seen.info.complete);
}

TEST_F(VerifyStore, ACorruptPageHidesOnlyItsOwnRows) {
  const std::string all = bytes();
  const std::size_t page = all.find("queue-250") / 4096 * 4096;
  flip(page);  // corrupts the page number
  const auto seen = verify(folder_);
  ASSERT_FALSE(seen.found.all.empty());
  EXPECT_EQ(name_of(seen.found.all.front().kind), "damaged_checkpoint");
  EXPECT_EQ(seen.found.all.front().position, page);
  EXPECT_GT(seen.rows.at("queues"), 200u);
  EXPECT_LT(seen.rows.at("queues"), 300u);
}

TEST(CheckRow, RejectsKeysAndValuesOfOtherTables) {
  EXPECT_TRUE(check_row(Keyspace::queues, kQueues.key("t", "q"), encode_row(QueueRow{})));
  EXPECT_FALSE(check_row(Keyspace::queues, "t", encode_row(QueueRow{})));
  EXPECT_FALSE(check_row(Keyspace::queues, kQueues.key("t", "q"), encode_row(KvRow{})));
  EXPECT_FALSE(check_row(Keyspace::timers_due, kTimersDue.key(1, "t", "q", "k"), "x"));
  EXPECT_FALSE(check_row(Keyspace::meta, meta_qlog_files({3}), encode_meta_u32_list({2, 1})));
  EXPECT_TRUE(check_row(Keyspace::meta, meta_qlog_files({3}), encode_meta_u32_list({1, 2})));
}

}  // namespace
}  // namespace queen::store::verify_test
