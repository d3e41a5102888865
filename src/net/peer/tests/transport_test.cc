// Two transports on loopback, with and without TLS.
#include <gmock/gmock.h>

#include <future>

#include "peer/tests/support.h"

namespace queen::peer::test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using namespace std::chrono_literals;

Bytes patterned(std::size_t size) {
  Bytes bytes = "0123456789abcdefghijklmnopqrstuvwxyz.";
  while (bytes.size() < size) bytes += bytes;
  bytes.resize(size);
  return bytes;
}

enum class Security : bool { plain, tls };

class PeerTransport : public testing::TestWithParam<Security> {
 protected:
  PeerTransport() {
    if (GetParam() == Security::plain) return;
    one.settings.tls = authority.issue();
    two.settings.tls = authority.issue();
  }
  bool send(Bytes message, Channel channel = Channel::control) {
    return one.transport->send(two.id(), channel, std::move(message));
  }
  // Sends until `count` connections have failed.
  bool send_until_failures(std::size_t count) {
    return eventually([&] { return one.unreachable_count() >= count || (send("m"), false); });
  }

  TestAuthority authority;
  std::promise<void> blocked, unblock;  // outlive the handlers
  TestNode one{1}, two{2};
};

INSTANTIATE_TEST_SUITE_P(, PeerTransport, testing::Values(Security::plain, Security::tls),
                         [](const auto& test) { return test.param == Security::tls ? "Tls" : "Plain"; });

TEST_P(PeerTransport, DeliversEachChannelInOrder) {
  constexpr std::size_t kMessages = 40'000;
  start_pair(one, two);
  for (std::size_t i = 0; i < kMessages; ++i)
    ASSERT_TRUE(send(std::to_string(i), static_cast<Channel>(i % kChannels)));
  ASSERT_TRUE(two.wait_for_messages(kMessages));
  std::vector<std::size_t> next = {0, 1, 2, 3};
  for (const Received& received : two.received()) {
    std::size_t& expected = next[static_cast<std::size_t>(received.channel)];
    ASSERT_EQ(received.message, std::to_string(expected));
    ASSERT_EQ(received.from, one.id());
    expected += kChannels;
  }
  EXPECT_EQ(one.log.count("") + two.log.count(""), 0u);
}

TEST_P(PeerTransport, ALargeMessageWithABlockedHandlerDoesNotDelayTheControlChannel) {
  const Bytes large = patterned(60 << 20);
  two.inspect = [this](Channel channel, const Bytes&) {
    if (channel != Channel::log) return Status();
    blocked.set_value();
    unblock.get_future().wait_for(30s);
    return Status();
  };
  start_pair(one, two);
  ASSERT_TRUE(send(large, Channel::log));
  ASSERT_EQ(blocked.get_future().wait_for(60s), std::future_status::ready);
  ASSERT_TRUE(send(""));
  EXPECT_TRUE(two.wait_for_messages(1));
  unblock.set_value();
  ASSERT_TRUE(two.wait_for_messages(2));
  EXPECT_TRUE(two.received()[1].message == large);
}

