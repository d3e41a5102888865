// Tests what read_tail() finds in the logs and in the bytes that recovery has cut.
#include "qlog/repair/tail.h"

#include "qlog/tests/reclamation_support.h"

namespace queen::qlog::tail_test {
namespace {

constexpr std::uint64_t kMarker = 0x8877'6655'4433'2211;

class Tail : public ::testing::Test {
 protected:
  Tail() {
    node_.options.cut_directory = "/data/cut";
    node_.options.prealloc_bytes = 0;
    node_.options.may_cut_synced = true;
    node_.options.checkpoint_term = 1;
    node_.options.marker = kMarker;
    node_.must_start();
  }
  // Returns where the entry begins.
  std::size_t write(const Bytes& payload) {
    const std::size_t start = written_ == 0 ? kFileHeaderBytes : node_.bytes_of(file()).size();
    TestEntry entry = push(written_ + 1, 5, 1, written_, {payload});
    entry.stamp = {1, kMarker};
    entry.note = note_;
    EXPECT_TRUE(node_.write({entry}));
    ++written_;
    return start;
  }
  std::string file() { return node_.file(5, 1); }
  // Returns `m` and the seq for a message, `p` for an entry part, `b` for a base, and `?` for an unreadable
  // end.
  std::string read(std::uint64_t first_seq, std::uint64_t last_seq) {
    std::string text;
    for (TailPage page{{}, true}; page.more; ++pages_) {
      auto next = read_tail({node_.disk, node_.options.directory, "/data/cut"},
                            {first_seq, last_seq, page.next, kMarker}, 4 << 20);
      if (!next) return "error";
      page = std::move(*next);
      for (const TailRun& run : page.runs) {
        for (BytesView bytes = run.records; !bytes.empty();) {
          const ScanResult found = scan_record(bytes);
          if (found.outcome != Scan::record) return "invalid";
          text += run.file.id == 0 ? "b" : found.record.is_part() ? "p" : "m";
          text += std::to_string(found.record.seq) + " ";
          bytes.remove_prefix(found.bytes);
        }
        if (run.ends_unreadable) text += "? ";
      }
    }
    return text;
  }

