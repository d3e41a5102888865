// Tests the steps of a pass, and what every other command does with a base.
#include <gmock/gmock.h>

#include "machine/model/sink_keys.h"
#include "machine/tests/harness.h"
#include "machine/verify/check_state.h"

namespace queen::machine::testing::cleaning_test {
namespace {

using ::testing::HasSubstr;

// The only partition of a compacted topic has the offsets 0 to 5, a second apart.
class Cleaning : public ::testing::Test, public Node {
 protected:
  Cleaning() {
    one<KafkaOutcome>(
        TopicCommand{"q", TopicCommand::Mode::create, 1, {{"cleanup.policy", "compact,delete"}}});
    for (const char* id : {"a", "b", "c", "d", "e", "f"}) {
      now += kSecond;
      push("0", {id});
    }
    now += kSecond;
  }
  ~Cleaning() override {
    FindingList findings;
    check_state(store, "store", findings);
    for (const auto& finding : findings.all) ADD_FAILURE() << finding.what;
  }

  template <class Body>
  Outcome submit(Body body) {
    return run({command(std::move(body))}).at(0);
  }
  PopCommand pop_of(const std::string& group, Subscription::Mode mode) {
    PopCommand pop = pop_command();
    pop.group = group;
    pop.subscription.mode = mode;
    return pop;
  }
  void commit(const std::string& group, std::int64_t offset, bool kafka) {
    TransactionCommand body;
    Position& position = body.positions.emplace_back();
    position.queue = "q";
    position.partition = "0";
    position.group = group;
    position.offset = offset;
    position.kafka = kafka;
    EXPECT_EQ(one<TransactionOutcome>(body).reason, "");
  }
  Outcome seek(const std::string& group, std::optional<std::int64_t> since_us,
               std::optional<std::int64_t> offset) {
    return submit(SeekCommand{"q", group, "0", since_us, 0, 0, {}, offset});
  }
  EraseCommand erasure(std::optional<std::int64_t> before) {
    EraseCommand erase{"q", "0", before};
    erase.whole_partition = true;
    return erase;
  }
  std::int64_t time_of(std::int64_t offset) const {
    return store::append_at(store, kPid, offset)->created_at;
  }
  store::Partition row() const { return store.partition(kPid).value(); }
  std::optional<store::BaseRow> base() const { return store::kBases.get(store, kPid); }
  std::size_t live_chains() const { return store.rows(store::Keyspace::base_owners); }

