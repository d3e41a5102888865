#include "replica/raft/snapshot/snapshot_offers.h"

#include "replica/tests/raft_context_fixture.h"

namespace queen::replica::snapshot_offers_test {
namespace {

struct ScriptedSnapshots final : Snapshots {
  void prepare(NodeId, EntryIndex, UniqueFunction<void(Result<SnapshotOffer>)> done) override {
    prepared = std::move(done);
  }
  void release(NodeId) override { ++releases; }
  void fetch(NodeId, SnapshotOffer offer, UniqueFunction<void(Status)> done) override {
    fetched_id = offer.id;
    fetched = std::move(done);
  }
  std::optional<Stall> stall() const override { return stalled; }
  void resume() override { ++resumptions; }
  void cancel(std::string reason) override {
    stalled.reset();
    fetched(Error{Errc::unavailable, std::move(reason)});
  }
  Status activate() override { return {}; }
  void discard() override {}
  Status on_message(NodeId, BytesView) override { return {}; }

  UniqueFunction<void(Result<SnapshotOffer>)> prepared;
  UniqueFunction<void(Status)> fetched;
  std::uint64_t fetched_id = 0;
  std::optional<Stall> stalled;
  int releases = 0, resumptions = 0;
};

constexpr std::int64_t kMinuteUs = 60'000'000;
constexpr NodeId kLeader{3}, kNextLeader{4};

class OffersFixture : public RaftContextFixture {
 protected:
  // Makes node 1 one of three voters, which knows no leader. Its log ends at `last`.
  void follow_nobody(EntryIndex last = EntryIndex{10}) {
    const Membership membership{EntryIndex{10},
                                1,
                                1,
                                {{NodeId{1}, true, "", "", 1},
                                 {kLearner, false, "", "", 7},
                                 {kLeader, true, "", "", 3},
                                 {kNextLeader, true, "", "", 4}}};
    restart_with({{1, {}, membership.index}, last, last, last, {{last, 1}}, membership, {}});
  }
  void hear_from(NodeId leader) {
    RaftMessage heartbeat;
    heartbeat.from = leader;
    heartbeat.to = context_.self();
    heartbeat.term = context_.consensus->status().term + 1;
    context_.consensus->receive(heartbeat);
    context_.consensus->flush();
    ASSERT_EQ(context_.consensus->status().leader, leader);
  }

  ScriptedSnapshots snapshots_;
  int failures_ = 0;
  SnapshotOffers offers_{context_, snapshots_, {[this] { ++failures_; }, nullptr, nullptr}};
};

// The leader has begun a snapshot for the learner.
class SnapshotOffersTest : public OffersFixture {
 protected:
  SnapshotOffersTest() {
    lead_with_learner(7);
    offers_.index_for(kLearner);
    offers_.tick();
  }
  // The purge point stays below the snapshot, so that only the directory can make it obsolete.
  void lead_with_learner(std::uint64_t directory_id) {
    restart_with(10, directory_id);
    commit();
  }
  void complete_snapshot() {
    snapshots_.prepared(SnapshotOffer{1, kIndex, 2, 4096});
    thread_.run_ready();
  }
  void begin_transfer() {
    complete_snapshot();
    offers_.on_progress(kLearner);
  }
  // Expects that the snapshot, and the log after it, are kept for exactly `us` of the learner's silence.
  void expect_kept_for(std::int64_t us) {
    clock_.advance(us);
    offers_.tick();
    EXPECT_EQ(offers_.purge_limit(), kIndex);
    EXPECT_EQ(snapshots_.releases, 0);

    clock_.advance(1);
    offers_.tick();
    EXPECT_EQ(offers_.purge_limit().value, UINT64_MAX);
    EXPECT_EQ(snapshots_.releases, 1);
  }

