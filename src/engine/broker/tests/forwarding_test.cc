// Tests that a command takes effect once, whatever happens to its messages. Three brokers run in one process.
// The command is a KV increment, so the counter shows how often it took effect.
#include <gtest/gtest.h>
#include <stdlib.h>

#include <atomic>
#include <filesystem>
#include <thread>

#include "broker/broker.h"
#include "broker/cluster_service.h"
#include "broker/health.h"
#include "broker/settings.h"
#include "broker/tests/memory_network.h"
#include "broker/tests/result_waiter.h"

namespace queen::broker::forwarding_test {
namespace {

using peer::Channel;
using testing::MemoryNetwork;
using Packet = MemoryNetwork::Packet;
using Response = ResultWaiter<RequestResult<machine::Outcome>>;

class ForwardingTest : public ::testing::Test {
 protected:
  void SetUp() override {
    char name[] = "/tmp/queen-forwarding-XXXXXX";
    directory_ = mkdtemp(name);
    for (std::uint64_t id = 1; id <= 3; ++id) open(NodeId{id});
    ASSERT_EQ(increment(NodeId{1}), "1");
    ASSERT_TRUE(eventually([this] { return (leader_ = leader_of(NodeId{1})).value != 0; }));
    follower_ = NodeId{leader_.value % 3 + 1};
    other_ = NodeId{follower_.value % 3 + 1};
    ASSERT_EQ(read(follower_), "1");
  }
  void TearDown() override {
    network_.set_filter(nullptr);
    brokers_.clear();
    std::filesystem::remove_all(directory_);
  }

  void open(NodeId id) {
    Settings settings;
    settings.directory = directory_ + "/" + std::to_string(id.value);
    settings.disk_high_pct = 100;
    settings.logs.prealloc_bytes = 0;
    replica::RaftSettings& raft = settings.raft.emplace();
    raft.self = id;
    raft.peers = {{NodeId{1}, "a", "a"}, {NodeId{2}, "b", "b"}, {NodeId{3}, "c", "c"}};
    raft.heartbeat_us = 20'000;
    raft.election_us = 500'000;
    raft.transport = &network_.transport(id);
    brokers_[id.value - 1] =
        Broker::open(settings, *disk_, clock_, random_, Logger(null_log(), "rsm"), nullptr).value();
  }
  Broker& broker(NodeId id) { return *brokers_[id.value - 1]; }
  NodeId leader_of(NodeId id) { return broker(id).cluster()->replication().leader().id; }

  void submit(NodeId node, machine::KvKind kind, Response& response, std::int64_t timeout_us = 25'000'000) {
    machine::KvOp op;
    op.kind = kind;
    op.ns = "ns";
    op.key = "counter";
    if (kind == machine::KvKind::incr) op.delta = "1";
    queen::start(
        broker(node).writes().submit({std::string(kDefaultTenant), make_uuid_v7(clock_.wall_us(), random_),
                                      machine::KvCommand{{op}}, clock_.mono_us() + timeout_us}),
        response.callback());
  }
  // Returns the counter, or the error code.
  static std::string value_of(Response& response) {
    const auto outcome = response.get();
    return outcome ? std::get<machine::KvOutcome>(outcome->body).ops.at(0).row.value().value
                   : std::string(name_of(outcome.error().code));
  }
  std::string run(NodeId node, machine::KvKind kind) {
    Response response;
    submit(node, kind, response);
    return value_of(response);
  }
  std::string increment(NodeId node) { return run(node, machine::KvKind::incr); }
  std::string read(NodeId node) { return run(node, machine::KvKind::get); }