  static constexpr Pid kPid{1};
};

TEST_F(Cleaning, APassReplacesTheBaseAndChargesItToTheQueue) {
  ASSERT_TRUE(clean(kPid, 3, {1}));
  const Pid first = base()->blocks.pid;
  ASSERT_TRUE(clean(kPid, 5, {1, 4}));
  EXPECT_NE(base()->blocks.pid, first);
  EXPECT_EQ(live_chains(), 1U);
  EXPECT_EQ(base()->start, 0);
  EXPECT_EQ(row().log_start, 5);
  EXPECT_EQ(counters().retained_bytes, row().retained_bytes + 100);
  EXPECT_EQ(appends_of(encode_entry(entries.back()))->at(0).pid, base()->blocks.pid);
  one<KafkaOutcome>(TopicCommand{"q", TopicCommand::Mode::alter, 2, {}});
  EXPECT_GT(push("1", {"x"}).pid, base()->blocks.pid);
}

TEST_F(Cleaning, AStepOfAReplacedPassOrARepeatedOneDoesNothing) {
  const CleanCommand old = begin_pass(kPid, 3, {1}), current = begin_pass(kPid, 3, {2});
  EXPECT_FALSE(one<CleanOutcome>(old).done);
  EXPECT_TRUE(one<CleanOutcome>(current).done);
  EXPECT_FALSE(one<CleanOutcome>(current).done);
  EXPECT_EQ(base()->blocks.last_offset, 2);
}

TEST_F(Cleaning, ALastStepRechecksGroupsAndThePolicy) {
  CleanCommand finish = begin_pass(kPid, 3, {1});
  commit("leasing", 2, false);
  EXPECT_FALSE(one<CleanOutcome>(finish).done);
  commit("leasing", 3, false);
  commit("kafka", 0, true);
  EXPECT_TRUE(one<CleanOutcome>(finish).done);

  commit("leasing", 6, false);
  finish = begin_pass(kPid, 5, {1});
  one<KafkaOutcome>(TopicCommand{"q", TopicCommand::Mode::alter, {}, {{"cleanup.policy", "delete"}}});
  EXPECT_FALSE(one<CleanOutcome>(finish).done);
}

TEST_F(Cleaning, ALastStepRechecksTheSinks) {
  const CleanCommand finish = begin_pass(kPid, 3, {1});
  KvOp put;
  put.kind = KvKind::put;
  put.ns = kSinkNamespace;
  put.key = mirror_prefix("q") + "lake";
  put.value = "{}";
  one<KvOutcome>(KvCommand{{put}});
  EXPECT_FALSE(one<CleanOutcome>(finish).done);
}

TEST_F(Cleaning, TheRetentionHoldOfASinkThatHasNotStartedDelaysAPass) {
  ConfigureCommand hold;
  hold.queue = "q";
  hold.texts["retentionSinkHold"] = "lake";
  hold.integers["retentionSinkHoldMaxSeconds"] = 60;
  ASSERT_TRUE(submit(hold).ok());
  EXPECT_FALSE(clean(kPid, 3, {1}));
  now += 60 * kSecond;
  EXPECT_TRUE(clean(kPid, 3, {1}));
}

TEST_F(Cleaning, AGroupThatTakesLeasesCannotStartInTheBase) {
  ASSERT_TRUE(clean(kPid, 5, {1, 3}));
  PopCommand pinned = pop_of("all", Subscription::Mode::all);
  pinned.partition = "0";
  for (const Outcome& refused : {submit(pop_command()), submit(pop_of("all", Subscription::Mode::all)),
                                 submit(pinned), seek("g", {}, 3), seek("g", time_of(3), {})}) {
    EXPECT_EQ(refused.code, ErrorCode::conflict);
    EXPECT_THAT(refused.error, HasSubstr("fetch"));
  }
  EXPECT_EQ(counters().groups, 0);
  EXPECT_TRUE(submit(pop_of("new", Subscription::Mode::fresh)).ok());
  EXPECT_TRUE(seek("g", time_of(4), {}).ok());
  EXPECT_EQ(one<PopOutcome>(pop_of("g", Subscription::Mode::all)).claims.at(0).first, 5U);
  commit("position", 2, false);
  EXPECT_EQ(submit(pop_of("position", Subscription::Mode::all)).code, ErrorCode::conflict);
}

TEST_F(Cleaning, APopByNamespaceSkipsTheTopicOnlyWhileItsGroupWouldStartInTheBase) {
  ASSERT_TRUE(clean(kPid, 5, {1, 3}));
  PopCommand pop = pop_of("g", Subscription::Mode::all);
  pop.queue.clear();
  pop.labels = PopLabels{};
  for (int i = 0; i < 2; ++i) EXPECT_TRUE(one<PopOutcome>(pop).claims.empty());
  EXPECT_EQ(counters().groups, 0);
  pop.subscription = {Subscription::Mode::timestamp, time_of(4)};
  EXPECT_EQ(one<PopOutcome>(pop).claims.at(0).first, 5U);
}

TEST_F(Cleaning, ASubscriptionInTheBaseDoesNotStopTheOtherQueuesOfAPop) {
  ASSERT_TRUE(clean(kPid, 5, {1, 3}));
  PopCommand pop = pop_of("g", Subscription::Mode::fresh);
  one<PopOutcome>(pop);
  one<SubscribeOutcome>(SubscribeCommand{"g", 0, {}});
  EXPECT_EQ(submit(pop).code, ErrorCode::conflict);

  push("p", {"x"}, "z");
  pop = pop_of("g", Subscription::Mode::all);
  pop.queue.clear();
  pop.labels = PopLabels{};
  EXPECT_EQ(one<PopOutcome>(pop).claims.at(0).queue, "z");
  EXPECT_TRUE(one<PopOutcome>(pop).claims.empty());
}

TEST_F(Cleaning, AKafkaGroupSeeksInTheBase) {
  ASSERT_TRUE(clean(kPid, 5, {1, 3}));
  commit("kafka", 6, true);
  EXPECT_TRUE(seek("kafka", {}, 2).ok());
  EXPECT_EQ(cursor(kPid, "kafka")->committed, 1);
  EXPECT_TRUE(seek("kafka", 0, {}).ok());
  EXPECT_EQ(cursor(kPid, "kafka")->committed, -1);
  EXPECT_EQ(seek("kafka", time_of(3), {}).code, ErrorCode::conflict);
}

TEST_F(Cleaning, DeleteRecordsRemovesOnlyWhatItCovers) {
  ASSERT_TRUE(clean(kPid, 5, {1, 3}));
  const CleanCommand finish = begin_pass(kPid, 5, {1, 3});
  EXPECT_EQ(one<KafkaOutcome>(DeleteRecordsCommand{"q", 0, 2}).offset, 2);
  EXPECT_EQ(one<KafkaOutcome>(DeleteRecordsCommand{"q", 0, 1}).offset, 2);
  EXPECT_EQ(base()->blocks.records, 2);
  EXPECT_FALSE(one<CleanOutcome>(finish).done);
  EXPECT_EQ(one<KafkaOutcome>(DeleteRecordsCommand{"q", 0, 4}).offset, 4);
  EXPECT_EQ(live_chains(), 0U);
  EXPECT_EQ(one<KafkaOutcome>(DeleteRecordsCommand{"q", 0, 5}).offset, 5);
  EXPECT_FALSE(base());
}

TEST_F(Cleaning, APurgeDropsTheBaseAndThePass) {
  ASSERT_TRUE(clean(kPid, 3, {1}));
  begin_pass(kPid, 5, {1});
  EXPECT_EQ(one<PurgeOutcome>(PurgeCommand{"q"}).messages, 4U);
  EXPECT_EQ(live_chains(), 0U);
  EXPECT_EQ(counters().retained_bytes, 0);
}

TEST_F(Cleaning, AnErasureDropsTheBaseAndThePass) {
  ASSERT_TRUE(clean(kPid, 3, {1}));
  begin_pass(kPid, 5, {1});
  EXPECT_EQ(one<EraseOutcome>(erasure({})).row.value().removed.messages, 4U);
  EXPECT_EQ(live_chains(), 0U);
}

TEST_F(Cleaning, ADeletedQueueLeavesNoBase) {
  ASSERT_TRUE(clean(kPid, 3, {1}));
  begin_pass(kPid, 5, {1});
  QueueDeleteCommand deletion;
  deletion.queue = "q";
  for (int steps = 0; steps < 10 && store.partition(kPid); ++steps) submit(deletion);
  EXPECT_FALSE(base());
  EXPECT_EQ(live_chains(), 0U);
}

TEST_F(Cleaning, ARepeatedErasureInsideTheBaseWaitsForAPassAndSparesLaterRecords) {
  ASSERT_TRUE(clean(kPid, 5, {1, 3}));
  commit("kafka", 0, true);
  const EraseCommand erase = erasure(time_of(2));
  EXPECT_FALSE(one<EraseOutcome>(erase).row);
  EXPECT_TRUE(base()->hides(1, time_of(1)));
  EXPECT_EQ(submit(erase).code, ErrorCode::retry);
  ASSERT_TRUE(clean(kPid, 5, {3}));
  EXPECT_EQ(one<EraseOutcome>(erase).row.value().end_offset, 3U);
  EXPECT_EQ(base()->blocks.records, 1);
  EXPECT_EQ(row().txns_start, 3);
  EXPECT_EQ(cursor(kPid, "kafka")->committed, 2);
}

TEST_F(Cleaning, RetentionWaitsForAPassAndThenDropsTheBase) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}});
  const CleanCommand finish = begin_pass(kPid, 3, {1});
  const auto expire = [this] {
    RetentionMove move;
    move.pid = kPid;
    move.log_start_from = row().log_start;
    move.log_start = 4;
    move.log_timestamp = time_of(3);
    return one<RetentionOutcome>(RetentionCommand{{move}}).moved;
  };
  EXPECT_EQ(expire(), 0U);
  EXPECT_TRUE(one<CleanOutcome>(finish).done);
  EXPECT_EQ(expire(), 1U);
  EXPECT_FALSE(base());
}

