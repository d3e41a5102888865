#include "replica/raft/members/change_runner.h"

#include "replica/tests/raft_context_fixture.h"

namespace queen::replica::change_runner_test {
namespace {

struct RecordingTransport final : peer::Transport {
  void start(Handlers) override {}
  void set_address(NodeId, std::string) override {}
  bool send(NodeId, peer::Channel, Bytes message) override {
    last = std::make_shared<const Bytes>(std::move(message));
    return true;
  }
  void stop() override {}

  std::shared_ptr<const Bytes> last;
};

class ChangeRunnerTest : public RaftContextFixture {
 protected:
  ChangeRunnerTest() {
    settings_.transport = &transport_;
    restart_with(10, 0);
    commit();
    leadership_.update(context_.consensus->status().last);
    clock_.advance(settings_.election_us);
  }
  void receive(std::uint64_t directory_id, std::uint64_t responds_to) {
    runner_.on_info(kLearner, {directory_id, {}, responds_to}, settings_.data_version_max);
    runner_.tick();
  }

  RecordingTransport transport_;
  PeerTracker peers_{context_};
  Leadership leadership_{context_, peers_, [](std::optional<Epoch>) {}};
  ChangeRunner runner_{context_, peers_, leadership_, [](NodeId, const ChangeResponse&) {}};
};

// The process that had the id before refused a heartbeat, and that response is still on its way.
TEST_F(ChangeRunnerTest, AddsTheDirectoryThatRespondsToItsProbe) {
  runner_.on_request(NodeId{1}, {0x1D, 30'000'000, {MemberChange::Kind::add_learner, {kLearner}, "b", "b"}});
  runner_.tick();
  ASSERT_TRUE(transport_.last);
  const Probe probe = std::get<Probe>(decode_peer_message(transport_.last).value().body);
  receive(8, 7);
  receive(9, probe.nonce);
  commit();
  const Member* added = context_.membership().find(kLearner);
  ASSERT_NE(added, nullptr);
  EXPECT_EQ(added->directory_id, 9U);
}

}  // namespace
}  // namespace queen::replica::change_runner_test
