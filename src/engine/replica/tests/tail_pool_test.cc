// Tests which copies TailPool takes for the records of an entry, and what TailRepair makes of them.
// Node 1 is the one that repairs its tail.
#include "replica/raft/repair/tail_pool.h"

#include <gtest/gtest.h>

#include "machine/model/control_entry.h"
#include "machine/model/effects.h"
#include "qlog/format/paths.h"
#include "replica/raft/repair/tail_repair.h"
#include "replica/tests/raft_context_fixture.h"
#include "support/ram_disk.h"

namespace queen::replica::tail_pool_test {
namespace {

const Bytes kHash(16, 'h');

Bytes push_at(std::uint64_t index) {
  machine::Append append;
  append.pid = Pid{5};
  append.base_offset = index;
  append.count = 1;
  append.created_at = 1000;
  append.hashes = kHash;
  return machine::encode_entry({1000, 6, 1, {{Uuid{}, 0, 1}}, {append}});
}

constexpr std::uint64_t kMarker = 77;

Bytes part_of(qlog::RecordKind kind, EntryId id, std::uint64_t previous_term, std::uint64_t copies,
              const Bytes& body) {
  Bytes out;
  qlog::append_record(out,
                      {.kind = kind,
                       .seq = id.index,
                       .pid = copies,
                       .base_offset = id.term,
                       .body = {},
                       .stamp = {previous_term, kMarker}},
                      body);
  return out;
}
Bytes part(std::uint64_t index, std::uint64_t term, std::uint64_t copies = 1) {
  return part_of(qlog::RecordKind::entry, {term, index}, term, copies, push_at(index));
}
Bytes stub(std::uint64_t index, std::uint64_t term) {
  return part_of(qlog::RecordKind::entry_stub, {term, index}, term, 2,
                 qlog::encode_stub_body(push_at(index)));
}
Bytes blank(std::uint64_t index, std::uint64_t term, std::uint64_t previous_term = 1) {
  return part_of(qlog::RecordKind::entry, {term, index}, previous_term, 1, machine::encode_blank_entry());
}
Bytes message(std::uint64_t index, std::uint64_t term = 1, BytesView payload = "x") {
  Bytes out;
  qlog::append_record(
      out, {.seq = index, .pid = 5, .base_offset = index, .count = 1, .body = {}, .stamp = {term, kMarker}},
      kHash, payload);
  return out;
}
Bytes entry(std::uint64_t index, std::uint64_t term) {
  return message(index, term) + part(index, term);
}

class TailPoolTest : public ::testing::Test {
 protected:
  static constexpr EntryId kLast{1, 4};
  // Begins cut 1 of `node`, after kLast.
  void cut(std::uint64_t node, const Bytes& records) {
    pool_.add({node}, {{{{1, {}, 0}, false, stub(4, 1)}}});
    add(node, records);
  }
  void add(std::uint64_t node, const Bytes& records, std::uint64_t log = 0) {
    pool_.add({node}, {{{{1, {log}, 1}, false, records}}});
  }
  std::vector<EntryPtr> restored() const { return pool_.entries_after(kLast, pool_.newest_own(kLast)); }

