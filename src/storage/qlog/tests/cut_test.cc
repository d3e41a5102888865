// Tests how recovery tells a torn write from damage, and what it does with the bytes that it removes.
#include "qlog/recovery/truncate.h"
#include "qlog/recovery/truncation_marker.h"
#include "qlog/tests/reclamation_support.h"

namespace queen::qlog::cut_test {
namespace {

class Cut : public ::testing::Test {
 protected:
  Cut() {
    node_.options.cut_directory = "/data/cut";
    node_.options.prealloc_bytes = 0;
    node_.options.before_cut = [this](const TailCut& cut) {
      cuts_.push_back(cut);
      return Status();
    };
  }
  // Writes and syncs each entry by itself, and returns where each begins.
  std::vector<std::size_t> write_entries(std::uint64_t count) {
    node_.must_start();
    std::vector<std::size_t> starts{kFileHeaderBytes};
    for (std::uint64_t i = 0; i < count; ++i) {
      EXPECT_TRUE(node_.append(5, 1, i, {"text"}));
      starts.push_back(node_.bytes_of(node_.file(5, 1)).size());
    }
    return starts;
  }
  std::map<std::string, Bytes> kept() const {
    auto files = node_.disk.files();
    std::erase_if(files, [](const auto& file) { return !file.first.starts_with("/data/cut/"); });
    return files;
  }

  ReclamationNode node_;
  std::vector<TailCut> cuts_;
};

TEST_F(Cut, RefusesDamageThatALaterEntryProvesToHaveBeenSynced) {
  const auto starts = write_entries(4);
  for (std::size_t at = starts[1]; at < starts[3]; ++at) {
    node_.flip(node_.file(5, 1), at);
    node_.expect_open_fails({"not a torn write", at < starts[2] ? "--from 2" : "--from 3", node_.file(5, 1)});
    node_.flip(node_.file(5, 1), at);
  }
  EXPECT_TRUE(cuts_.empty());
}

TEST_F(Cut, RemovesAGroupThatWasNotSyncedEvenIfItsLastEntryIsComplete) {
  const auto starts = write_entries(1);
  node_.must_write({push(2, 5, 1, 1, {"a"}), push(3, 5, 1, 2, {"b"})});
  node_.flip(node_.file(5, 1), starts[1] + 20);
  const Bytes removed = node_.bytes_of(node_.file(5, 1)).substr(starts[1]);
  node_.must_open();
  EXPECT_EQ(node_.logs->recovery().entries_truncated, 2U);
  ASSERT_EQ(cuts_.size(), 1U);
  EXPECT_EQ(cuts_[0].first.value, 2U);
  EXPECT_EQ(cuts_[0].synced.value, 1U);
  EXPECT_EQ(std::ranges::count(node_.log.events, "log_cut"), 1);
  node_.disk.crash();
  ASSERT_EQ(kept().size(), 1U);
  EXPECT_EQ(kept().begin()->first, "/data/cut/000001/q5-r00000001-" + std::to_string(starts[1]) + ".bin");
  EXPECT_EQ(kept().begin()->second, removed.substr(0, removed.find_last_not_of('\0') + 1));
}

TEST_F(Cut, IgnoresWhatLooksLikeRecordsInsideATornPayload) {
  write_entries(2);
  node_.checkpoint();
  node_.durable = node_.on_disk.state;
  Bytes payload;
  for (const std::uint64_t seq : {1, 100})
    append_record(payload, {.kind = RecordKind::entry, .seq = seq, .count = 1, .body = {}}, "forged");
  ASSERT_TRUE(node_.append(5, 1, 2, {payload + "torn here"}));
  const Bytes bytes = node_.bytes_of(node_.file(5, 1));
  node_.put(node_.file(5, 1), bytes.substr(0, bytes.find("torn here")));
  node_.must_open();
  EXPECT_EQ(node_.logs->recovery().last_index, 2U);
}

TEST_F(Cut, PreallocatedZerosAreNoCut) {
  write_entries(2);
  node_.put(node_.file(5, 1), node_.bytes_of(node_.file(5, 1)) + Bytes(1000, '\0'));
  node_.must_open();
  EXPECT_TRUE(cuts_.empty());
  EXPECT_TRUE(kept().empty());
}

// The newest files hold the entries after the checkpoint, and no other log has a part of those.
class LostFile : public Cut {
 protected:
  LostFile() {
    node_.options.segment_bytes = kFileHeaderBytes + 1;  // a file for each entry
    node_.options.precreate = false;
  }
  void write_second_file() {
    write_entries(1);
    node_.checkpoint();
    node_.durable = node_.on_disk.state;
    ASSERT_TRUE(node_.append(5, 1, 1, {"in a new file"}));
  }
  void lose(const std::string& path) { node_.disk.lose_file(path); }

