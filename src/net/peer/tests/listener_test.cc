// A transport and raw sockets that misbehave.
#include <sys/resource.h>

#include <list>

#include "peer/detail/channel_worker.h"
#include "peer/tests/support.h"

namespace queen::peer::test {
namespace {

using detail::FrameType;
using detail::Reason;

class PeerListener : public testing::Test {
 protected:
  PeerListener() { node.start(); }
  void join(RawClient& raw, std::uint64_t from = 2) {
    raw.connect(node);
    raw.authenticate(NodeId{from}, node);
  }
  // Opens connections that send nothing, and waits until the node has accepted them all.
  void open_idle(std::size_t count, const char* source) {
    for (std::size_t i = 0; i < count; ++i) idle.emplace_back(source).connect(node);
    RawClient last(source);
    join(last, 99);
  }

  TestNode node{1};
  RawClient client;
  std::list<RawClient> idle;
};

TEST_F(PeerListener, AnUnusableAddressNamesItsSetting) {
  const auto taken = listen_tcp(node.settings, Logger(null_log(), "peer"));
  ASSERT_FALSE(taken);
  EXPECT_EQ(taken.error().code, Errc::unavailable);
  EXPECT_TRUE(taken.error().what.starts_with("QUEEN_RAFT_LISTEN"));
  node.settings.listen = "7400";
  const auto malformed = listen_tcp(node.settings, Logger(null_log(), "peer"));
  ASSERT_FALSE(malformed);
  EXPECT_EQ(malformed.error().code, Errc::invalid);
}

TEST_F(PeerListener, GarbageClosesTheConnectionWithOneLine) {
  client.connect(node);
  client.write("GET / HTTP/1.1\r\n\r\n");
  EXPECT_EQ(client.read_refusal(), Reason::protocol);
  EXPECT_TRUE(client.wait_until_closed());
  EXPECT_EQ(node.log.count("WARN peer_refused"), 1u);
}

TEST_F(PeerListener, AMessageBeforeTheHandshakeIsNotDelivered) {
  client.connect(node);
  client.send({FrameType::message, ""});
  EXPECT_EQ(client.read_refusal(), Reason::protocol);
  EXPECT_TRUE(node.received().empty());
}

TEST_F(PeerListener, ABadChecksumClosesOnlyThatConnection) {
  RawClient other;
  join(client);
  join(other, 3);
  Bytes damaged = encoded({FrameType::message, "damaged"});
  damaged[10] ^= 1;
  client.write(damaged + encoded({FrameType::message, "behind it"}));
  EXPECT_EQ(client.read_refusal(), Reason::checksum);
  EXPECT_TRUE(client.wait_until_closed());
  other.send({FrameType::message, "intact"});
  ASSERT_TRUE(node.wait_for_messages(1));
  EXPECT_EQ(node.received()[0].message, "intact");
  EXPECT_EQ(node.log.count(""), 1u);
}

TEST_F(PeerListener, ANewerConnectionClosesTheOlderFirst) {
  RawClient newer;
  join(client);
  join(newer);
  client.send({FrameType::message, "stale"});
  EXPECT_TRUE(client.wait_until_closed());
  newer.send({FrameType::message, "fresh"});
  ASSERT_TRUE(node.wait_for_messages(1));
  EXPECT_EQ(node.received()[0].message, "fresh");
}

TEST_F(PeerListener, OnlyAnUnauthenticatedConnectionExpires) {
  RawClient silent;
  join(client);
  silent.connect(node);
  EXPECT_TRUE(silent.wait_until_closed());
  client.send({FrameType::message, "still open"});
  EXPECT_TRUE(node.wait_for_messages(1));
  EXPECT_EQ(node.log.count(""), 0u);
}

TEST_F(PeerListener, IdleConnectionsAreBoundedAndDoNotDisplaceAnotherHost) {
  client.connect(node);
  open_idle(detail::kUnauthenticatedMax + 10, "127.0.0.2");
  EXPECT_TRUE(idle.front().wait_until_closed());
  // The client is older, so it would have expired first if the idle connection had merely timed out.
  client.authenticate(NodeId{2}, node);
}

TEST_F(PeerListener, TheNumberOfConnectedNodesIsBounded) {
  for (std::uint64_t i = 0; i < detail::kCallersMax; ++i) join(idle.emplace_back(), 10 + i);
  join(client);
  EXPECT_EQ(client.read_refusal(), Reason::too_many_peers);
  RawClient again;
  join(again, 10);
  again.send({FrameType::message, "a node that is connected may reconnect"});
  EXPECT_TRUE(node.wait_for_messages(1));
}

TEST_F(PeerListener, WaitsForAFreeDescriptor) {
  rlimit original{};
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &original), 0);
  const rlimit none{0, original.rlim_max};
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &none), 0);
  client.connect(node);
  const bool paused = node.log.wait_for("WARN peer_accept_paused");
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &original), 0);
  EXPECT_TRUE(paused);
  client.authenticate(NodeId{2}, node);
}

}  // namespace
}  // namespace queen::peer::test