// The sender writes these itself until the socket is full, and the channel's thread then continues.
TEST_P(PeerTransport, KeepsSmallMessagesWholeAndInOrderWhenTheSocketFills) {
  constexpr std::size_t kMessages = 800;
  const auto message = [](std::size_t i) { return std::to_string(i) + patterned(10'000); };
  two.inspect = [this](Channel, const Bytes& bytes) {
    if (bytes != "block") return Status();
    blocked.set_value();
    unblock.get_future().wait_for(30s);
    return Status();
  };
  start_pair(one, two);
  ASSERT_TRUE(send("block"));
  ASSERT_EQ(blocked.get_future().wait_for(60s), std::future_status::ready);
  for (std::size_t i = 1; i <= kMessages; ++i) EXPECT_TRUE(send(message(i)));
  unblock.set_value();
  ASSERT_TRUE(two.wait_for_messages(kMessages + 1));
  const auto received = two.received();
  for (std::size_t i = 1; i <= kMessages; ++i) ASSERT_TRUE(received[i].message == message(i)) << i;
}

TEST_P(PeerTransport, RespondsToTheAnnouncedAddress) {
  one.start();
  two.start();
  one.transport->set_address(two.id(), "localhost:" + std::to_string(two.port.number()));
  EXPECT_FALSE(two.transport->send(one.id(), Channel::commands, "too early"));
  ASSERT_TRUE(send("request"));
  ASSERT_TRUE(two.wait_for_messages(1));
  ASSERT_TRUE(two.transport->send(one.id(), Channel::commands, "response"));
  ASSERT_TRUE(one.wait_for_messages(1));
  EXPECT_THAT(one.received(), ElementsAre(Received{two.id(), Channel::commands, "response"}));
}

TEST_P(PeerTransport, ARestartedNodeIsReachableAsSoonAsItConnects) {
  one.start();
  one.learn_address_of(two);
  ASSERT_TRUE(send_until_failures(6));  // the reconnect delay is now at its maximum
  two.start();
  two.learn_address_of(one);
  ASSERT_TRUE(two.transport->send(one.id(), Channel::log, "I am back"));
  ASSERT_TRUE(one.wait_for_messages(1));
  EXPECT_TRUE(send("welcome"));
  EXPECT_TRUE(two.wait_for_messages(1));
  EXPECT_EQ(one.log.count("WARN peer_unreachable peer=2"), 1u);
}

TEST_P(PeerTransport, ReportsAClosedConnectionAndReconnects) {
  start_pair(one, two);
  ASSERT_TRUE(send("before"));
  ASSERT_TRUE(two.wait_for_messages(1));
  two.start();
  ASSERT_TRUE(one.wait_for_unreachable());
  ASSERT_TRUE(eventually([&] { return send("after"); }));
  ASSERT_TRUE(two.wait_for_messages(2));
  EXPECT_EQ(two.received()[1].message, "after");
}

TEST_P(PeerTransport, FollowsAChangeOfAddress) {
  TestNode moved(2);
  moved.settings.tls = two.settings.tls;
  moved.start();
  start_pair(one, two);
  ASSERT_TRUE(send("old"));
  ASSERT_TRUE(two.wait_for_messages(1));
  one.learn_address_of(moved);
  ASSERT_TRUE(one.wait_for_unreachable());
  ASSERT_TRUE(send("new"));
  EXPECT_TRUE(moved.wait_for_messages(1));
}

TEST_P(PeerTransport, AWrongTokenIsLoggedOnceOnEachSide) {
  two.settings.token = "another";
  start_pair(one, two);
  ASSERT_TRUE(send_until_failures(3));
  EXPECT_EQ(one.log.count("refused this node's QUEEN_RAFT_TOKEN"), 1u);
  EXPECT_EQ(two.log.count("WARN peer_refused peer=1 address=127.0.0.1 reason=bad_token"), 1u);
  EXPECT_EQ(one.log.count("") + two.log.count(""), 2u);
  EXPECT_TRUE(two.received().empty());
}

// The sender is still writing when it is refused.
TEST_P(PeerTransport, BothSidesLogTheErrorOfTheHandler) {
  two.inspect = [](Channel, const Bytes& message) {
    return message == "bad" ? Status(Error{Errc::invalid, "other cluster"}) : Status();
  };
  start_pair(one, two);
  ASSERT_TRUE(send("bad"));
  send(patterned(16 << 20));
  ASSERT_TRUE(one.wait_for_unreachable());
  EXPECT_EQ(one.log.count("reason=message error=other cluster"), 1u);
  EXPECT_TRUE(two.log.wait_for("reason=message error=other cluster"));
  EXPECT_TRUE(two.received().empty());
}

TEST_P(PeerTransport, AnOversizedMessageClosesTheConnection) {
  two.settings.message_bytes_max = 5000;
  start_pair(one, two);
  ASSERT_TRUE(send(Bytes(5000, 'x')));
  ASSERT_TRUE(send(Bytes(5001, 'x')));
  EXPECT_TRUE(one.log.wait_for("a frame of 5001 bytes exceeds the receiver's limit of 5000 bytes"));
  EXPECT_TRUE(two.log.wait_for("reason=too_large"));
  EXPECT_EQ(two.received().size(), 1u);
}

TEST_P(PeerTransport, StopWritesWhatIsQueued) {
  start_pair(one, two);
  ASSERT_TRUE(send("first"));
  ASSERT_TRUE(two.wait_for_messages(1));
  for (int i = 0; i < 100; ++i) ASSERT_TRUE(send(Bytes(4000, 'x')));
  one.transport->stop();
  one.transport->stop();
  EXPECT_FALSE(send("late"));
  EXPECT_TRUE(two.wait_for_messages(101));
}

// A peer that has stopped reading triggers the same kernel timeout as a link that drops all packets.
TEST(PeerTimeouts, GivesUpOnAPeerThatTakesNoBytes) {
  std::promise<void> unblock;
  TestNode one(1), two(2);
  two.inspect = [unblocked = unblock.get_future().share()](Channel, const Bytes&) {
    unblocked.wait();
    return Status();
  };
  start_pair(one, two);
  one.transport->send(two.id(), Channel::log, "block");
  one.transport->send(two.id(), Channel::log, Bytes(64 << 20, 'x'));
  EXPECT_TRUE(one.wait_for_unreachable());
  unblock.set_value();
}

TEST(PeerTimeouts, GivesUpOnASilentAcceptor) {
  TestNode one(1), silent(2);
  silent.port.listen_silently();
  one.start();
  one.learn_address_of(silent);
  ASSERT_TRUE(one.transport->send(silent.id(), Channel::control, "m"));
  ASSERT_TRUE(one.wait_for_unreachable());
  EXPECT_EQ(one.log.count("timed out while waiting for the handshake"), 1u);
}

class PeerTls : public testing::Test {
 protected:
  void expect_refusal(std::string_view connector_logs, std::string_view acceptor_logs) {
    start_pair(one, two);
    ASSERT_TRUE(one.transport->send(two.id(), Channel::control, "m"));
    EXPECT_TRUE(one.log.wait_for(connector_logs));
    EXPECT_TRUE(two.log.wait_for(acceptor_logs));
    EXPECT_TRUE(two.received().empty());
  }
  std::string error_with(const TlsFiles& files) {
    one.settings.tls = files;
    const auto transport = listen_tcp(one.settings, Logger(null_log(), "peer"));
    return transport ? "" : transport.error().what;
  }

  TestAuthority authority, stranger;
  TestNode one{1}, two{2};
};

TEST_F(PeerTls, TheAcceptorVerifiesTheConnector) {
  two.settings.tls = authority.issue();
  one.settings.tls = stranger.issue();
  one.settings.tls->ca = two.settings.tls->ca;
  expect_refusal("unknown ca", "check QUEEN_RAFT_TLS_CA");
}

TEST_F(PeerTls, TheConnectorVerifiesTheAcceptor) {
  one.settings.tls = authority.issue();
  two.settings.tls = authority.issue(-1h);
  expect_refusal("certificate has expired", "certificate expired");
}

TEST_F(PeerTls, BothSidesExplainThatOnlyTheAcceptorUsesTls) {
  two.settings.tls = authority.issue();
  expect_refusal("only one of the two nodes uses TLS", "only one of the two nodes uses TLS");
}

TEST_F(PeerTls, BothSidesExplainThatOnlyTheConnectorUsesTls) {
  one.settings.tls = authority.issue();
  expect_refusal("only one of the two nodes uses TLS", "only one of the two nodes uses TLS");
}

TEST_F(PeerTls, AnUnusableFileNamesItsSetting) {
  const TlsFiles good = authority.issue();
  EXPECT_THAT(error_with({"/missing", good.key, good.ca}),
              HasSubstr("QUEEN_RAFT_TLS_CERT: cannot use /missing: No such"));
  EXPECT_THAT(error_with({good.certificate, authority.issue().key, good.ca}),
              HasSubstr("QUEEN_RAFT_TLS_KEY"));
  EXPECT_THAT(error_with({good.certificate, good.key, good.key}), HasSubstr("QUEEN_RAFT_TLS_CA"));
}

}  // namespace
}  // namespace queen::peer::test
