// Tests the responses to calls that the transport does not accept at once.
#include "broker/cluster/peer_calls.h"

#include <gtest/gtest.h>

#include <set>

#include "support/manual_executor.h"

namespace queen::broker::peer_calls_test {
namespace {

class PeerCallResponses : public ::testing::Test {
 protected:
  PeerCallResponses() {
    calls.serve(PeerService::ephemeral, [](NodeId, BytesView request, UniqueFunction<void(Bytes)> respond) {
      respond(Bytes(request));
    });
  }
  void receive(std::uint64_t from, BytesView body) {
    calls.on_request(NodeId{from}, {1, PeerService::ephemeral, body});
  }

  ManualClock clock;
  ManualExecutor timers{clock};
  SeededRandom random{7};
  std::set<std::uint64_t> full{2, 3};  // the nodes whose send queues are full
  Bytes sent;
  PeerCalls calls{timers, random, [this](NodeId to, BytesView message) {
                    if (full.contains(to.value)) return false;
                    sent += std::get<CallResponse>(*decode_broker_message(message)).body;
                    return true;
                  }};
};

TEST_F(PeerCallResponses, AreSentOnceWhenTheQueueOfTheirNodeHasRoom) {
  receive(2, "a");
  receive(3, "b");
  receive(2, "c");
  timers.run_for(1'000'000);
  EXPECT_EQ(sent, "");
  full.erase(3);
  timers.run_for(1'000'000);
  EXPECT_EQ(sent, "b");
  full.erase(2);
  timers.run_for(1'000'000);
  EXPECT_EQ(sent, "bac");
  EXPECT_TRUE(timers.idle());
}

TEST_F(PeerCallResponses, AreNotOvertaken) {
  receive(2, "a");
  full.clear();
  receive(2, "b");
  receive(3, "c");
  timers.run_for(1'000'000);
  EXPECT_EQ(sent, "cab");
}

TEST_F(PeerCallResponses, StopFurtherCallsOfTheirNodeWhileTheyAreLarge) {
  const Bytes large(16 << 20, 'x');
  receive(2, large);
  receive(2, "rejected");
  full.clear();
  timers.run_for(1'000'000);
  EXPECT_EQ(sent.size(), large.size());
  receive(2, "a");
  EXPECT_EQ(sent.size(), large.size() + 1);
}

TEST_F(PeerCallResponses, AreDroppedAfterTenSeconds) {
  receive(2, "a");
  timers.run_for(10'000'000);
  EXPECT_TRUE(timers.idle());
  EXPECT_EQ(sent, "");
}

}  // namespace
}  // namespace queen::broker::peer_calls_test
