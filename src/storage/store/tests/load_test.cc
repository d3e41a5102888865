// Loads a checkpoint of many batches, on the caller's thread and on several others.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "store/schema/tables.h"
#include "store/tests/lmdb_test_util.h"

namespace queen::store::load_test {
namespace {

// The parameter is the number of threads.
class CheckpointLoad : public ::testing::TestWithParam<std::size_t> {
 protected:
  static constexpr std::uint64_t kPids = 6'000;

  // Neighbours differ in only the tenant, the queue or the group, and one append is larger than a batch.
  CheckpointLoad() {
    for (std::uint64_t id = 1; id <= kPids; ++id) {
      rows_[{Keyspace::partitions, kPartitions.key(Pid{id})}] = partition(id);
      rows_[{Keyspace::cursors, kCursors.key(Pid{id}, fmt::format("group-{}", id / 7 % 2))}] =
          encode_row(CursorRow{});
      const std::size_t count = id == kPids / 2 ? 10'000 : 16;
      const Bytes hashes(count * sizeof(Hash128), static_cast<char>(id));
      AppendRowView{static_cast<std::int64_t>(count) - 1, 1, hashes, 100}.append_to(
          rows_[{Keyspace::txns, kAppends.key(Pid{id}, 0)}]);
      rows_[{Keyspace::kv, kKv.key("tenant-0", "ns", std::to_string(id))}] = "value";
    }
  }

  static Bytes partition(std::uint64_t id) {
    PartitionRow row;
    row.tenant = fmt::format("tenant-{}", id / 3 % 2);
    row.queue = fmt::format("queue-{}", id / 5 % 2);
    row.partition = fmt::format("{:0100}", id);
    return encode_row(row);
  }

  Status load(const CheckpointFile::RowVisitor& check = {}) {
    Delta delta;
    for (const auto& [at, value] : rows_)
      delta.put(at.first, at.second, value, row_checksum(at.first, at.second, value));
    const TempCheckpointDir folder;
    const auto file = open_small(folder).value();
    EXPECT_TRUE(file->write(delta));
    ThreadPool pool("load", GetParam());
    return file->load(store_, check, GetParam() == 0 ? nullptr : &pool);
  }

  static Status reject_cursors(Keyspace keyspace, BytesView, BytesView, std::uint64_t) {
    return keyspace == Keyspace::cursors ? Status(Error{Errc::corrupt, "rejected"}) : Status();
  }

  std::map<std::pair<Keyspace, Bytes>, Bytes> rows_;
  Store store_;
};
INSTANTIATE_TEST_SUITE_P(Threads, CheckpointLoad, ::testing::Values(0, 4));

TEST_P(CheckpointLoad, RestoresEveryRowAndIndex) {
  const Status status = load();
  ASSERT_TRUE(status) << status.error().what;
  decltype(rows_) loaded;
  for (const Keyspace keyspace : kKeyspaces)
    store_.scan_stored(keyspace, [&](BytesView key, BytesView value) {
      return loaded.emplace(std::pair(keyspace, Bytes(key)), value).second;
    });
  EXPECT_TRUE(loaded == rows_);
  EXPECT_THAT(store_.check_indexes(), ::testing::IsEmpty());
  for (std::uint64_t id = 1; id <= kPids; ++id)
    store_.each_cursor(Pid{id}, [&](const Group& group, const CursorRow&) {
      EXPECT_EQ(group.queue, store_.partition(Pid{id})->queue);
      return true;
    });
}

TEST_P(CheckpointLoad, ReportsTheFirstErrorInTheOrderOfTheFile) {
  rows_[{Keyspace::partitions, kPartitions.key(Pid{4'000})}] = partition(1);
  for (const std::uint64_t id : {4'001, 5'999})
    rows_[{Keyspace::partitions, kPartitions.key(Pid{id})}] = "noise";
  const Status status = load(reject_cursors);
  ASSERT_FALSE(status);
  EXPECT_EQ(status.error().what, row_corruption(Keyspace::partitions, kPartitions.key(Pid{4'000}),
                                                "another partition has the same name")
                                     .what);
}

TEST_P(CheckpointLoad, ReportsAnErrorOfTheScan) {
  const Status status = load(reject_cursors);
  ASSERT_FALSE(status);
  EXPECT_EQ(status.error().what, "rejected");
}

}  // namespace
}  // namespace queen::store::load_test
