#include <fmt/format.h>

#include "replica/tests/snapshot_fixture.h"

namespace queen::replica::snapshot_testing {
namespace {

using Delay = std::optional<std::int64_t>;

Files large_contents() {
  return {{"store/data.mdb", random_bytes(9 * kChunkBytesMax + 17, 1)},
          {"qlog/LANES", "1\n"},
          {"qlog/REMOVED", ""},
          {"qlog/q1/r00000001.qlog", random_bytes(kChunkBytesMax, 2)},
          {"qlog/q1/r00000002.qlog", random_bytes(1000, 3)}};
}

class SnapshotTransfer : public ::testing::Test, protected SnapshotPair {
 protected:
  SnapshotTransfer() : SnapshotPair(large_contents()) {}

  void expect_installed() { EXPECT_TRUE(installed() == sender.storage.contents); }
  void expect_failure(const Status& status, Errc code) {
    ASSERT_FALSE(status);
    EXPECT_EQ(status.error().code, code) << status.error().what;
    EXPECT_EQ(files_in(receiver.disk, {""}).size(), 1u) << "only LOCK remains";
    EXPECT_FALSE(receiver.snapshots->activate());
  }
  // Fetches from a sender whose only chunk has these pieces.
  Status fetch_forged(const std::vector<FilePiece>& pieces, std::uint64_t offered_bytes) {
    network = [pieces](NodeId from, Bytes& message) {
      if (from == kSender) message = encode_snapshot_message({5, 0, Chunk{true, pieces}});
      return 0;
    };
    return fetch({.id = 5, .index = kSnapshotIndex, .term = kSnapshotTerm, .bytes = offered_bytes});
  }
};

TEST_F(SnapshotTransfer, CopiesAllFilesWithoutWaiting) {
  const auto offer = prepare().value();
  EXPECT_EQ(offer.bytes, 10 * kChunkBytesMax + 17 + 2 + 1000);
  const std::int64_t started = clock.mono_us();
  ASSERT_TRUE(fetch(offer));
  EXPECT_EQ(clock.mono_us(), started);
  expect_installed();
}

TEST(PacedSnapshot, KeepsToItsRateAfterTheFirstChunksAndRepeatsNone) {
  SnapshotPair pair(large_contents(), kChunkBytesMax);
  std::size_t sent_bytes = 0;
  pair.network = [&](NodeId, Bytes& message) {
    sent_bytes += message.size();
    return 0;
  };
  const auto offer = pair.prepare().value();
  const std::int64_t started_us = pair.clock.mono_us();
  ASSERT_TRUE(pair.fetch(offer));
  EXPECT_GE(pair.clock.mono_us() - started_us, 6'000'000);
  EXPECT_LE(pair.clock.mono_us() - started_us, 10'000'000);
  EXPECT_LT(sent_bytes, offer.bytes + kChunkBytesMax / 2);
}

TEST_F(SnapshotTransfer, CopiesManySmallFilesInBoundedTasks) {
  sender.storage.contents = {{"store/data.mdb", "rows"}};
  for (int i = 0; i < 3000; ++i)
    sender.storage.contents[fmt::format("qlog/q{}/r{:08}.qlog", i % 50, i)] = std::to_string(i);
  std::optional<Status> status;
  receiver.snapshots->fetch(kSender, prepare().value(), [&](Status result) { status = result; });
  std::size_t calls = 0, calls_per_task_max = 0;
  receiver.disk.on_call([&](disk::RamOp) { ++calls; });
  executor.run_until([&] {
    calls_per_task_max = std::max(calls_per_task_max, std::exchange(calls, 0));
    return status.has_value();
  });
  ASSERT_TRUE(*status);
  EXPECT_LT(calls_per_task_max, 300u);
  expect_installed();
}

TEST_F(SnapshotTransfer, SurvivesLossReorderingAndCorruption) {
  SeededRandom faults(3);
  network = [&](NodeId, Bytes& message) -> Delay {
    if (faults.next() % 5 == 0) return std::nullopt;
    if (faults.next() % 5 == 0) message[faults.next() % message.size()] ^= 1;
    return faults.next() % (kSecond / 5);
  };
  ASSERT_TRUE(fetch(prepare().value()));
  EXPECT_GT(rejected_messages, 0u);
  expect_installed();
}

// Each chunk occupies the link for longer than the first retry interval.
TEST_F(SnapshotTransfer, CompletesOverASlowLink) {
  std::int64_t free_at_us = 0;
  std::size_t chunks = 0;
  network = [&](NodeId from, Bytes&) -> Delay {
    if (from == kReceiver) return 0;
    ++chunks;
    free_at_us = std::max(free_at_us, clock.mono_us()) + 3 * kSecond;
    return free_at_us - clock.mono_us();
  };
  const Status fetched = fetch(prepare().value());
  ASSERT_TRUE(fetched) << fetched.error().what;
  EXPECT_LT(chunks, 2 * 12u) << "fewer duplicates than chunks";
}

// The link from the sender fails after three chunks, and the download has stalled.
class StalledTransfer : public SnapshotTransfer {
 protected:
  StalledTransfer() {
    network = [this](NodeId from, Bytes& message) -> Delay {
      if (from == kReceiver) {
        requested.push_back(decode_snapshot_message(message)->chunk_number);
        return 0;
      }
      return link_works || ++chunks_sent_ <= 3 ? Delay(0) : Delay();
    };
    receiver.snapshots->fetch(kSender, offer, [this](Status result) { status = result; });
    executor.run_until([this] { return receiver.snapshots->stall().has_value(); });
    requested.clear();
  }

