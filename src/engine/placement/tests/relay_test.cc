#include <gtest/gtest.h>

#include "base/time_units.h"
#include "placement/relay_link.h"
#include "support/relay_nodes.h"
#include "wire/binary.h"

namespace queen::placement::relay_test {
namespace {

using peer::Channel;

struct RelayTest : testing::Test, RelayNodes {
  // Responds to the last request of node 2.
  void respond(Bytes body) {
    node(2).received.back().respond(std::move(body), [count = undelivered] { ++*count; });
    timers.run_ready();
  }
  static std::string text_of(const Outcome& outcome) {
    if (!outcome) return "pending";
    return *outcome ? (*outcome)->body : std::string(name_of(outcome->error().code));
  }

  const std::shared_ptr<int> undelivered = std::make_shared<int>(0);
  const Bytes large = Bytes(3 << 20, 'x') + "end";
};

TEST_F(RelayTest, ACallTakesTwoMessagesAndAnIdleRelayNoTimer) {
  for (int i = 0; i < 50; ++i) {
    Outcome& out = call("question");
    EXPECT_EQ(node(2).received.back().request, "question");
    respond("answer");
    EXPECT_EQ(text_of(std::exchange(out, {})), "answer");
  }
  timers.run_for(2 * kSecondUs);
  EXPECT_LE(node(1).sent + node(2).sent, 105);
  EXPECT_EQ(undelivered.use_count(), 1);
  EXPECT_EQ(*undelivered, 0);
  timers.run_for(10 * kSecondUs);
  EXPECT_TRUE(timers.idle());
}

TEST_F(RelayTest, ARefusedCallGoesToTheNextServer) {
  call("question");
  node(2).received.at(0).respond(std::nullopt, nullptr);
  timers.run_ready();
  EXPECT_EQ(node(3).received.at(0).request, "question");
}

TEST_F(RelayTest, WaitsAFewSecondsForAServer) {
  node(2).cut_off = node(3).cut_off = true;
  const Outcome& first = call("first");
  timers.run_for(3 * kSecondUs);
  call("second");
  timers.run_for(2 * kSecondUs);
  EXPECT_EQ(text_of(first), "no_leader");
  node(3).cut_off = false;
  timers.run_for(kSecondUs);
  ASSERT_EQ(node(3).received.size(), 1U);
  EXPECT_EQ(node(3).received[0].request, "second");
}

TEST_F(RelayTest, ALostResponseIsNoticedAndTheRequestNotRepeated) {
  for (const Bytes& body : {Bytes("small"), large}) {
    const Outcome& out = call("question");
    node(2).lose_after = body == large ? 3 : 0;
    respond(body);
    timers.run_for(2 * kSecondUs);
    EXPECT_EQ(text_of(out), "outcome_unknown");
  }
  EXPECT_EQ(node(2).received.size() + node(3).received.size(), 2U);
}

TEST_F(RelayTest, ACallFailsWhenItsServerRestartsOrDies) {
  const Outcome& first = call("first");
  node(2).restart();
  timers.run_for(2 * kSecondUs);
  EXPECT_EQ(text_of(first), "outcome_unknown");
  const Outcome& second = call("second");
  node(2).cut_off = true;
  node(1).handlers.on_unreachable({2}, Channel::control);
  call("third");
  timers.run_for(kSecondUs / 2);
  EXPECT_EQ(text_of(second), "outcome_unknown");
  ASSERT_EQ(node(3).received.size(), 1U);
  EXPECT_EQ(node(3).received[0].request, "third");
}

TEST_F(RelayTest, ALongCallIsCancelledEvenIfTheMessageIsLost) {
  std::stop_source client;
  Outcome& out = call("poll", client.get_token());
  timers.run_for(30 * kSecondUs);
  EXPECT_FALSE(node(2).received.at(0).cancelled.stop_requested());
  node(1).lose_after = 0;
  client.request_stop();
  timers.run_for(2 * kSecondUs);
  EXPECT_TRUE(node(2).received[0].cancelled.stop_requested());
  respond("messages");
  timers.run_for(60 * kSecondUs);
  out.value().value().undelivered();
  timers.run_ready();
  EXPECT_EQ(*undelivered, 1);
}

TEST_F(RelayTest, OnlyWhatASilentCallerCannotHaveIsUndelivered) {
  call("first");
  respond("may have been delivered");
  const Outcome& second = call("second");
  node(1).cut_off = true;
  timers.run_for(6 * kSecondUs);
  EXPECT_EQ(text_of(second), "outcome_unknown");
  EXPECT_TRUE(node(2).received.at(1).cancelled.stop_requested());
  EXPECT_EQ(*undelivered, 0);
  respond("too late");
  EXPECT_EQ(*undelivered, 1);
  EXPECT_EQ(undelivered.use_count(), 1);
}

TEST_F(RelayTest, ALargeResponseWaitsForAFullQueueAndDelaysNoSmallOne) {
  const Outcome& first = call(large);
  EXPECT_TRUE(node(2).received.at(0).request == large);
  node(2).full = Channel::snapshot;
  respond(large);
  const Outcome& second = call("question");
  respond("small");
  EXPECT_EQ(text_of(second), "small");
  timers.run_for(3 * kSecondUs);
  node(2).full.reset();
  timers.run_for(kSecondUs);
  EXPECT_TRUE(text_of(first) == large);
}

// Node 1 is played by hand, because a correct relay never uses an id twice.
TEST_F(RelayTest, AQueuedResponseIsDroppedIfItsCallEndsAndTheIdIsUsedAgain) {
  using Kind = RelayTrailer::Kind;
  constexpr std::uint64_t kCall = 42;
  Bytes list;
  append_le(list, kCall);
  const auto receive = [this](Kind kind, const Bytes& payload) {
    const RelayTrailer trailer{.kind = kind,
                               .call = kind == Kind::request ? kCall : 0,
                               .service = static_cast<std::uint8_t>(RelayService::http),
                               .group = 1,
                               .cluster_id = node(2).view->map.cluster_id,
                               .total = static_cast<std::uint32_t>(payload.size())};
    const Bytes message = payload + wire::to_binary(trailer);
    EXPECT_TRUE(node(2).handlers.on_message({1}, Channel::control, message).has_value());
  };
  node(1).cut_off = true;

  node(2).full = Channel::log;
  receive(Kind::request, "first");
  respond("stays queued");
  receive(Kind::undelivered, list);
  receive(Kind::request, "second");
  ASSERT_EQ(node(2).received.size(), 2U);

  node(2).full.reset();
  timers.run_for(kSecondUs);
  ASSERT_EQ(node(2).sent, 0) << "the response to the first call was sent";

  receive(Kind::ask, list);
  EXPECT_EQ(node(2).sent, 0) << "the second call is running, and was reported as lost";
  respond("answer");
  EXPECT_EQ(node(2).sent, 1);
}

TEST_F(RelayTest, ANodeOfAnotherClusterIsRefused) {
  call("first");
  ++node(1).view->map.cluster_id;
  const Outcome& out = call("second");
  timers.run_for(5 * kSecondUs);
  EXPECT_EQ(text_of(out), "no_leader");
  EXPECT_EQ(node(2).received.size() + node(3).received.size(), 1U);
}

TEST_F(RelayTest, DrainWaitsForResponsesAndStopFailsCalls) {
  call("first");
  bool drained = false;
  node(2).relay->drain([&] { drained = true; });
  const Outcome& second = call("second");
  EXPECT_EQ(node(3).received.size(), 1U);
  EXPECT_FALSE(drained);
  respond("answer");
  node(3).relay->drain([] {});
  const Outcome& third = call("third");
  EXPECT_TRUE(drained);
  node(1).relay->stop();
  EXPECT_EQ(text_of(second), "outcome_unknown");
  EXPECT_EQ(text_of(third), "no_leader");
}

}  // namespace
}  // namespace queen::placement::relay_test