  static constexpr EntryIndex kIndex{11};
};

// Otherwise a member that restarts slowly would need another snapshot after each one.
TEST_F(SnapshotOffersTest, KeepsTheEntriesAfterAnOfferedSnapshotUntilItIsReleased) {
  complete_snapshot();
  offers_.tick();
  EXPECT_EQ(offers_.index_for(kLearner), kIndex);
  EXPECT_EQ(offers_.purge_limit(), kIndex);
  lead_with_learner(0);
  offers_.tick();
  EXPECT_EQ(offers_.purge_limit().value, UINT64_MAX);
}

// The member answers heartbeats, so raft-rs keeps asking for its snapshot.
TEST_F(SnapshotOffersTest, HoldsTheLogOnlyWhileTheMemberFetchesChunks) {
  complete_snapshot();
  const auto pass = [this](std::int64_t us) {
    clock_.advance(us);
    offers_.index_for(kLearner);
    offers_.tick();
  };
  pass(settings_.purge_hold_us);
  offers_.on_progress(kLearner);
  pass(settings_.purge_hold_us);
  EXPECT_EQ(offers_.purge_limit(), kIndex);
  pass(1);
  EXPECT_EQ(offers_.purge_limit().value, UINT64_MAX);
}

// The second transfer goes on, or no replica could leave a full node.
TEST_F(SnapshotOffersTest, ALearnerStartsAgainOnceWhenAVoterRunsOutOfSpace) {
  context_.voter_lacks_space = true;
  for (const EntryIndex offered : {EntryIndex{}, kIndex}) {
    complete_snapshot();
    offers_.tick();
    EXPECT_EQ(offers_.index_for(kLearner), offered);
    offers_.tick();
  }
}

TEST_F(SnapshotOffersTest, ALearnerStartsAgainBeforeItsTransferTakesHalfOfTheRoom) {
  const auto shrink_to = [this](double room) {
    context_.learner_hold.measure(room, EntryIndex{20});
    offers_.tick();
  };
  for (const double room : {400.0, 200.0, 100.0}) shrink_to(room);  // the copy of the store does not count
  complete_snapshot();
  shrink_to(74);
  EXPECT_EQ(offers_.purge_limit(), kIndex);
  shrink_to(55);
  EXPECT_EQ(offers_.purge_limit().value, UINT64_MAX);
  EXPECT_EQ(snapshots_.releases, 1);
}

TEST_F(SnapshotOffersTest, WaitsTwiceAsLongAfterEachFailedTransfer) {
  for (const std::int64_t pause_us : {2'000'000, 4'000'000, 8'000'000}) {
    complete_snapshot();
    snapshots_.prepared = nullptr;
    offers_.on_failed(kLearner, {1});
    ASSERT_EQ(std::exchange(failures_, 0), 1);
    clock_.advance(pause_us - 1);
    offers_.tick();
    EXPECT_FALSE(snapshots_.prepared);
    clock_.advance(1);
    offers_.tick();
    ASSERT_TRUE(snapshots_.prepared);
  }
}

// The snapshot may lack the entry that added the new directory.
TEST_F(SnapshotOffersTest, DoesNotOfferASnapshotThatWasBegunForAnotherDirectory) {
  lead_with_learner(9);
  complete_snapshot();
  EXPECT_EQ(offers_.index_for(kLearner).value, 0U);
}

TEST_F(SnapshotOffersTest, WithdrawsAnOfferWhenTheDirectoryIsReplaced) {
  complete_snapshot();
  lead_with_learner(9);
  offers_.tick();
  EXPECT_EQ(snapshots_.releases, 1);
  EXPECT_EQ(offers_.index_for(kLearner).value, 0U);
}

TEST_F(SnapshotOffersTest, KeepsAnInterruptedTransferForTheHold) {
  begin_transfer();
  expect_kept_for(settings_.purge_hold_us);
}

TEST_F(SnapshotOffersTest, KeepsASnapshotThatNobodyFetchesForAMinute) {
  complete_snapshot();
  expect_kept_for(kMinuteUs);
}

TEST_F(SnapshotOffersTest, KeepsAnInterruptedTransferForAMinuteWhileAVoterLacksSpace) {
  context_.voter_lacks_space = true;
  complete_snapshot();
  offers_.tick();  // gives up the snapshot that was begun with space
  snapshots_.releases = 0;

  offers_.index_for(kLearner);
  offers_.tick();
  begin_transfer();
  expect_kept_for(kMinuteUs);
}

TEST_F(SnapshotOffersTest, OffersTheSameSnapshotAfterItIsElectedAgain) {
  begin_transfer();
  follow_nobody();
  offers_.tick();
  EXPECT_EQ(offers_.purge_limit(), kIndex);

  lead_with_learner(7);
  offers_.tick();
  EXPECT_EQ(offers_.index_for(kLearner), kIndex);
  EXPECT_EQ(snapshots_.releases, 0);
}

TEST_F(SnapshotOffersTest, KeepsAnInterruptedTransferOnlyForTheHoldWithoutALeader) {
  begin_transfer();
  follow_nobody();
  expect_kept_for(settings_.purge_hold_us);
}

TEST_F(SnapshotOffersTest, ReleasesAnInterruptedTransferOnceAnotherNodeLeads) {
  begin_transfer();
  follow_nobody();
  hear_from(kNextLeader);
  offers_.tick();
  EXPECT_EQ(snapshots_.releases, 1);
}

TEST_F(SnapshotOffersTest, ReleasesASnapshotThatNobodyFetchesWhenItStepsDown) {
  complete_snapshot();
  follow_nobody();
  offers_.tick();
  EXPECT_EQ(snapshots_.releases, 1);
}

// Node 1 is downloading a snapshot from its leader.
class SnapshotDownloadTest : public OffersFixture {
 protected:
  SnapshotDownloadTest() {
    follow_nobody();
    hear_from(kLeader);
    offer(kLeader, kFirst);
  }
  void offer(NodeId from, std::uint64_t id) {
    offers_.on_offer(from, {.id = id, .index = EntryIndex{50}, .term = 2, .bytes = 4096});
    thread_.run_ready();
  }
  void stall_for(std::int64_t us) {
    snapshots_.stalled = Snapshots::Stall{.silent_us = us, .written_bytes = 1000};
    offers_.tick();
    thread_.run_ready();
  }

