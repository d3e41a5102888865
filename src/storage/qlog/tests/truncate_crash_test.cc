// Tests the truncation marker: crashes during a truncation, and truncations requested for the next open.
#include "qlog/recovery/truncation_marker.h"
#include "qlog/tests/entries_support.h"
#include "qlog/tests/verify_support.h"

namespace queen::qlog::truncate_crash_test {
namespace {

constexpr std::uint64_t kEntries = 50, kCut = 9;

// The cut falls inside sealed files. The checkpoint lists every file, and log 5 has a directory file.
void fill(EntriesNode& node) {
  node.options.segment_bytes = 280;
  node.must_start();
  node.add_mixed(kEntries - 3);
  node.seal_all();
  node.add_mixed(3);
  node.pass();
  ASSERT_GT(node.logs->stats().directories, 0u);
  node.checkpoint_at(4, 0);
}

// Expects either all entries or those below the cut, and that the node can continue from there.
void boot_and_check(EntriesNode& node, std::uint64_t last_max) {
  node.durable = node.on_disk.state;
  const Verified verified = verify(node);
  EXPECT_EQ(verified.kinds(Severity::damage), std::vector<std::string>{});
  ASSERT_NO_FATAL_FAILURE(node.must_start());
  EXPECT_EQ(verified.summary.last_index, node.written);
  ASSERT_TRUE(node.written == kCut - 1 || node.written == last_max) << node.written;
  node.forget_from(node.written + 1);
  node.expect_model();
  node.add_mixed(6);
  node.restart();
  node.expect_model();
}

void lose_power(EntriesNode& node, std::uint64_t seed) {
  SeededRandom random(seed);
  if (seed % 3 == 0) node.disk.crash();
  if (seed % 3 == 1) node.disk.crash_torn(random);
  if (seed % 3 == 2) node.disk.crash_any(random);
}

TEST(TruncateCrash, AtEveryMutation) {
  bool finished = false;
  for (std::uint64_t seed = 0; !finished || seed % 3 != 0; ++seed) {
    SCOPED_TRACE(seed);
    EntriesNode node;
    ASSERT_NO_FATAL_FAILURE(fill(node));
    node.disk.power_off_after(seed / 3);
    finished = node.logs->truncate({kCut}).has_value();
    lose_power(node, seed);
    boot_and_check(node, finished ? kCut - 1 : kEntries);
    if (HasFailure()) return;
  }
}

// The next open sees cuts that are only in the page cache, and must sync them before it removes the marker.
TEST(TruncateCrash, AKilledProcessFollowedByAPowerLoss) {
  bool finished = false;
  for (std::uint64_t changes = 0; !finished; ++changes) {
    SCOPED_TRACE(changes);
    EntriesNode node;
    ASSERT_NO_FATAL_FAILURE(fill(node));
    node.disk.power_off_after(changes);
    finished = node.logs->truncate({kCut}).has_value();
    node.disk.end_process();
    ASSERT_NO_FATAL_FAILURE(node.must_start());
    const std::uint64_t last = node.written;
    node.disk.crash();
    boot_and_check(node, last);
    if (HasFailure()) return;
  }
}

void request(EntriesNode& node, std::uint64_t first) {
  node.reclamation.reset();
  node.logs.reset();
  node.durable = node.on_disk.state;
  ASSERT_TRUE(request_truncation(node.disk, node.options.directory, {first}));
  node.disk.crash();
}

TEST(TruncateCrash, AtEveryMutationOfTheOpenThatFinishesIt) {
  bool finished = false;
  for (std::uint64_t seed = 0; !finished || seed % 3 != 0; ++seed) {
    SCOPED_TRACE(seed);
    EntriesNode node;
    ASSERT_NO_FATAL_FAILURE(fill(node));
    request(node, kCut);
    node.disk.power_off_after(seed / 3);
    finished = node.open().has_value();
    lose_power(node, seed);
    boot_and_check(node, kCut - 1);
    if (HasFailure()) return;
  }
}

TEST(TruncationMarker, EncodesExactlyAsGolden) {
  EntriesNode node;
  node.must_start();
  request(node, 5);
  EXPECT_EQ(hex_lower(node.bytes_of(node.marker())), hex_lower(golden("qlog/truncate.hex")));
}

TEST(TruncationMarker, KeepsTheLowestIndex) {
  EntriesNode node;
  node.must_start();
  for (const std::uint64_t first : {7u, 5u, 6u}) request(node, first);
  EXPECT_EQ(*pending_truncation(node.disk, node.options.directory), EntryIndex{5});
}

TEST(TruncationMarker, BeyondTheLastEntryRemovesNothing) {
  EntriesNode node;
  fill(node);
  request(node, kEntries + 5);
  node.must_start();
  EXPECT_FALSE(node.has(node.marker()));
  node.expect_model();
}

TEST(TruncationMarker, IsANoteForVerification) {
  EntriesNode node;
  fill(node);
  request(node, kCut);
  const Verified verified = verify(node);
  const auto notes = verified.kinds(Severity::note);
  EXPECT_EQ(std::ranges::count(notes, "truncation_marker"), 1);
  EXPECT_EQ(std::ranges::count(notes, "unknown_file"), 0);
  EXPECT_EQ(verified.summary.entries_truncated, kEntries - kCut + 1);
}

TEST(TruncationMarker, EveryDamagedByteIsRefused) {
  EntriesNode node;
  fill(node);
  request(node, kCut);
  for (std::size_t at = 0; at < node.bytes_of(node.marker()).size(); ++at) {
    node.flip(node.marker(), at);
    node.expect_open_fails({"TRUNCATE", "damaged"});
    node.flip(node.marker(), at);
  }
  node.put(node.marker(), node.bytes_of(node.marker()) + "x");
  node.expect_open_fails({"TRUNCATE", "damaged"});
  EXPECT_EQ(verify(node).kinds(Severity::damage), std::vector<std::string>{"truncation_marker"});
}

TEST(TruncationMarker, AtOrBelowTheCheckpointIsRefused) {
  EntriesNode node;
  fill(node);
  request(node, 4);
  node.expect_open_fails({"TRUNCATE", "refusing to truncate acknowledged data"});
}

// A snapshot copies the logs one after another, so it can have a sealed file with part of a later entry.
TEST(TruncationMarker, AllowsIncompleteEntriesAboveItInSealedFiles) {
  EntriesNode node;
  node.must_start();
  node.add({31, 51});
  node.checkpoint_at(1, 0);
  const Bytes early = node.bytes_of(node.file(5, 1));
  node.add({31});
  node.seal_all();
  node.add({31, 51});
  node.seal_all();
  request(node, 2);
  for (const std::uint32_t id : {2u, 3u}) ASSERT_TRUE(node.disk.remove_file(node.file(5, id)));
  node.put(node.file(5, 1), early);
  node.must_start();
  node.forget_from(2);
  node.expect_model();
}

// Entries 1 and 2 are kept and entry 3 is cut, all in one sealed file.
TEST(TruncationMarker, ExcusesUnreadableBytesOnlyFromTheCutOn) {
  for (const std::uint64_t applied : {0u, 1u, 2u}) {
    EntriesNode node;
    node.must_start();
    node.add({31});
    node.add({31});
    const std::size_t cut = node.bytes_of(node.file(3, 1)).size();
    node.add({31});
    node.seal_all();
    node.checkpoint_at(applied, 0);
    request(node, 3);
    Bytes zeroed = node.bytes_of(node.file(3, 1));
    std::fill(zeroed.begin() + static_cast<std::ptrdiff_t>(cut), zeroed.end(), '\0');
    node.put(node.file(3, 1), zeroed);
    for (std::size_t at = kFileHeaderBytes; at < cut; ++at) {
      SCOPED_TRACE(at);
      node.flip(node.file(3, 1), at);
      node.expect_open_fails({"sealed file"});
      node.flip(node.file(3, 1), at);
    }
    node.must_start();
    node.forget_from(3);
    node.expect_model();
  }
}

}  // namespace
}  // namespace queen::qlog::truncate_crash_test