TEST_F(Cleaning, RefusesWhatCannotBeCompacted) {
  const std::map<std::string, std::optional<std::string>> compact{{"cleanup.policy", "compact"}};
  auto keyed = compact;
  keyed["queen.partitioning"] = "key";
  EXPECT_EQ(one<KafkaOutcome>(TopicCommand{"k", TopicCommand::Mode::create, 1, keyed}).code,
            KafkaCode::invalid_config);
  ConfigureCommand history;
  history.queue = "q";
  history.integers["readBeyondRetention"] = 1;
  history.texts["retentionSinkHold"] = "lake";
  EXPECT_EQ(submit(history).code, ErrorCode::bad_request);
  ASSERT_TRUE(clean(kPid, 3, {1}));
  one<KafkaOutcome>(TopicCommand{"q", TopicCommand::Mode::alter, {}, {{"cleanup.policy", "delete"}}});
  EXPECT_EQ(submit(history).code, ErrorCode::bad_request);
  one<KafkaOutcome>(DeleteRecordsCommand{"q", 0, 3});
  EXPECT_TRUE(submit(history).ok());
  EXPECT_EQ(one<KafkaOutcome>(TopicCommand{"q", TopicCommand::Mode::alter, {}, compact}).code,
            KafkaCode::invalid_config);
}

}  // namespace
}  // namespace queen::machine::testing::cleaning_test
