// Repairs the logs of one node from those of another, whose files differ.
#include "qlog/repair/hole.h"
#include "qlog/tests/reclamation_support.h"

namespace queen::qlog::repair_test {
namespace {

constexpr LogId kLog{5};
constexpr std::uint64_t kEntries = 12;

class Repair : public ::testing::Test {
 protected:
  // Each entry appends to the partitions 1 and 2. The own node has sealed files and an active one.
  Repair() {
    own_.options.segment_bytes = 1200;
    peer_.options.segment_bytes = 800;
    for (ReclamationNode* node : {&own_, &peer_}) {
      node->options.prealloc_bytes = 0;
      node->must_start();
      for (const std::uint64_t pid : {1, 2}) node->host.partitions[pid] = {kLog, 0};
      for (std::uint64_t i = 0; i < kEntries; ++i) {
        const std::string text = "text " + std::to_string(i);
        EXPECT_TRUE(node->put({{i + 1, {{kLog, {1}, i, {text}}, {kLog, {2}, i, {text}}}, {}, "", 1}}));
      }
      node->checkpoint();
    }
    texts_ = own_.texts(kLog, {1});
  }

  std::vector<std::string> own_files() {
    std::vector<std::string> paths;
    for (const std::uint32_t id : own_.listed(kLog.value)) paths.push_back(own_.file(kLog.value, id));
    return paths;
  }
  bool fill(const Hole& hole) {
    const auto range = peer_.logs->read_record_range(kLog, hole.first_seq, hole.last_seq);
    return fill_hole(hole, range.value(), peer_committed_, [this](EntryIndex) { return own_term_; }).value();
  }
  // Returns whether all holes were filled.
  bool repair_closed_logs() {
    own_.reclamation.reset();
    own_.logs.reset();
    const auto suspects = suspect_files(own_.disk, own_.options, own_.on_disk.state);
    for (const FileExtent& extent : suspects.value()) {
      bool filled = false;
      while (const auto hole = find_hole(own_.disk, own_.options.directory, extent).value()) {
        filled = fill(*hole);
        if (!filled) return false;
      }
      if (filled) remove_index(own_.disk, own_.options.directory, extent);
    }
    return true;
  }
  bool repair_open_file(std::uint32_t id) {
    while (const auto hole = own_.logs->find_hole(kLog, id, {kEntries}).value())
      if (!fill(*hole)) return false;
    return true;
  }
  static void reclaim_partition_2(ReclamationNode& node) {
    node.dead_below(2, kEntries);
    ASSERT_TRUE(node.reclamation->idle_pass(10'000'000'000'000));
    for (int round = 0; round < 20; ++round) {
      node.checkpoint();
      node.pass();
    }
    ASSERT_TRUE(node.texts(kLog, {2}).empty());
  }
  // Flips a bit of the message of partition 1 in the second entry.
  static void damage_second_message(ReclamationNode& node) {
    const std::string path = node.file(kLog.value, 1);
    node.flip(path, node.bytes_of(path).find("text 1"));
  }