  template <class Condition>
  static bool eventually(const Condition& condition) {
    for (int i = 0; i < 20'000 && !condition(); ++i)
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return condition();
  }
  // Keeps a copy of the first message on the command channel from `node`, and returns whether this is it.
  bool capture(const Packet& packet, NodeId node) {
    if (packet.from != node || packet.channel != Channel::commands || captured_) return false;
    packet_ = packet;
    captured_ = true;
    return true;
  }
  bool involves_leader(const Packet& packet) const { return packet.from == leader_ || packet.to == leader_; }

  std::string directory_;
  SystemClock clock_;
  SystemRandom random_;
  std::unique_ptr<disk::Disk> disk_ = disk::make_posix_disk();
  Packet packet_{};
  std::atomic<bool> captured_{false};
  NodeId leader_, follower_, other_;
  MemoryNetwork network_{clock_};
  std::vector<std::unique_ptr<Broker>> brokers_{3};
};

TEST_F(ForwardingTest, ACommandForOneTermRunsOnlyOnTheLeaderOfThatTerm) {
  const auto code_at = [this](NodeId node, std::uint64_t leader_term) {
    machine::Command command{std::string(kDefaultTenant), make_uuid_v7(clock_.wall_us(), random_),
                             machine::BarrierCommand{}};
    command.leader_term = leader_term;
    Response response;
    queen::start(broker(node).writes().submit(std::move(command)), response.callback());
    const auto outcome = response.get();
    return outcome ? outcome->code : outcome.error().code;
  };
  const std::uint64_t term = broker(leader_).cluster()->replication().leader().term;
  EXPECT_EQ(code_at(leader_, term), ErrorCode::none);
  EXPECT_EQ(code_at(leader_, term + 1), ErrorCode::not_leader);
  EXPECT_EQ(code_at(follower_, term), ErrorCode::not_leader);
}

TEST_F(ForwardingTest, ACommandThatArrivesTwiceYieldsOneEntryAlsoAcrossALeaderChange) {
  network_.set_filter([this](const Packet& packet) {
    if (capture(packet, follower_)) network_.inject(packet);
    return true;
  });
  EXPECT_EQ(increment(follower_), "2");
  ASSERT_TRUE(captured_);
  network_.set_filter([this](const Packet& packet) { return !involves_leader(packet); });
  EXPECT_EQ(read(other_), "2");
  network_.set_filter(nullptr);
  for (const NodeId to : {leader_, other_})
    network_.inject({packet_.from, to, packet_.channel, packet_.bytes});
  EXPECT_EQ(increment(follower_), "3");
  EXPECT_EQ(read(leader_), "3");
}

TEST_F(ForwardingTest, ALostCommandIsSentAgainAndItsLateOriginalIsIgnored) {
  network_.set_filter([this](const Packet& packet) { return !capture(packet, follower_); });
  EXPECT_EQ(increment(follower_), "2");
  ASSERT_TRUE(captured_);
  network_.inject(packet_);
  EXPECT_EQ(increment(follower_), "3");
}

TEST_F(ForwardingTest, ALostResponseToAReadIsRecovered) {
  network_.set_filter([this](const Packet& packet) { return !capture(packet, leader_); });
  EXPECT_EQ(read(follower_), "1");
  EXPECT_TRUE(captured_);
}

TEST_F(ForwardingTest, AnEntryThatSurvivesItsLeaderDeliversItsOutcome) {
  // The origin hears nothing from the leader, so the entry commits without it.
  network_.set_filter([this](const Packet& packet) {
    return packet.from != leader_ || packet.to != follower_ || packet.channel == Channel::control;
  });
  Response response;
  submit(follower_, machine::KvKind::incr, response);
  ASSERT_TRUE(eventually([this] { return read(other_) == "2"; }));
  network_.set_filter([this](const Packet& packet) { return !involves_leader(packet); });
  EXPECT_EQ(value_of(response), "2");
  EXPECT_EQ(read(other_), "2");
}

TEST_F(ForwardingTest, ACommandWhoseEntryIsOverwrittenRunsAgainOnTheNewLeader) {
  network_.set_filter([this](const Packet& packet) { return !involves_leader(packet); });
  Response response;
  submit(leader_, machine::KvKind::incr, response);
  EXPECT_EQ(increment(follower_), "2");
  network_.set_filter(nullptr);
  EXPECT_EQ(value_of(response), "3");
  EXPECT_EQ(read(other_), "3");
}

TEST_F(ForwardingTest, ALeaderThatIsCutOffServesNoRead) {
  network_.set_filter([this](const Packet& packet) { return !involves_leader(packet); });
  Response response;
  submit(leader_, machine::KvKind::get, response, 300'000);
  const std::string code = value_of(response);
  EXPECT_TRUE(code == "timeout" || code == "no_leader") << code;
}

// Heartbeats reach the node, but the entry that it missed does not.
TEST_F(ForwardingTest, ARestartedNodeIsReadyOnlyAfterItHasCaughtUp) {
  brokers_[follower_.value - 1].reset();
  ASSERT_EQ(increment(leader_), "2");
  ASSERT_EQ(read(other_), "2");
  network_.set_filter(
      [this](const Packet& packet) { return packet.to != follower_ || packet.channel != Channel::log; });
  open(follower_);
  Health health;
  ASSERT_TRUE(eventually([&] {
    health = broker(follower_).admin().health();
    return health.cluster->leader_committed.value > health.applied;
  }));
  EXPECT_FALSE(health.ready);
  network_.set_filter(nullptr);
  EXPECT_TRUE(eventually([this] { return broker(follower_).admin().health().ready; }));
}

}  // namespace
}  // namespace queen::broker::forwarding_test