  TailPool pool_{NodeId{1}, 5, UINT64_MAX};
};

TEST_F(TailPoolTest, TakesEachRecordFromANodeThatHasIt) {
  cut(1, part(5, 1) + message(6) + entry(7, 1));
  EXPECT_TRUE(restored().empty());
  cut(2, message(5, 1, "five"));
  ASSERT_EQ(restored().size(), 1U);
  EXPECT_EQ(restored()[0]->messages.at(0).payload, "five");
  cut(3, part(6, 1));
  EXPECT_EQ(restored().size(), 3U);
}

TEST_F(TailPoolTest, IgnoresAnotherEntryAtTheSameIndex) {
  cut(1, blank(5, 2) + part(6, 2));
  cut(2, entry(5, 1) + entry(6, 1));
  EXPECT_EQ(restored().size(), 1U);
  EXPECT_TRUE(pool_.entries_after({1, 5}, {2, 6}).empty());
  EXPECT_EQ(pool_.newest({1, 5}), (EntryId{1, 6}));
}

// No node has two records of different terms, nor one next to the base of its cut.
TEST_F(TailPoolTest, RestoresElectionsOfWhichNoNodeHasBothSides) {
  cut(1, part(7, 3));
  cut(2, entry(5, 1) + message(7, 1, "overwritten"));
  cut(3, blank(6, 3));
  cut(4, message(7, 3, "acknowledged"));
  cut(5, blank(8, 9, 3));
  const auto entries = pool_.entries_after(kLast, pool_.newest(kLast));
  ASSERT_EQ(entries.size(), 4U);
  EXPECT_EQ(entries[2]->messages.at(0).payload, "acknowledged");
  EXPECT_EQ(entries[3]->term, 9U);
  EXPECT_EQ(pool_.own_term_at(5), 1U);
  EXPECT_EQ(pool_.own_term_at(6), 3U);
}

TEST_F(TailPoolTest, AFirstEntryContinuesOnlyTheTermThatItNames) {
  cut(1, blank(6, 3, 2));
  cut(2, entry(5, 1));
  EXPECT_TRUE(restored().empty());
  cut(3, blank(5, 2));
  ASSERT_EQ(restored().size(), 2U);
  EXPECT_EQ(restored()[0]->term, 2U);
}

TEST_F(TailPoolTest, ATermWithoutItsFirstEntryHidesNoEarlierOne) {
  cut(1, part(5, 1) + entry(8, 2));
  cut(2, message(5) + entry(6, 1));
  EXPECT_EQ(restored().size(), 1U);
  EXPECT_EQ(pool_.newest(kLast), (EntryId{1, 6}));
}

TEST_F(TailPoolTest, AnEntryNeedsAllItsLogs) {
  cut(1, message(5) + part(5, 1, 2));
  EXPECT_TRUE(restored().empty());
  add(2, stub(5, 1), 9);
  ASSERT_EQ(restored().size(), 1U);
  EXPECT_EQ(restored()[0]->touched, (std::vector<LogId>{{0}, {9}}));
  EXPECT_FALSE(pool_.proven_end(1));  // log 9 has lost its end, and with it perhaps further entries
}

TEST_F(TailPoolTest, ProvesTheEndOnlyOfACutThatIsRestoredAndEndsIntact) {
  cut(1, part(5, 1) + entry(6, 1));
  EXPECT_FALSE(pool_.proven_end(1));
  cut(2, entry(5, 1));
  EXPECT_EQ(pool_.proven_end(1), (EntryId{1, 6}));
  pool_.add({1}, {{{{1, {}, 1}, true, ""}}});
  EXPECT_FALSE(pool_.proven_end(1));
}

TEST_F(TailPoolTest, RejectsAnEntryThatTheLogsCouldNotHold) {
  Bytes records;
  qlog::append_record(
      records, {.seq = 5, .pid = 5, .base_offset = 5, .count = 0, .body = {}, .stamp = {1, kMarker}}, "x");
  cut(1, records + part(5, 1));
  EXPECT_TRUE(restored().empty());
}

TEST(TailPoolWindow, HoldsRecordsWithinItsBudgetAndKnowsTheTermsBeyond) {
  TailPool pool(NodeId{1}, 5, 35'000);
  pool.add({1}, {{{{1, {}, 0}, false, stub(4, 1)}}});
  for (std::uint64_t index = 5; index < 100; ++index)
    pool.add({1}, {{{{1, {}, 1}, false, message(index, 1, Bytes(10'000, 'x')) + part(index, 1)}}});
  pool.add({1}, {{{{1, {}, 1}, false, blank(100, 3) + message(101, 3)}}});
  EXPECT_EQ(pool.window_end(), 7U);
  EXPECT_EQ(pool.newest_own({1, 4}), (EntryId{3, 101}));
  EXPECT_EQ(pool.last_cut_index(), 101U);
  EXPECT_EQ(pool.entries_after({1, 4}, {3, 101}).size(), 3U);
  EXPECT_FALSE(pool.proven_end(1));
}

// Node 1 of three is in doubt, and its log ends with entry 4 of term 1.
class TailRepairTest : public RaftContextFixture {
 protected:
  TailRepairTest() {
    const EntryIndex last{4};
    Membership membership{last, 1, machine::kDataVersion, {}, kMarker};
    for (const std::uint64_t id : {1U, 2U, 3U}) membership.members.push_back({{id}, true, "", "", id});
    restart_with({{4, {}, last, doubt_}, last, last, last, {{last, 1}}, membership, {}});
    peers_.emplace(context_);
    last_id_ = SeededRandom(random_).next() >> 1;
    repair_.emplace(TailRepair::Parts{context_, *peers_, thread_, {disk_, ""}, std::nullopt});
  }
  void cut(std::uint64_t number, const Bytes& base, const Bytes& records) {
    const std::string directory = qlog::detail::cut_directory("/cut", number) + "/";
    ASSERT_TRUE(disk_.make_dirs(directory));
    ASSERT_TRUE(disk::replace_file(disk_, directory + std::string(qlog::detail::kCutBaseName), base));
    ASSERT_TRUE(disk::replace_file(disk_, directory + qlog::detail::cut_name({{}, 1, 0}), records));
  }
  // Lets two seconds pass. Each node of `cuts` responds with those records, to whichever id its request had.
  enum class Writes : bool { blocked, done };
  void run(const std::map<std::uint64_t, Bytes>& cuts, Writes writes = Writes::done) {
    for (int tick = 0; tick < 200; ++tick) {
      thread_.run_for(kTickUs);
      const EntryIndex before = last();
      repair_->tick(doubt_);
      if (last() != before) repair_->on_write({context_.consensus->term_at(last()), last().value});
      writes == Writes::done&& last().value > 4 ? commit() : context_.consensus -> flush();
      for (const auto& [node, records] : cuts)
        for (std::uint64_t id = last_id_; id < last_id_ + 100; ++id)
          repair_->on_response({node},
                               {id, 1, {{{{1, {}, 0}, false, stub(4, 1)}, {{1, {}, 1}, false, records}}}});
    }
  }
  EntryIndex last() const { return context_.consensus->status().last; }

  const Doubt doubt_{4, {}};
  disk::RamDisk disk_;
  std::optional<PeerTracker> peers_;
  std::optional<TailRepair> repair_;
  std::uint64_t last_id_ = 0;
};

// The leader of term 4 overwrote cut 1, and committed entry 6 with its blank entry, of which no copy
// is left.
TEST_F(TailRepairTest, RestoresItsLastCutAndNotAnOverwrittenOneOfAHigherTerm) {
  cut(1, stub(4, 1), entry(5, 1) + blank(6, 3) + entry(7, 3));
  cut(2, stub(4, 1), part(5, 1) + entry(6, 1));
  run({{2, entry(5, 1)}, {3, ""}});
  EXPECT_EQ(last().value, 6U);
  EXPECT_EQ(context_.consensus->term_at({6}), 1U);
}

TEST_F(TailRepairTest, ContinuesWithAnEarlierCutOnlyOnceAllHaveResponded) {
  cut(1, stub(4, 1), entry(5, 1) + entry(6, 1));
  cut(2, stub(4, 1), entry(5, 1));
  run({{2, blank(9, 4, 3)}});
  EXPECT_EQ(last().value, 5U);
  EXPECT_EQ(repair_->progress(),
            "this node is repairing the end of its log, and waits for the records of node 3");
  run({{2, blank(9, 4, 3)}, {3, ""}});
  EXPECT_EQ(last().value, 6U);
  EXPECT_EQ(repair_->progress(), std::nullopt);
}

TEST_F(TailRepairTest, TakesNothingThatAPayloadImitatesBehindAnOverwrittenRange) {
  qlog::Record imitation{
      .seq = 5, .pid = 5, .base_offset = 5, .count = 1, .body = {}, .stamp = {1, kMarker + 1}};
  Bytes forged;
  qlog::append_record(forged, imitation, kHash, "forged");
  cut(1, stub(4, 1), message(5, 1, forged).replace(0, 16, 16, '\0') + part(5, 1) + entry(6, 1));
  run({{2, ""}});
  EXPECT_EQ(last().value, 4U);
  run({{3, message(5, 1, forged)}});
  EXPECT_EQ(last().value, 6U);
}

TEST_F(TailRepairTest, RestoresATailThatDoesNotFitInMemoryInSeveralRounds) {
  settings_.cache_bytes_max = 0;
  cut(1, stub(4, 1), part(5, 1) + entry(6, 1) + entry(7, 1));
  run({{2, entry(5, 1)}, {3, ""}}, Writes::blocked);
  EXPECT_EQ(last().value, 5U);
  EXPECT_TRUE(repair_->progress());
  run({{2, entry(5, 1)}, {3, ""}});
  EXPECT_EQ(last().value, 7U);
  EXPECT_FALSE(repair_->progress());
}

TEST_F(TailRepairTest, ServesItsRecordsWhileItCannotWriteWhatItHasRestored) {
  cut(1, stub(4, 1), entry(5, 1));
  run({{2, ""}, {3, ""}}, Writes::blocked);
  EXPECT_TRUE(repair_->writing());
  EXPECT_NE(repair_->on_asked(), 0U);
  repair_->on_write({4, 5});
  EXPECT_EQ(repair_->on_asked(), 0U);
}

}  // namespace
}  // namespace queen::replica::tail_pool_test
