#include "broker/dedup/id_run.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "base/hash.h"
#include "base/ids.h"
#include "base/text.h"
#include "broker/dedup/id_run.h"
#include "support/ram_disk.h"

namespace queen::broker::id_run_test {
namespace {

class IdRunFile : public ::testing::Test {
 protected:
  Bytes write(std::vector<std::uint64_t> keys, std::uint64_t salt = 9) {
    EXPECT_TRUE(disk_.make_dirs("/d"));
    ignore(disk_.remove_file(path_), "the first call has none");
    if (!std::ranges::is_sorted(keys)) std::ranges::sort(keys);
    RunWriter writer(disk_, path_, {7, 1, 2, salt});
    for (std::size_t i = 0; i < keys.size(); ++i) writer.add(IdEntry::of(keys[i], 3, i));
    EXPECT_TRUE(writer.finish());
    return disk::read_file(disk_, path_, 1 << 26).value();
  }
  bool reads_completely(BytesView bytes) {
    EXPECT_TRUE(disk::replace_file(disk_, path_, bytes));
    const auto run = IdRun::open(disk_, path_);
    if (!run) return false;
    RunCursor cursor(**run);
    while (cursor.valid()) cursor.advance();
    return cursor.status().has_value();
  }

  disk::RamDisk disk_;
  const std::string path_ = "/d/run";
  SeededRandom random_{1};
};

TEST_F(IdRunFile, EncodesAsTheFormatPageShows) {
  const Bytes bytes = write({0x1122334455667788});
  EXPECT_EQ(hex_lower(bytes.substr(0, 16)), "88776655443322110000000000000300");
  EXPECT_EQ(bytes.substr(16, 4072), Bytes(4072, '\0'));
  EXPECT_EQ(hex_lower(bytes.substr(4088)),
            "94e5c3be93772921"
            "5144445802000000070000000000000001000000000000000200000000000000"
            "0900000000000000010000008877665544332211"
            "030001000000000000003e00000052ecf2eccf335c22");
}

TEST_F(IdRunFile, ARunOfVersion1IsRejected) {
  const Bytes page = write({0x1122334455667788}, 0).substr(0, 4096);
  const auto footer = hex_decode(
      "5144445801000000070000000000000001000000000000000200000000000000"
      "030001000000000000002a0000000a757fdff26b5514");
  EXPECT_FALSE(reads_completely(page + footer.value()));
}

// The stride of the fences doubles after 4,096 pages, and again after 8,192.
TEST_F(IdRunFile, ASearchReadsAboutOnePage) {
  int reads = 0;
  disk_.on_call([&](disk::RamOp op) { reads += op == disk::RamOp::pread; });
  for (const std::size_t pages : {4'096, 4'097, 8'193}) {
    std::vector<std::uint64_t> keys(pages * 255);
    std::uint64_t last = 0;
    for (auto& key : keys) key = last += 1 + random_.next() % (UINT64_MAX / keys.size());
    write(keys);
    const auto run = IdRun::open(disk_, path_).value();
    EXPECT_LE(run->info().fences.size(), 4'096U);
    reads = 0;
    for (int search = 0; search < 1'000; ++search) {
      const std::size_t wanted = search == 0 ? keys.size() - 1 : random_.next() % keys.size();
      const RunCursor cursor(*run, keys[wanted]);
      ASSERT_TRUE(cursor.valid());
      ASSERT_EQ(cursor.entry().offset(), wanted) << pages;
    }
    EXPECT_LT(reads, 1'200) << pages;
  }
}

// Sizes around a page of 255 entries and with two pages per fence; uniform keys and keys that are mostly
// equal.
TEST_F(IdRunFile, ACursorStartsAtTheFirstEntryOfItsKey) {
  for (const std::size_t size : {0, 1, 255, 256, 510, 20'000, 4'100 * 255}) {
    for (const bool uniform : {true, false}) {
      std::vector<std::uint64_t> keys(size);
      for (auto& key : keys) key = uniform || random_.next() % 50 == 0 ? random_.next() : random_.next() % 3;
      write(keys);
      std::ranges::sort(keys);
      const auto run = IdRun::open(disk_, path_).value();
      std::vector<std::uint64_t> wanted{0, 1, 2, 3, UINT64_MAX};
      for (std::size_t i = 254; i < size; i += 255) wanted.insert(wanted.end(), {keys[i], keys[i] + 1});
      for (const std::uint64_t key : wanted) {
        const RunCursor cursor(*run, key);
        const auto first = static_cast<std::size_t>(std::ranges::lower_bound(keys, key) - keys.begin());
        ASSERT_EQ(cursor.valid() ? cursor.entry().offset() : size, first) << size << " " << key;
      }
    }
  }
}

TEST_F(IdRunFile, EveryChangedByteAndEveryTruncationIsDetected) {
  const Bytes bytes = write({1, 2, 3});
  ASSERT_TRUE(reads_completely(bytes));
  for (std::size_t at = 0; at < bytes.size(); ++at) {
    Bytes changed = bytes;
    changed[at] ^= 1;
    EXPECT_FALSE(reads_completely(changed)) << at;
    EXPECT_FALSE(reads_completely(bytes.substr(0, at))) << at;
  }
}

TEST_F(IdRunFile, APageWithAnotherSaltOrFirstKeyIsDetected) {
  const Bytes footer = write({1, 2, 3}).substr(4096);
  EXPECT_TRUE(reads_completely(write({1, 2, 3}).substr(0, 4096) + footer));
  EXPECT_FALSE(reads_completely(write({1, 2, 4}, 10).substr(0, 4096) + footer));
  EXPECT_FALSE(reads_completely(write({0, 2, 3}).substr(0, 4096) + footer));
}

TEST(IdFilter, HasEveryKeyAndFewOthersAtTwoBytesPerKey) {
  constexpr int kKeys = 100'000;
  IdFilter filter(2 * kKeys);
  SeededRandom added(1), repeated(1), others(2);
  for (int i = 0; i < kKeys; ++i) filter.add(added.next());
  int false_positives = 0;
  for (int i = 0; i < kKeys; ++i) {
    ASSERT_TRUE(filter.may_contain(repeated.next()));
    false_positives += filter.may_contain(others.next());
  }
  EXPECT_LT(false_positives, kKeys / 700);
}

}  // namespace
}  // namespace queen::broker::id_run_test
