// Tests that the pushes of one turn share a command, and that each keeps its own result.
#include <gmock/gmock.h>

#include "api/tests/fake_broker.h"
#include "base/async/wake_batch.h"
#include "base/time_units.h"

namespace queen::api::push_merger_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using Partitions = std::vector<std::string>;

class PushMerger : public ::testing::Test, protected ApiHarness {
 protected:
  void push(const std::string& partition, http::Request request = {}, const std::string& payload = "1") {
    const std::string item = R"({"queue":"q","partition":")" + partition + R"(","payload":)" + payload + "}";
    call(Method::post, "/api/v1/push", R"({"items":[)" + item + "]}", std::move(request));
  }
  void push_in_one_turn(const Partitions& partitions) {
    const WakeBatch turn;
    for (const std::string& partition : partitions) push(partition);
  }

  std::vector<Partitions> take_commands() {
    std::vector<Partitions> out;
    for (const machine::Command& command : std::exchange(broker.commands, {})) {
      Partitions& names = out.emplace_back();
      for (const auto& batch : std::get<machine::PushCommand>(command.body).batches)
        names.push_back(batch.partition.str());
    }
    return out;
  }
  static broker::PushResponse stored_at(std::initializer_list<std::uint64_t> offsets) {
    broker::PushResponse out;
    for (const std::uint64_t offset : offsets) out.batches.emplace_back().emplace_back().offset = offset;
    return out;
  }
  std::string body(std::size_t request) const { return replies.at(request)->responses.at(0).body; }
};

TEST_F(PushMerger, ThePushesOfOneTurnShareACommandAndGetTheirOwnResults) {
  push_in_one_turn({"a", R"(\u0062)", "c"});
  EXPECT_THAT(take_commands(), ElementsAre(Partitions{"a", "b", "c"}));

  broker.merged_pushes.at(0)(broker::MergedResponse{.response = stored_at({7, 3, 5}),
                                                    .failures = {{1, {ErrorCode::internal, "unreadable"}}}});
  EXPECT_THAT(body(0), HasSubstr(R"("status":"queued","offset":7})"));
  EXPECT_THAT(body(1), HasSubstr("unreadable"));
  EXPECT_THAT(body(2), HasSubstr(R"([{"index":0,)"));
  EXPECT_THAT(body(2), HasSubstr(R"("offset":5})"));
}

TEST_F(PushMerger, APushOutsideATurnIsSubmittedAtOnce) {
  push("a");
  EXPECT_EQ(broker.pushes.size(), 1U);
}

TEST_F(PushMerger, OneBadPushFailsAlone) {
  push_in_one_turn({"a", R"(\u0062)"});
  take_commands();
  broker.merged_pushes.at(0)(broker::MergedResponse{.must_separate = true});
  EXPECT_THAT(take_commands(), ElementsAre(Partitions{"a"}, Partitions{"b"}));

  broker.pushes.at(0)(RequestError{ErrorCode::queue_full, "full"});
  broker.pushes.at(1)(stored_at({2}));
  EXPECT_THAT(body(0), HasSubstr("queue_full"));
  EXPECT_THAT(body(1), HasSubstr(R"("offset":2})"));
}

TEST_F(PushMerger, AnUnknownOutcomeIsReportedToAllAndNothingIsRepeated) {
  push_in_one_turn({"a", "b"});
  take_commands();
  broker.merged_pushes.at(0)(RequestError{ErrorCode::outcome_unknown, "unknown"});

  EXPECT_THAT(body(0), HasSubstr("outcome_unknown"));
  EXPECT_THAT(body(1), HasSubstr("outcome_unknown"));
  EXPECT_TRUE(take_commands().empty());
}

