// Tests the responses to calls that the transport does not accept at once.
#include "broker/cluster/peer_calls.h"

#include <gtest/gtest.h>

#include <set>

#include "base/text.h"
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

TEST(BrokerMessage, KeepsItsBytes) {
  const auto expect_bytes = [](const BrokerMessage& message, std::string_view hex) {
    const Bytes bytes = encode_broker_message(message);
    EXPECT_EQ(hex_lower(bytes), hex);
    const auto decoded = decode_broker_message(bytes);
    ASSERT_TRUE(decoded) << hex;
    EXPECT_EQ(encode_broker_message(*decoded), bytes);
  };
  expect_bytes(ForwardedCommand{{1, 2, 3}, 4, 5, "x"},
               "000100000000000000020000000000000003000000000000000400000000000000050000000000000078");
  expect_bytes(ForwardQuery{1, 2, {3, 4}},
               "010100000000000000020000000000000003000000000000000400000000000000");
  expect_bytes(ForwardOutcome{1, 2, EntryIndex{3}, 4, "x"},
               "02010000000000000002000000000000000300000000000000040000000000000078");
  expect_bytes(ForwardError{1, 2, {ErrorCode::retry, "x"}},
               "03010000000000000002000000000000000500000072657472790100000078");
  expect_bytes(CallRequest{1, PeerService{0x7F}, "x"},
               "0401000000000000007f78");  // a service of a newer build
  expect_bytes(CallResponse{1, true, "x"}, "0501000000000000000178");
}

}  // namespace
}  // namespace queen::broker::peer_calls_test
