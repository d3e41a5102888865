#include "replica/raft/snapshot/snapshot_offers.h"

#include "replica/tests/raft_context_fixture.h"

namespace queen::replica::snapshot_offers_test {
namespace {

struct ScriptedSnapshots final : Snapshots {
  void prepare(NodeId, EntryIndex, UniqueFunction<void(Result<SnapshotOffer>)> done) override {
    prepared = std::move(done);
  }
  void release(NodeId) override { ++releases; }
  void fetch(NodeId, SnapshotOffer, UniqueFunction<void(Status)>) override {}
  Status activate() override { return {}; }
  void discard() override {}
  Status on_message(NodeId, BytesView) override { return {}; }

  UniqueFunction<void(Result<SnapshotOffer>)> prepared;
  int releases = 0;
};

// The leader has begun a snapshot for the learner.
class SnapshotOffersTest : public RaftContextFixture {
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

  static constexpr EntryIndex kIndex{11};
  ScriptedSnapshots snapshots_;
  int failures_ = 0;
  SnapshotOffers offers_{context_, snapshots_, {[this] { ++failures_; }, nullptr, nullptr}};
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

}  // namespace
}  // namespace queen::replica::snapshot_offers_test