TEST_F(PushMerger, AllTimeOutAndAreThenNotStoredAlone) {
  push_in_one_turn({"a", "b"});
  take_commands();
  timers.run_for(61 * kSecondUs);
  EXPECT_THAT(body(0), HasSubstr(std::string(kWriteTimeout)));
  EXPECT_THAT(body(1), HasSubstr(std::string(kWriteTimeout)));

  broker.merged_pushes.at(0)(broker::MergedResponse{.must_separate = true});
  EXPECT_TRUE(take_commands().empty());
}

TEST_F(PushMerger, PushesThatArriveDuringACommandFollowItTogether) {
  push_in_one_turn({"a", "b"});
  push_in_one_turn({"c"});
  push_in_one_turn({"d", "e"});
  EXPECT_THAT(take_commands(), ElementsAre(Partitions{"a", "b"}));

  broker.merged_pushes.at(0)(RequestError{ErrorCode::outcome_unknown, "unknown"});
  EXPECT_THAT(take_commands(), ElementsAre(Partitions{"c", "d", "e"}));
  broker.merged_pushes.at(1)(broker::MergedResponse{.response = stored_at({1, 2, 3})});
  EXPECT_THAT(body(4), HasSubstr(R"("offset":3})"));

  push_in_one_turn({"f"});
  EXPECT_THAT(take_commands(), ElementsAre(Partitions{"f"}));
}

TEST_F(PushMerger, APushWaitsNoLongerThanTheDeadlineOfTheCommandBeforeIt) {
  push_in_one_turn({"a", "b"});
  take_commands();
  timers.run_for(20 * kSecondUs);
  push_in_one_turn({"c"});

  while (replies.at(0)->responses.empty()) timers.run_for(kSecondUs);
  EXPECT_THAT(take_commands(), ElementsAre(Partitions{"c"}));
  EXPECT_TRUE(replies.at(2)->responses.empty());
}

TEST_F(PushMerger, AFullGroupOrAnotherTenantDoesNotWait) {
  push_in_one_turn({"a", "b"});
  take_commands();

  const auto stranger = std::make_shared<http::Principal>();
  stranger->tenant = "01b7c0de-0001-7aaa-8bbb-00000000000a";
  http::Request request;
  request.principal = stranger;
  push("c", std::move(request));
  EXPECT_THAT(take_commands(), ElementsAre(Partitions{"c"}));

  Partitions many(64);
  std::ranges::generate(many, [number = 0] mutable { return "p" + std::to_string(number++); });
  push_in_one_turn(many);
  EXPECT_THAT(take_commands(), ElementsAre(many));
}

TEST_F(PushMerger, APartitionOccursOnceInACommandUnderEitherOfItsNames) {
  push_in_one_turn({"1", "0", "1", "0", "Default"});
  EXPECT_THAT(take_commands(),
              ElementsAre(Partitions{"1", "0"}, Partitions{"1", "0"}, Partitions{"Default"}));
}

TEST_F(PushMerger, TenantsAndProducersAreKeptApart) {
  const auto from = [](std::string subject, std::string tenant) {
    const auto principal = std::make_shared<http::Principal>();
    principal->subject = std::move(subject);
    principal->tenant = std::move(tenant);
    http::Request request;
    request.principal = principal;
    return request;
  };
  {
    const WakeBatch turn;
    push("a");
    push("b", from("one", ""));
    push("c", from("one", ""));
    push("d", from("two", ""));
    push("e", from("two", "01b7c0de-0001-7aaa-8bbb-00000000000a"));
  }
  EXPECT_THAT(take_commands(),
              ElementsAre(Partitions{"a"}, Partitions{"b", "c"}, Partitions{"d"}, Partitions{"e"}));
}

TEST_F(PushMerger, ALargePushIsNotMerged) {
  {
    const WakeBatch turn;
    push("a", {}, '"' + std::string(20'000, 'x') + '"');
    push("b");
  }
  EXPECT_THAT(take_commands(), ElementsAre(Partitions{"a"}, Partitions{"b"}));
}

}  // namespace
}  // namespace queen::api::push_merger_test