  const SnapshotOffer offer = prepare().value();
  std::optional<Status> status;
  std::vector<std::uint64_t> requested;
  bool link_works = false;

 private:
  int chunks_sent_ = 0;
};

TEST_F(StalledTransfer, WaitsWithoutAskingAndReportsForHowLong) {
  EXPECT_EQ(receiver.snapshots->stall()->silent_us, 5 * kSecond);

  executor.run_for(3'600 * kSecond);
  EXPECT_FALSE(status);
  EXPECT_TRUE(requested.empty());
  EXPECT_EQ(receiver.snapshots->stall().value().silent_us, 3'605 * kSecond);

  std::uint64_t bytes_on_disk = 0;
  for (const auto& [path, bytes] : files_in(receiver.disk, {"snapshots/"})) bytes_on_disk += bytes.size();
  EXPECT_GT(bytes_on_disk, kChunkBytesMax);
  EXPECT_EQ(receiver.snapshots->stall().value().written_bytes, bytes_on_disk);
}

TEST_F(StalledTransfer, ResumesAtTheFirstChunkThatItLacks) {
  executor.run_for(300 * kSecond);
  link_works = true;
  receiver.snapshots->resume();
  executor.run_for(kSecond / 4);
  EXPECT_FALSE(receiver.snapshots->stall());

  executor.run_for(2 * kSecond);
  ASSERT_TRUE(status.value());
  EXPECT_EQ(std::ranges::min(requested), 3U);
  expect_installed();
}

TEST_F(StalledTransfer, AsksAtMostEveryFourSecondsHoweverOftenItIsResumed) {
  for (int heartbeat = 0; heartbeat < 200; ++heartbeat) {
    receiver.snapshots->resume();
    executor.run_for(kSecond / 10);
  }
  EXPECT_EQ(requested, std::vector<std::uint64_t>(5, 3));
}

TEST_F(StalledTransfer, CancelRemovesTheFilesAndAllowsAnotherFetch) {
  receiver.snapshots->cancel("given up");
  executor.run_ready();
  expect_failure(status.value(), Errc::unavailable);
  EXPECT_EQ(status->error().what, "given up");
  EXPECT_FALSE(receiver.snapshots->stall());

  link_works = true;
  ASSERT_TRUE(fetch(offer));
  expect_installed();
}

TEST_F(StalledTransfer, EndsWhenItResumesAfterTheSnapshotWasReleased) {
  sender.snapshots->release(kReceiver);
  link_works = true;
  receiver.snapshots->resume();
  executor.run_for(4 * kSecond);
  expect_failure(status.value(), Errc::not_found);
  EXPECT_FALSE(receiver.snapshots->stall());
}

// The decision to cancel is made on another thread, so it can arrive while the files are being synced.
TEST_F(SnapshotTransfer, CancelSparesASnapshotThatHasArrivedWhole) {
  receiver.storage.on_verify = [this] { receiver.snapshots->cancel("too late"); };
  ASSERT_TRUE(fetch(prepare().value()));
  executor.run_ready();
  expect_installed();
}

TEST_F(SnapshotTransfer, ReleaseEndsTheFetchAndRemovesTheFiles) {
  const auto offer = prepare().value();
  int chunks = 0;
  network = [&](NodeId from, Bytes&) {
    if (from == kSender && ++chunks == 2) sender.snapshots->release(kReceiver);
    return 0;
  };
  expect_failure(fetch(offer), Errc::not_found);
  executor.run_ready();
  EXPECT_TRUE(sender.disk.list("/data/snapshots")->empty());
}

TEST_F(SnapshotTransfer, PrepareReplacesTheEarlierSnapshot) {
  const auto first = prepare().value();
  const auto second = prepare().value();
  EXPECT_EQ(sender.disk.list("/data/snapshots")->size(), 1u);
  expect_failure(fetch(first), Errc::not_found);
  EXPECT_TRUE(fetch(second));
}

TEST_F(SnapshotTransfer, ReleaseDuringPrepareLeavesNothing) {
  std::optional<Errc> code;
  sender.snapshots->prepare(kReceiver, EntryIndex{1}, [&](const Result<SnapshotOffer>& offer) {
    if (!offer) code = offer.error().code;
  });
  sender.snapshots->release(kReceiver);
  executor.run_ready();
  EXPECT_EQ(code, Errc::not_found);
  EXPECT_TRUE(sender.disk.list("/data/snapshots")->empty());
}

TEST_F(SnapshotTransfer, FailedPrepareLeavesNothing) {
  sender.storage.error = Error{Errc::corrupt, "damaged"};
  EXPECT_EQ(prepare().error().code, Errc::corrupt);
  EXPECT_TRUE(sender.disk.list("/data/snapshots")->empty());
}

TEST_F(SnapshotTransfer, ServesOnlyTheNodeThatItWasPreparedFor) {
  const auto offer = prepare().value();
  bool released = false;
  network = [&](NodeId, Bytes& message) {
    released = std::get<ChunkFailure>(decode_snapshot_message(message)->body).released;
    return Delay();
  };
  ASSERT_TRUE(
      sender.snapshots->on_message(NodeId{3}, encode_snapshot_message({offer.id, 0, ChunkRequest{}})));
  executor.run_ready();
  EXPECT_TRUE(released);
}

TEST_F(SnapshotTransfer, DropsMessagesWhileTooManyAreQueued) {
  int responses = 0;
  network = [&](NodeId, Bytes&) {
    ++responses;
    return Delay();
  };
  for (int i = 0; i < 1000; ++i)
    ASSERT_TRUE(sender.snapshots->on_message(kReceiver, encode_snapshot_message({1, 0, ChunkRequest{}})));
  executor.run_ready();
  EXPECT_EQ(responses, 32);
}

TEST_F(SnapshotTransfer, SendsThePreparedLengthOfFilesThatGrowOrShrink) {
  const auto offer = prepare().value();
  const std::string log = outgoing_directory("/data", offer.id) + "/qlog/q1/";
  ASSERT_TRUE(sender.disk.open(log + "r00000001.qlog", disk::Open::read_write)
                  .value()
                  ->pwrite(kChunkBytesMax, "more"));
  ASSERT_TRUE(sender.disk.open(log + "r00000002.qlog", disk::Open::read_write).value()->truncate(400));
  sender.storage.contents["qlog/q1/r00000002.qlog"].replace(400, 600, 600, '\0');
  ASSERT_TRUE(fetch(offer));
  expect_installed();
}

TEST_F(SnapshotTransfer, ReportsAReadErrorOfTheSender) {
  const auto offer = prepare().value();
  sender.disk.fail(disk::RamOp::pread, 6, Errc::unavailable);
  expect_failure(fetch(offer), Errc::unavailable);
}

TEST_F(SnapshotTransfer, RemovesASnapshotThatFailsVerification) {
  receiver.storage.error = Error{Errc::corrupt, "damaged"};
  expect_failure(fetch(prepare().value()), Errc::corrupt);
}

TEST_F(SnapshotTransfer, RejectsAnOfferThatDoesNotFit) {
  const auto offer = prepare().value();
  receiver.disk.set_free_bytes(offer.bytes - 1);
  network = [](NodeId, Bytes&) {
    ADD_FAILURE() << "nothing must be requested";
    return Delay();
  };
  expect_failure(fetch(offer), Errc::full);
}

TEST_F(SnapshotTransfer, FailsWhenTheVolumeFillsUp) {
  receiver.disk.fail(disk::RamOp::pwrite, 6, Errc::full);
  expect_failure(fetch(prepare().value()), Errc::full);
}

TEST_F(SnapshotTransfer, RunsOneFetchAtATime) {
  const auto offer = prepare().value();
  bool first_succeeded = false;
  receiver.snapshots->fetch(kSender, offer,
                            [&](const Status& status) { first_succeeded = status.has_value(); });
  EXPECT_EQ(fetch(offer).error().code, Errc::busy);
  executor.run_ready();
  EXPECT_TRUE(first_succeeded);
}

TEST_F(SnapshotTransfer, DiscardRemovesTheStagedFiles) {
  ASSERT_TRUE(fetch(prepare().value()));
  receiver.snapshots->discard();
  executor.run_ready();
  EXPECT_TRUE(receiver.disk.list("/data/snapshots")->empty());
  EXPECT_FALSE(receiver.snapshots->activate());
}

TEST_F(SnapshotTransfer, DiscardKeepsASnapshotWhoseActivationMayHaveSucceeded) {
  ASSERT_TRUE(fetch(prepare().value()));
  receiver.disk.fail(disk::RamOp::sync_dir, 1, Errc::unavailable);
  ASSERT_FALSE(receiver.snapshots->activate());
  receiver.snapshots->discard();
  executor.run_ready();
  ASSERT_TRUE(install());
  EXPECT_TRUE(files_in(receiver.disk, {"store/", "qlog/"}) == sender.storage.contents);
}

TEST_F(SnapshotTransfer, WritesNothingForAPathOutsideTheSnapshot) {
  expect_failure(fetch_forged({{"store/../../../raft/state.json", 0, "x"}}, 1), Errc::unavailable);
  EXPECT_GT(rejected_messages, 0u);
}

TEST_F(SnapshotTransfer, RejectsPiecesThatDoNotFormTheOfferedFiles) {
  const std::vector<std::vector<FilePiece>> cases = {
      {{"store/a", 0, "12345"}},
      {{"store/a", 0, "123"}},
      {{"store/a", 1ULL << 62, "1234"}},
      {{"store/a", 0, "12"}, {"store/a", 3, "34"}},
      {{"store/a", 0, "12"}, {"store/b", 2, "34"}},
      {{"store/a", 0, "12"}, {"store/a", 0, "34"}},
      {{"store/a", 0, "1234"}, {"store/a", 4, ""}},
  };
  for (const auto& pieces : cases) expect_failure(fetch_forged(pieces, 4), Errc::corrupt);
  EXPECT_TRUE(fetch_forged({{"store/a", 0, "12"}, {"store/a", 2, "34"}}, 4));
}

}  // namespace
}  // namespace queen::replica::snapshot_testing