  static constexpr std::uint64_t kFirst = 1, kSecond = 2;
  static constexpr std::int64_t kBrieflyUs = 5'000'000;
};

TEST_F(SnapshotDownloadTest, TheSameOfferResumesAStalledDownload) {
  offer(kLeader, kFirst);
  EXPECT_EQ(snapshots_.resumptions, 0);

  stall_for(kBrieflyUs);
  offer(kLeader, kFirst);
  EXPECT_EQ(snapshots_.resumptions, 1);
  EXPECT_TRUE(offers_.loading());
}

TEST_F(SnapshotDownloadTest, DescribesAStallOnlyWhileItLasts) {
  EXPECT_FALSE(offers_.describe_stall());
  stall_for(kBrieflyUs);
  EXPECT_TRUE(offers_.describe_stall().value().starts_with(
      "this node has 1000 of the 4096 bytes of a snapshot, and receives no more from node 3"));
}

TEST_F(SnapshotDownloadTest, WaitsForTheHoldAlsoWithoutALeader) {
  follow_nobody();
  stall_for(settings_.purge_hold_us);
  EXPECT_TRUE(offers_.loading());
  stall_for(settings_.purge_hold_us + 1);
  EXPECT_FALSE(offers_.loading());
}

TEST_F(SnapshotDownloadTest, WaitsForAMinuteWhileItsVolumeLacksSpace) {
  context_.lacks_space = true;
  stall_for(kMinuteUs);
  EXPECT_TRUE(offers_.loading());
  stall_for(kMinuteUs + 1);
  EXPECT_FALSE(offers_.loading());
}

TEST_F(SnapshotDownloadTest, AnotherSnapshotReplacesOnlyAStalledDownloadAndWithoutAPause) {
  offer(kLeader, kSecond);
  offer(kLeader, kSecond);
  EXPECT_EQ(snapshots_.fetched_id, kFirst);

  stall_for(kBrieflyUs);
  offer(kLeader, kSecond);
  offer(kLeader, kSecond);
  EXPECT_EQ(snapshots_.fetched_id, kSecond);
}

TEST_F(SnapshotDownloadTest, AnotherLeaderEndsAStalledDownloadEvenWithoutAnOffer) {
  hear_from(kNextLeader);
  stall_for(kBrieflyUs);
  EXPECT_FALSE(offers_.loading());

  offer(kNextLeader, kSecond);
  EXPECT_EQ(snapshots_.fetched_id, kSecond);
}

TEST_F(SnapshotDownloadTest, ALateOfferOfAFormerLeaderChangesNothing) {
  stall_for(kBrieflyUs);
  offer(kNextLeader, kSecond);
  EXPECT_TRUE(offers_.loading());
  EXPECT_EQ(snapshots_.resumptions, 0);
}

TEST_F(SnapshotDownloadTest, EndsAStalledDownloadThatTheLogHasOvertaken) {
  follow_nobody(EntryIndex{50});
  stall_for(kBrieflyUs);
  EXPECT_FALSE(offers_.loading());
}

}  // namespace
}  // namespace queen::replica::snapshot_offers_test
