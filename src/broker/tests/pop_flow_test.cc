// Tests that no wake-up is lost when outcomes arrive late or are errors, as they can on a follower.
#include "broker/consume/pop_flow.h"

#include "broker/tests/node_context_fixture.h"
#include "store/schema/keys.h"

namespace queen::broker::pop_flow_test {
namespace {

class PopFlowTest : public testing::NodeContextFixture {
 protected:
  void start_long_poll(std::stop_token cancelled = {}) {
    machine::PopCommand body;
    body.queue = name_.queue;
    body.group = "workers";
    machine::Command& command = commands_.emplace_back(internal_command(std::move(body), clock_, random_));
    command.deadline_mono_us = clock_.mono_us() + 60'000'000;
    start(flow_.pop(command, true, std::move(cancelled)));
  }
  // Completes the commands that have been submitted so far.
  void respond(const RequestResult<machine::Outcome>& result) {
    for (Submitted& call : std::exchange(submitted_, {})) call.done(result);
  }

  const machine::Outcome empty_{{}, {}, machine::PopOutcome{}};
  const QueueName name_{std::string(kDefaultTenant), "orders"};
  Reads reads_{store_, *logs_, clock_};
  std::deque<machine::Command> commands_;
  AckFlow acks_{submitter_, reads_};
  PopFlow flow_{submitter_, acks_, reads_, [] { return 0; }};
};

TEST_F(PopFlowTest, APopThatIsCancelledDuringItsClaimDoesNotWait) {
  std::stop_source client;
  start_long_poll(client.get_token());
  client.request_stop();
  respond(empty_);
  EXPECT_EQ(flow_.waiting(), 0U);
}

TEST_F(PopFlowTest, CancellingAParkedPopEndsItAndWakesTheNext) {
  std::stop_source client;
  start_long_poll(client.get_token());
  start_long_poll();
  respond(empty_);
  client.request_stop();
  EXPECT_EQ(flow_.waiting(), 1U);
  EXPECT_EQ(submitted_.size(), 1U);
}

// A follower can apply a push before it receives the outcome of a pop that the leader planned earlier.
TEST_F(PopFlowTest, AWakeUpThatOvertakesAnEmptyOutcomeRetriesThePop) {
  start_long_poll();
  flow_.wake(name_);
  respond(empty_);
  EXPECT_EQ(submitted_.size(), 1U);
  respond(empty_);
  EXPECT_EQ(submitted_.size(), 0U);
}

TEST_F(PopFlowTest, WokenPopsThatFailPassTheWakeUpOn) {
  for (int i = 0; i < 9; ++i) start_long_poll();
  respond(empty_);
  flow_.wake(name_);
  ASSERT_EQ(submitted_.size(), 8U);
  respond(tl::unexpected(RequestError{ErrorCode::timeout, "the cluster did not respond in time"}));
  timers().run_for(1'000'000);
  EXPECT_EQ(submitted_.size(), 1U);
}

TEST_F(PopFlowTest, APushThatIsAboutToBePlannedWakesOnePopPerPartition) {
  for (int i = 0; i < 3; ++i) start_long_poll();
  respond(empty_);
  std::vector<Pending> batch(1);
  batch[0].command.tenant = name_.tenant;
  auto& pushed = batch[0].command.body.emplace<machine::PushCommand>().batches;
  pushed.emplace_back().queue = "other";
  EXPECT_FALSE(flow_.wake_for(batch));
  pushed.emplace_back().queue = name_.queue;
  pushed.emplace_back().queue = name_.queue;
  EXPECT_TRUE(flow_.wake_for(batch));
  EXPECT_EQ(submitted_.size(), 2U);
}

TEST_F(PopFlowTest, AnEntryWakesOnePopPerReadyPartitionAndTheOthersWhenALeaseEnds) {
  const auto pending = [&](std::uint64_t pid, std::int64_t ready_at) {
    store_.put(store::Keyspace::pending, store::pending_key(name_.tenant, name_.queue, "workers", Pid{pid}),
               store::encode_i64_row(ready_at));
  };
  store_.put(store::Keyspace::groups, store::group_key(name_.tenant, name_.queue, "workers"),
             store::GroupRow{}.encode());
  for (int i = 0; i < 3; ++i) start_long_poll();
  respond(empty_);
  pending(1, clock_.wall_us() + 5'000'000);
  flow_.wake(name_);
  EXPECT_EQ(submitted_.size(), 0U);
  pending(2, clock_.wall_us());
  flow_.wake(name_);
  EXPECT_EQ(submitted_.size(), 1U);
  timers().run_for(5'000'000);
  EXPECT_EQ(submitted_.size(), 3U);
}

TEST_F(PopFlowTest, AnAppliedMessageWakesAPopAlthoughThisNodesClockIsBehind) {
  const std::int64_t log_time = clock_.wall_us() + 5'000'000;
  store_.put(store::Keyspace::meta, store::kMetaLastNowUs, store::encode_meta_i64(log_time));
  store_.put(store::Keyspace::groups, store::group_key(name_.tenant, name_.queue, "workers"),
             store::GroupRow{}.encode());
  start_long_poll();
  respond(empty_);
  store_.put(store::Keyspace::pending, store::pending_key(name_.tenant, name_.queue, "workers", Pid{1}),
             store::encode_i64_row(log_time));
  flow_.wake(name_);
  EXPECT_EQ(submitted_.size(), 1U);
}

}  // namespace
}  // namespace queen::broker::pop_flow_test