  // A single node refuses. A member cuts once, and not again after that.
  void expect_loss(const std::string& path, std::uint64_t first) {
    node_.disk.crash();
    node_.expect_open_fails({path + " is missing or empty", "--from " + std::to_string(first)});
    node_.options.may_cut_synced = true;
    node_.must_open();
    EXPECT_EQ(node_.logs->recovery().last_index, first - 1);
    ASSERT_FALSE(cuts_.empty());
    EXPECT_EQ(cuts_[0].first.value, first);
    EXPECT_EQ(cuts_[0].synced.value, first);
    node_.options.may_cut_synced = false;
    expect_no_loss(first - 1);
    EXPECT_EQ(std::ranges::count(node_.log.events, "log_file_missing"), 1);
  }
  void expect_no_loss(std::uint64_t last_index) {
    cuts_.clear();
    node_.disk.crash();
    node_.must_open();
    EXPECT_EQ(node_.logs->recovery().last_index, last_index);
    EXPECT_TRUE(cuts_.empty());
  }
};

TEST_F(LostFile, NoneIsSuspectedAfterARollOrBesideAPrecreatedFile) {
  node_.options.segment_bytes = 400;
  node_.options.precreate = true;
  node_.must_start();
  for (std::uint64_t i = 0; i < 8; ++i) {
    ASSERT_TRUE(node_.append(5, 1, i, {"text"}));
    expect_no_loss(i + 1);
  }
}

TEST_F(LostFile, IsNoticedIfItIsTheNewest) {
  write_second_file();
  lose(node_.file(5, 2));
  expect_loss(node_.file(5, 2), 2);
}

TEST_F(LostFile, IsNoticedIfItIsEmpty) {
  write_second_file();
  node_.put(node_.file(5, 2), "");
  expect_loss(node_.file(5, 2), 2);
}

TEST_F(LostFile, IsNoticedIfItIsAllZeros) {
  write_second_file();
  node_.put(node_.file(5, 2), Bytes(node_.bytes_of(node_.file(5, 2)).size(), '\0'));
  expect_loss(node_.file(5, 2), 2);
}

TEST_F(LostFile, IsNoticedIfAnEmptyFileFollowsIt) {
  write_second_file();
  ASSERT_EQ(node_.reclamation->idle_pass(10'000'000'000'000)->sealed, 1U);
  lose(node_.file(5, 2));
  expect_loss(node_.file(5, 2), 2);
}

TEST_F(LostFile, IsNoticedIfItIsTheFirstOfItsLog) {
  write_entries(1);
  lose(node_.file(5, 1));
  expect_loss(node_.file(5, 1), 1);
}

TEST_F(LostFile, IsNoticedIfItsDirectoryIsGone) {
  write_entries(1);
  node_.checkpoint();
  node_.durable = node_.on_disk.state;
  ASSERT_TRUE(node_.append(6, 2, 0, {"in a new log"}));
  lose(detail::log_directory(node_.options.directory, {6}));
  expect_loss(node_.file(6, 1), 2);
}

TEST_F(LostFile, CanBeGivenUpByTheOperator) {
  write_second_file();
  lose(node_.file(5, 2));
  ASSERT_TRUE(request_truncation(node_.disk, node_.options.directory, {2}));
  node_.must_open();
  node_.must_write({push(2, 6, 2, 0, {"later"})});
  expect_no_loss(2);
}

TEST_F(LostFile, IsNoticedIfItIsEmptyAndAnotherFileFollowsIt) {
  write_second_file();
  node_.put(node_.file(5, 2), "");
  node_.put(node_.file(5, 3), encode_file_header({3, kUnusedFirstSeq}));
  expect_loss(node_.file(5, 2), 2);
}

TEST_F(LostFile, IsNoticedIfItIsAllZerosBetweenOthersBeforeTheFirstCheckpoint) {
  node_.must_start();
  for (std::uint64_t i = 0; i < 3; ++i) ASSERT_TRUE(node_.append(5, 1, i, {"text"}));
  node_.put(node_.file(5, 2), Bytes(node_.bytes_of(node_.file(5, 2)).size(), '\0'));
  expect_loss(node_.file(5, 2), 2);
}

TEST_F(LostFile, IsNotAnEmptyFileWhoseHeaderIsTorn) {
  write_second_file();
  node_.put(node_.file(5, 2), node_.bytes_of(node_.file(5, 2)).substr(0, kFileHeaderBytes));
  node_.flip(node_.file(5, 2), 16);
  node_.must_open();
  expect_no_loss(1);
}

TEST_F(LostFile, IsNoticedAfterAWriteHasCancelledTheRemovalOfItsLog) {
  node_.must_start();
  node_.must_write({push(1, 5, 1, 0, {"overruled"})});
  ASSERT_TRUE(node_.logs->truncate({1}));
  ASSERT_TRUE(node_.touch(1000));
  node_.checkpoint();
  lose(detail::manifest_directory(node_.options.directory));
  node_.must_start();
  ASSERT_TRUE(node_.reclamation->idle_pass(0));
  node_.checkpoint();
  ASSERT_TRUE(node_.listed(5).empty());
  node_.durable = node_.on_disk.state;
  ASSERT_TRUE(node_.append(5, 1, 0, {"back"}));
  lose(node_.file(5, 1));
  expect_loss(node_.file(5, 1), 2);
}

// Deletions must work on a volume that has no inode left.
TEST_F(LostFile, NeedsNoNewMarkerToWriteAfterASealOrARestore) {
  node_.options.segment_bytes = 1U << 20;
  write_entries(1);
  ASSERT_EQ(node_.reclamation->idle_pass(10'000'000'000'000)->sealed, 1U);
  const auto expect_no_new_file = [&](std::uint64_t offset) {
    const std::size_t before = node_.disk.files().size();
    ASSERT_TRUE(node_.append(5, 1, offset, {"text"}));
    EXPECT_EQ(node_.disk.files().size(), before);
  };
  expect_no_new_file(1);
  node_.checkpoint();
  lose(detail::manifest_directory(node_.options.directory));
  node_.must_start();
  expect_no_new_file(2);
}

TEST_F(LostFile, IsNotSuspectedAfterACrashBeforeItsMarker) {
  write_second_file();
  lose(detail::manifest_path(node_.options.directory, {5}, 2));
  node_.put(node_.file(5, 2), "");
  expect_no_loss(1);
}

TEST_F(LostFile, IsNotOneThatTheCheckpointHasDropped) {
  write_second_file();
  node_.checkpoint();
  node_.durable = node_.on_disk.state;
  node_.durable.files[{5}] = {2};
  lose(node_.file(5, 1));
  expect_no_loss(2);
  EXPECT_FALSE(node_.has(detail::manifest_path(node_.options.directory, {5}, 1)));
}

TEST_F(LostFile, IsNoticedAfterAWriteThatFoundNoSpaceForTheManifest) {
  write_entries(1);
  node_.disk.fail(disk::RamOp::sync_dir, 2, Errc::full);  // the first is that of the log's directory
  ASSERT_EQ(node_.append(5, 1, 1, {"refused"}).error().code, Errc::full);
  ASSERT_TRUE(node_.has(detail::manifest_path(node_.options.directory, {5}, 2)));
  ASSERT_TRUE(node_.append(5, 1, 1, {"accepted"}));
  lose(node_.file(5, 2));
  expect_loss(node_.file(5, 2), 2);
}

TEST_F(Cut, RemovesNothingIfTheCutCannotBeRecorded) {
  const auto starts = write_entries(2);
  node_.flip(node_.file(5, 1), starts[1] + 20);
  node_.options.before_cut = [](const TailCut&) { return Status(Error{Errc::corrupt, "not recorded"}); };
  node_.expect_open_fails({"not recorded"});
}

TEST_F(Cut, AMemberRemovesSyncedEntriesEvenFromSealedFiles) {
  node_.options.segment_bytes = 400;
  const auto starts = write_entries(1);
  node_.checkpoint();
  for (std::uint64_t i = 1; i < 8; ++i) ASSERT_TRUE(node_.append(5, 1, i, {"text"}));
  node_.flip(node_.file(5, 1), starts[1] + 20);
  node_.durable = node_.on_disk.state;
  node_.expect_open_fails({"sealed"});
  node_.options.may_cut_synced = true;
  node_.must_open();
  EXPECT_EQ(node_.texts({5}, {1}).size(), 1U);
  EXPECT_EQ(cuts_.front().first.value, 2U);
  EXPECT_EQ(cuts_.front().synced.value, 7U);
  EXPECT_EQ(kept().size(), 3U);
}

TEST_F(Cut, TheOperatorCanGiveUpSyncedEntries) {
  const auto starts = write_entries(4);
  node_.flip(node_.file(5, 1), starts[1] + 20);
  ASSERT_TRUE(request_truncation(node_.disk, node_.options.directory, {2}));
  node_.must_open();
  EXPECT_EQ(node_.logs->recovery().last_index, 1U);
  EXPECT_EQ(kept().size(), 1U);
}

TEST_F(Cut, KeepsOnlyTheNewestCuts) {
  write_entries(1);
  for (std::size_t i = 0; i < detail::kCutsKept + 3; ++i) {
    node_.put(node_.file(5, 1), node_.bytes_of(node_.file(5, 1)) + "torn");
    node_.must_open();
  }
  EXPECT_EQ(kept().size(), detail::kCutsKept);
  EXPECT_TRUE(kept().begin()->first.starts_with("/data/cut/000004/"));
}

TEST_F(Cut, StartsOnAFullVolumeWithoutKeepingTheBytes) {
  write_entries(1);
  node_.put(node_.file(5, 1), node_.bytes_of(node_.file(5, 1)) + "torn");
  node_.disk.set_free_bytes(0);
  node_.must_open();
  EXPECT_TRUE(kept().empty());
  EXPECT_EQ(std::ranges::count(node_.log.events, "log_cut"), 1);
}

TEST_F(Cut, RefusesASealedFileThatEndsEarlyAtARecord) {
  node_.options.segment_bytes = 400;
  const auto starts = write_entries(8);
  node_.checkpoint();
  node_.durable = node_.on_disk.state;
  node_.put(node_.file(5, 1), node_.bytes_of(node_.file(5, 1)).substr(0, starts[1]));
  node_.expect_open_fails({"missing record in a sealed file"});
}

TEST_F(Cut, RefusesACheckpointedEntryWithoutItsLastRecord) {
  write_entries(1);
  ASSERT_TRUE(node_.put({{.index = 2, .messages = {{{5}, {1}, 1, {"a"}}}, .touched = {{4}}, .note = ""}}));
  node_.checkpoint();
  node_.durable = node_.on_disk.state;
  const Bytes bytes = node_.bytes_of(node_.file(5, 1));
  node_.put(node_.file(5, 1), bytes.substr(0, bytes.size() - kStubBytes));
  node_.expect_open_fails({"log q5 ends at seq 1, expected 2"});
}

TEST_F(Cut, RefusesAFileWhoseFirstSeqHasChanged) {
  node_.options.segment_bytes = 400;
  write_entries(8);
  node_.disk.damage(node_.file(5, 2), [](Bytes& bytes) { --bytes[16]; });
  node_.expect_open_fails({"header is damaged (first seq)"});
}

}  // namespace
}  // namespace queen::qlog::cut_test