  ReclamationNode own_, peer_;
  std::vector<std::string> texts_;
  EntryIndex peer_committed_{kEntries};
  std::uint64_t own_term_ = 1;
};

TEST_F(Repair, RestoresEveryByteOfEveryRecordInOpenLogs) {
  const auto files = own_files();
  ASSERT_GT(files.size(), 2U);
  for (std::uint32_t id = 1; id <= files.size(); ++id) {
    const Bytes good = own_.bytes_of(files[id - 1]);
    for (std::size_t at = kFileHeaderBytes; at < good.size(); at += 7) {
      own_.flip(files[id - 1], at);
      ASSERT_TRUE(repair_open_file(id)) << id << " " << at;
      ASSERT_EQ(own_.bytes_of(files[id - 1]), good) << id << " " << at;
    }
  }
  EXPECT_TRUE(own_.logs->damaged_files().empty());
}

TEST_F(Repair, RestoresZeroedRangesAndLostEndsBeforeABoot) {
  for (const std::string& path : own_files()) {
    const Bytes good = own_.bytes_of(path);
    for (std::size_t at = kFileHeaderBytes; at < good.size(); at += 31) {
      const std::size_t count = std::min<std::size_t>(400, good.size() - at);
      for (const Bytes& bad : {good.substr(0, at), Bytes(good).replace(at, count, count, '\0')}) {
        own_.put(path, bad);
        // A boot reads a sealed file only if it has no index.
        ignore(own_.disk.remove_file(path.substr(0, path.size() - 4) + "qidx"), "it may be gone");
        ASSERT_TRUE(repair_closed_logs()) << path << " " << at;
        ASSERT_EQ(own_.bytes_of(path), good) << path << " " << at;
      }
    }
  }
  own_.must_start();
  EXPECT_EQ(own_.texts(kLog, {1}), texts_);
}

TEST_F(Repair, PadsWhatThePeerHasReclaimed) {
  reclaim_partition_2(peer_);
  for (const std::string& path : own_files())
    own_.disk.damage(path,
                     [](Bytes& bytes) { bytes.replace(100, bytes.size() - 100, bytes.size() - 100, '\0'); });
  ASSERT_TRUE(repair_open_file(1));
  ASSERT_TRUE(repair_open_file(2));
  EXPECT_FALSE(repair_open_file(3)) << "the index of the active file cannot follow records that move";
  ASSERT_TRUE(repair_closed_logs());
  own_.must_start();
  EXPECT_EQ(own_.texts(kLog, {1}), texts_);
  EXPECT_EQ(own_.logs->recovery().last_index, kEntries);
}

TEST_F(Repair, LeavesOutWhatThisNodeHasReclaimed) {
  reclaim_partition_2(own_);
  const Bytes good = own_.bytes_of(own_.file(kLog.value, 1));
  own_.disk.damage(own_.file(kLog.value, 1), [](Bytes& bytes) { bytes.replace(100, 250, 250, '\0'); });
  ASSERT_TRUE(repair_open_file(1));
  EXPECT_EQ(own_.bytes_of(own_.file(kLog.value, 1)), good);
}

TEST_F(Repair, UsesAPeerThatIsDamagedInTheNextRecord) {
  damage_second_message(own_);
  const std::string path = peer_.file(kLog.value, 1);
  peer_.flip(path, peer_.bytes_of(path).rfind("text 1"));
  ASSERT_TRUE(repair_open_file(1));
  EXPECT_EQ(own_.texts(kLog, {1}), texts_);
}

TEST_F(Repair, TakesNoPartOfAPayloadForARecord) {
  constexpr Stamp kStamp{1, 0xABCD};
  Bytes forged;
  append_record(forged, {.kind = RecordKind::entry, .seq = kEntries + 2, .body = {}, .stamp = {1, 0xF0F0}},
                "x");
  for (ReclamationNode* node : {&own_, &peer_}) {
    for (std::uint64_t i = kEntries; const std::string& text : {Bytes("before"), forged, Bytes("after")}) {
      ASSERT_TRUE(node->put({{i + 1, {{kLog, {1}, i, {text}}}, {}, "", 1, kStamp}}));
      ++i;
    }
    node->checkpoint();
  }
  peer_committed_ = {kEntries + 3};
  const auto has_it = [&](const std::string& path) {
    return own_.bytes_of(path).find(forged) != Bytes::npos;
  };
  const auto paths = own_files();
  const std::string path = *std::ranges::find_if(paths, has_it);
  const Bytes good = own_.bytes_of(path);
  own_.flip(path, good.find(forged) - 1);

  const auto range = own_.logs->read_record_range(kLog, kEntries + 2, kEntries + 2).value();
  EXPECT_EQ(range.records.find(forged), Bytes::npos);
  EXPECT_FALSE(range.intact);
  ASSERT_TRUE(repair_closed_logs());
  EXPECT_EQ(own_.bytes_of(path), good);
}

TEST_F(Repair, NeverPadsARecordThatThePeerHasLostToo) {
  damage_second_message(own_);
  const std::string path = peer_.file(kLog.value, 1);
  const Bytes good = peer_.bytes_of(path);
  const auto before = own_.disk.files();
  damage_second_message(peer_);
  EXPECT_FALSE(repair_open_file(1));
  for (std::size_t bytes = 0; bytes < good.find("text 1"); ++bytes) {
    peer_.put(path, good.substr(0, bytes));
    ASSERT_FALSE(repair_open_file(1)) << bytes;
  }
  for (const std::uint32_t id : peer_.listed(kLog.value)) {
    peer_.disk.lose_file(peer_.file(kLog.value, id));
    ASSERT_FALSE(repair_open_file(1)) << id;
  }
  EXPECT_EQ(own_.disk.files(), before);
  EXPECT_EQ(own_.logs->damaged_files().size(), 1U);
}

TEST_F(Repair, ALostFileOfClosedLogsIsNotTakenAsReclaimed) {
  ExpectedFiles listed;
  for (const std::uint32_t id : peer_.listed(kLog.value)) listed[id] = 0;
  const auto intact = [&] {
    return read_record_range(peer_.disk, peer_.options.directory, kLog, listed, 1, 2)->intact;
  };
  EXPECT_TRUE(intact());
  peer_.disk.lose_file(peer_.file(kLog.value, 1));
  EXPECT_FALSE(intact());
}

TEST_F(Repair, ReportsDamageThatItCannotRepair) {
  own_.flip(own_.file(kLog.value, 1), 0);
  own_.disk.lose_file(own_.file(kLog.value, 2));
  EXPECT_EQ(own_.logs->find_hole(kLog, 1, {kEntries}).error().code, Errc::corrupt);
  EXPECT_EQ(own_.logs->find_hole(kLog, 2, {kEntries}).error().code, Errc::not_found);
  EXPECT_EQ(own_.logs->damaged_files().size(), 2U);
}

TEST_F(Repair, UsesRecordsThatThePeerHasNotAppliedOnlyIfTheirTermMatches) {
  damage_second_message(own_);
  peer_committed_ = {};
  own_term_ = 2;
  EXPECT_FALSE(repair_open_file(1));
  own_term_ = 1;
  EXPECT_TRUE(repair_open_file(1));
}

TEST_F(Repair, WaitsUntilTheDamagedRecordsAreCommitted) {
  damage_second_message(own_);
  EXPECT_EQ(own_.logs->find_hole(kLog, 1, {1}).error().code, Errc::busy);
}

}  // namespace
}  // namespace queen::qlog::repair_test
