#include "broker/pipeline/push_merger.h"

#include <gmock/gmock.h>

#include <ranges>

#include "base/async/wake_batch.h"
#include "base/time_units.h"
#include "broker/tests/replica_context_fixture.h"

namespace queen::broker::push_merger_test {
namespace {

using ::testing::ElementsAre;
using Partitions = std::vector<std::string>;

class PushMergerTest : public testing::ReplicaContextFixture {
 protected:
  void push(const std::string& partition, const std::string& tenant = "t", std::int64_t deadline_us = 0) {
    machine::PushCommand body;
    body.batches.emplace_back().queue = std::string("q");
    body.batches.back().partition = partition;
    machine::Command& command = commands_.emplace_back(internal_command(std::move(body), clock_, random_));
    command.tenant = tenant;
    command.deadline_mono_us = deadline_us;

    const std::size_t at = results_.size();
    results_.emplace_back("waiting");
    submit_merged(submitter_, command, [this, at](RequestResult<machine::PushOutcome> result) {
      results_[at] = result ? std::to_string(result->batches.at(0).items.at(0).offset) : result.error().error;
    });
  }

  void push_in_one_turn(const Partitions& partitions) {
    const WakeBatch turn;
    for (const std::string& partition : partitions) push(partition);
  }

  static Partitions partitions_of(const Submitted& call) {
    Partitions names;
    for (const auto& batch : std::get<machine::PushCommand>(call.command.body).batches)
      names.push_back(batch.partition.str());
    return names;
  }

  std::vector<Partitions> in_flight() const {
    return submitted_ | std::views::transform(partitions_of) | std::ranges::to<std::vector>();
  }

  // Plans the commands in flight. Each offset is its partition's number, and the partition `full` is refused.
  void plan() {
    for (Submitted& call : std::exchange(submitted_, {})) {
      const Partitions names = partitions_of(call);
      if (std::ranges::contains(names, "full")) {
        call.done(machine::Outcome{ErrorCode::queue_full, "full", {}});
        continue;
      }

      machine::PushOutcome outcome;
      for (const std::string& name : names)
        outcome.batches.emplace_back().items.emplace_back().offset = std::stoul(name);
      call.done(machine::Outcome{{}, {}, outcome});
    }
  }

  std::deque<machine::Command> commands_;
  std::vector<std::string> results_;
};

TEST_F(PushMergerTest, ThePushesOfOneTurnShareACommandAndGetTheirOwnResults) {
  push_in_one_turn({"7", "3", "5"});
  EXPECT_THAT(in_flight(), ElementsAre(Partitions{"7", "3", "5"}));

  plan();
  EXPECT_THAT(results_, ElementsAre("7", "3", "5"));
}

TEST_F(PushMergerTest, APushOutsideATurnIsSubmittedAtOnce) {
  push("1");
  EXPECT_THAT(in_flight(), ElementsAre(Partitions{"1"}));
  plan();
}

TEST_F(PushMergerTest, OneBadPushFailsAlone) {
  push_in_one_turn({"1", "full", "2"});
  plan();
  EXPECT_THAT(in_flight(), ElementsAre(Partitions{"1"}, Partitions{"full"}, Partitions{"2"}));

  plan();
  EXPECT_THAT(results_, ElementsAre("1", "full", "2"));
}

TEST_F(PushMergerTest, AFailedLookupOfIdsFailsNoOtherPush) {
  push_in_one_turn({"1", "2"});
  std::exchange(submitted_, {}).at(0).done(RequestError{ErrorCode::retry, "the index is being built"});
  EXPECT_THAT(in_flight(), ElementsAre(Partitions{"1"}, Partitions{"2"}));

  plan();
  EXPECT_THAT(results_, ElementsAre("1", "2"));
}

TEST_F(PushMergerTest, AnUnknownOutcomeIsReportedToAllAndNothingIsRepeated) {
  push_in_one_turn({"1", "2"});
  std::exchange(submitted_, {}).at(0).done(RequestError{ErrorCode::outcome_unknown, "unknown"});

  EXPECT_THAT(results_, ElementsAre("unknown", "unknown"));
  EXPECT_TRUE(submitted_.empty());
}

TEST_F(PushMergerTest, APartitionOccursOnceInACommandUnderEitherOfItsNames) {
  push_in_one_turn({"1", "0", "1", "0", "Default"});
  EXPECT_THAT(in_flight(), ElementsAre(Partitions{"1", "0"}, Partitions{"1", "0"}, Partitions{"Default"}));
  submitted_.back().done(RequestError{ErrorCode::retry, "ended"});
  submitted_.pop_back();
  plan();
}

TEST_F(PushMergerTest, TenantsAndDistantDeadlinesAreKeptApart) {
  {
    const WakeBatch turn;
    push("1", "a", kSecondUs);
    push("2", "b", kSecondUs);
    push("3", "b", kSecondUs + 1);
    push("4", "b", 2 * kSecondUs);
    push("5", "b", kSecondUs);
  }
  EXPECT_THAT(in_flight(),
              ElementsAre(Partitions{"1"}, Partitions{"2", "3"}, Partitions{"4"}, Partitions{"5"}));
  plan();
}

}  // namespace
}  // namespace queen::broker::push_merger_test