  ReclamationNode node_;
  Bytes note_;
  std::uint64_t written_ = 0, pages_ = 0;
};

TEST_F(Tail, ACutHasItsBaseAndTheRecordsBehindTheDamage) {
  write("a");
  const std::size_t second = write("b");
  write("c");
  node_.flip(file(), second + 60);
  node_.must_open();
  EXPECT_EQ(node_.logs->recovery().cut.value().number, 1U);
  EXPECT_EQ(read(1, 1), "m1 p1 b1 p2 m3 p3 ");
  EXPECT_EQ(read(3, 3), "b1 m3 p3 ");
}

TEST_F(Tail, AFlippedBitCostsAtMostItsRecord) {
  write("a");
  const std::size_t second = write("b");
  write("c");
  const std::size_t bytes = scan_record(BytesView(node_.bytes_of(file())).substr(second)).bytes;
  for (std::size_t bit = 0; bit < 8 * bytes; ++bit) {
    const auto flip = [&](Bytes& all) {
      all[second + bit / 8] = static_cast<char>(all[second + bit / 8] ^ (1 << bit % 8));
    };
    node_.disk.damage(file(), flip);
    EXPECT_EQ(read(2, 3), "p2 m3 p3 ") << bit;
    node_.disk.damage(file(), flip);
  }
}

// The last forged record claims that entry 2 had been synced, and the first is below the checkpoint.
TEST_F(Tail, BehindAnOverwrittenRangeItFindsEveryRecordAndNoneThatAPayloadImitates) {
  Bytes forged;
  for (const Stamp stamp : {Stamp{}, Stamp{1, kMarker ^ 1}})
    for (const std::uint64_t seq : {1U, 9U})
      append_record(forged, {.kind = RecordKind::entry, .seq = seq, .count = 1, .body = {}, .stamp = stamp},
                    "x");
  write("a");
  node_.durable.durable_index = 1;
  const std::size_t second = write(forged);
  ASSERT_NE(node_.bytes_of(file()).find(forged), Bytes::npos);
  node_.disk.damage(file(), [&](Bytes& all) { all.replace(second, 16, 16, '\0'); });
  EXPECT_EQ(read(1, 9), "m1 p1 p2 ");
  EntryIndex synced{9};
  node_.options.before_cut = [&](const TailCut& cut) {
    synced = cut.synced;
    return Status();
  };
  node_.must_open();
  EXPECT_EQ(synced.value, 1U);
  EXPECT_EQ(read(2, 0), "b1 p2 ");
}

TEST_F(Tail, AWrongLengthHidesNoLaterRecord) {
  write("a");
  const std::size_t second = write("b");
  const std::size_t third = write("c");
  node_.disk.damage(
      file(), [&](Bytes& all) { store_le(&all[second], static_cast<std::uint32_t>(third - second + 60)); });
  EXPECT_EQ(read(2, 3), "p2 m3 p3 ");
}

TEST_F(Tail, MarksAnUnreadableEnd) {
  write("a");
  node_.flip(file(), node_.bytes_of(file()).size() - 1);
  EXPECT_EQ(read(1, 1), "m1 ? ");
}

TEST_F(Tail, ACutKeepsALastRecordWhoseBodyEndsWithZeros) {
  write("a");
  note_ = Bytes(10'000, '\0');
  node_.flip(file(), write("b") + 60);
  node_.must_open();
  EXPECT_EQ(read(2, 0), "b1 p2 ");
}

TEST_F(Tail, AStampIsNoPartOfTheMessages) {
  write("a");
  EXPECT_EQ(node_.texts({5}, {1}), std::vector<std::string>{"a"});
  const AppendInfo append = node_.logs->locate({5}, {1}, 0, 1)->front();
  EXPECT_EQ(node_.logs->raw_bytes_of({5}, {1}, append).value(),
            node_.logs->hashes_at({5}, {1}, 0)->value().raw_bytes);
}

TEST_F(Tail, NoCutIsRemovedWhileAllAreNeeded) {
  node_.options.keeps_all_cuts = true;
  write("a");
  for (int i = 0; i < 20; ++i, --written_) {
    node_.flip(file(), write("b") + 60);
    node_.must_open();
  }
  EXPECT_EQ(node_.disk.list("/data/cut")->size(), 20U);
}

TEST_F(Tail, ContinuesOnTheNextPage) {
  write("a");
  const std::size_t second = write("b");
  SeededRandom random(1);
  Bytes large;
  while (large.size() < 3U << 20) append_le(large, random.next());
  for (int i = 0; i < 3; ++i) write(large);
  node_.flip(file(), second + 60);
  node_.must_open();
  EXPECT_EQ(read(2, 0), "b1 p2 m3 p3 m4 p4 m5 p5 ");
  EXPECT_EQ(pages_, 2U);
}

TEST_F(Tail, WhatTheDiskRepeatedlyFailsToReadIsDamage) {
  write("a");
  const std::size_t second = write("b");
  write("c");
  node_.flip(file(), second + 60);
  node_.must_open();
  const std::string whole = read(2, 0);
  ASSERT_EQ(whole, "b1 p2 m3 p3 ");
  for (const auto op : {disk::RamOp::open, disk::RamOp::size, disk::RamOp::pread, disk::RamOp::list}) {
    std::set<std::string> outcomes;
    for (std::uint64_t nth = 1; nth < 20; ++nth) {
      node_.disk.fail(op, nth, Errc::unavailable);
      EXPECT_EQ(read(2, 0), whole);
      node_.disk.clear_failures();
      node_.disk.fail(op, nth, Errc::unavailable);
      node_.disk.fail(op, nth, Errc::unavailable);
      outcomes.insert(read(2, 0));
      node_.disk.clear_failures();
    }
    EXPECT_TRUE(outcomes.contains(op == disk::RamOp::list ? "" : "b1 ? ")) << static_cast<int>(op);
  }
  for (int i = 0; i < 2; ++i) node_.disk.fail(disk::RamOp::open, 1, Errc::unavailable, EMFILE);
  EXPECT_EQ(read(2, 0), "error");
  node_.disk.power_off_after(0);
  EXPECT_EQ(read(2, 0), "error");
  node_.disk.crash();
}

TEST_F(Tail, RecordsAreNotCutUnlessTheyCanBeKept) {
  write("a");
  const std::size_t second = write(Bytes(400, 'b'));
  node_.flip(file(), second + 60);
  const Bytes before = node_.bytes_of(file());
  node_.disk.set_free_bytes(200);
  const auto opened = node_.open();
  ASSERT_FALSE(opened);
  EXPECT_EQ(opened.error().code, Errc::full);
  EXPECT_EQ(node_.bytes_of(file()), before);
}

}  // namespace
}  // namespace queen::qlog::tail_test
