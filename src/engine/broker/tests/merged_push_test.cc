// Tests which failures of a merged push apply to all its requests, and which separate them.
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <utility>

#include "broker/pipeline/push_flow.h"
#include "broker/tests/replica_context_fixture.h"

namespace queen::broker::merged_push_test {
namespace {

class MergedPushTest : public testing::ReplicaContextFixture {
 protected:
  // Pushes to two partitions, and has the pipeline respond with `planned`.
  RequestResult<MergedResponse> response_to(RequestResult<machine::Outcome> planned) {
    machine::PushCommand body;
    for (const char* partition : {"a", "b"}) {
      body.batches.emplace_back().queue = std::string("q");
      body.batches.back().partition = std::string(partition);
    }
    machine::Command command = internal_command(std::move(body), clock_, random_);
    const query::Reader reader(submitter_.context().store, submitter_.context().logs);

    std::optional<RequestResult<MergedResponse>> response;
    start(push_at_once(submitter_, reader, command),
          [&response](RequestResult<MergedResponse> result) { response = std::move(result); });
    std::exchange(submitted_, {}).at(0).done(std::move(planned));
    EXPECT_TRUE(submitted_.empty());
    return std::move(response).value();
  }
};

TEST_F(MergedPushTest, EachBatchGetsItsOwnOffset) {
  machine::PushOutcome outcome;
  outcome.batches.emplace_back().items.emplace_back().offset = 7;
  outcome.batches.emplace_back().items.emplace_back().offset = 3;

  const MergedResponse merged = response_to(machine::Outcome{{}, {}, outcome}).value();
  EXPECT_FALSE(merged.must_separate);
  EXPECT_EQ(merged.response.batches.at(0).at(0).offset, 7U);
  EXPECT_EQ(merged.response.batches.at(1).at(0).offset, 3U);
}

TEST_F(MergedPushTest, ARejectionOrAFailedLookupOfIdsSeparatesThePushes) {
  EXPECT_TRUE(response_to(machine::Outcome{ErrorCode::queue_full, "full", {}}).value().must_separate);
  EXPECT_TRUE(response_to(RequestError{ErrorCode::retry, "the index is being built"}).value().must_separate);
}

TEST_F(MergedPushTest, AnUnknownOutcomeIsAnErrorSoThatNothingIsRepeated) {
  const auto response = response_to(RequestError{ErrorCode::outcome_unknown, "unknown"});
  ASSERT_FALSE(response);
  EXPECT_EQ(response.error().code, ErrorCode::outcome_unknown);
}

}  // namespace
}  // namespace queen::broker::merged_push_test
