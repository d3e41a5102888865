// Tests that the commands of a connection keep their order through a membership change. One thread plays both
// the connection and the apply thread, so each test fixes how their steps interleave.
#include "broker/cluster/command_router.h"

#include <gtest/gtest.h>

#include "broker/quota/held_memory.h"
#include "broker/tests/replica_context_fixture.h"

namespace queen::broker::command_router_test {
namespace {

constexpr NodeId kSelf{1};
constexpr std::uint64_t kTerm = 7;

// The leader of kTerm, for commands that write no entry.
class FakeLeader final : public replica::Replicator, public replica::Cluster {
 public:
  // The next call of leader() takes `stall` and runs it, as if its thread had been preempted meanwhile.
  explicit FakeLeader(std::function<void()>& stall) : stall_(stall) {}

  Leader leader() const override {
    if (const auto stall = std::exchange(stall_, nullptr)) stall();
    return {.id = kSelf, .term = kTerm};
  }

  Result<EntryIndex> propose(std::shared_ptr<replica::LogEntry>, replica::Epoch) override {
    return Error{Errc::unavailable, "no entry is expected"};
  }
  EntryIndex next_index() const override { return EntryIndex{1}; }
  replica::Role role() const override { return replica::Role::leader; }
  std::uint64_t term() const override { return kTerm; }
  EntryIndex committed() const override { return {}; }
  Cluster* cluster() override { return this; }
  void stop_waiting() override {}
  void stop() override {}

  replica::ClusterStatus status() const override { return {}; }
  void change_members(replica::MemberChange, std::int64_t,
                      UniqueFunction<void(replica::MemberChangeResult)>) override {}
  void resign(UniqueFunction<void()>) override {}
  bool send(NodeId, BytesView) override { return false; }

 private:
  std::function<void()>& stall_;
};

// The sequencer's hook for leadership does nothing. The tests tell the router themselves, so that they can
// act between the two.
class CommandRouterTest : public testing::ReplicaContextFixture {
 protected:
  CommandRouterTest() {
    settings_.raft.emplace().self = kSelf;
    settings_.on_planned = [this](const machine::Command& command) {
      planned_.push_back(command.request_id.bytes[0]);
    };
    sequencer_.start(EntryIndex{1}, [this](replica::Host host) {
      events_ = std::move(host.events);
      return std::make_unique<FakeLeader>(stall_);
    });

    begin_epoch();
    router_.on_leadership(true);
  }

  void run_apply_thread() { static_cast<ManualExecutor&>(*threads_.apply).run_ready(); }
  void begin_epoch() {
    events_.on_epoch(replica::Epoch{.number = ++epochs_, .term = kTerm});
    run_apply_thread();
  }

  void submit(std::uint8_t number) {
    machine::Command command{std::string(kDefaultTenant), Uuid{}, machine::BarrierCommand{}};
    command.request_id.bytes[0] = number;
    command.leader_term = kTerm;
    router_.submit({.command = std::move(command), .done = [this](RequestResult<machine::Outcome> outcome) {
                      codes_.push_back(outcome ? outcome->code : outcome.error().code);
                    }});
  }

  std::vector<int> planned_;
  std::vector<ErrorCode> codes_;
  std::function<void()> stall_;
  replica::Events events_;
  std::uint64_t epochs_ = 0;

  DiskLimit disk_limit_{disk_, "/", {}, context_.log};
  MemoryLimit memory_{settings_.memory, context_.log};
  HeldMemory held_{context_.store, {}};
  IdIndex ids_{context_};
  Checkpointer checkpointer_{
      store_, *checkpoint_, *logs_, *threads_.apply, *threads_.checkpoint, [](const Error&) {}, context_.log};
  Sequencer sequencer_{context_,
                       checkpointer_,
                       disk_limit_,
                       memory_,
                       held_,
                       ids_,
                       {.planning = [](std::span<const Pending>) { return false; },
                        .apply = {},
                        .applied = nullptr,
                        .leadership = [](bool) {}}};
  CommandRouter router_{context_, sequencer_};
};

TEST_F(CommandRouterTest, ACommandWhoseThreadStallsThroughAMembershipChangeDoesNotOvertake) {
  // The end of the epoch is posted before the planner's step, so it turns the first command back.
  events_.on_epoch(std::nullopt);
  submit(1);

  stall_ = [this] {
    run_apply_thread();
    router_.on_leadership(false);
    begin_epoch();
  };
  submit(2);
  ASSERT_EQ(epochs_, 2U);

  router_.on_leadership(true);
  run_apply_thread();
  EXPECT_EQ(planned_, (std::vector{1, 2}));
  EXPECT_EQ(codes_, std::vector(2, ErrorCode::none));
}

TEST_F(CommandRouterTest, ACommandThatTheSequencerRefusesWaitsInItsPlace) {
  events_.on_epoch(std::nullopt);
  run_apply_thread();
  submit(1);
  router_.on_leadership(false);

  begin_epoch();
  submit(2);
  run_apply_thread();
  EXPECT_TRUE(planned_.empty());

  router_.on_leadership(true);
  submit(3);
  run_apply_thread();
  EXPECT_EQ(planned_, (std::vector{1, 2, 3}));
  EXPECT_EQ(codes_, std::vector(3, ErrorCode::none));
}

TEST_F(CommandRouterTest, AnyOtherRefusalFailsTheCommandAtOnce) {
  sequencer_.stop();
  submit(1);
  EXPECT_EQ(codes_, std::vector{ErrorCode::retry});
}

}  // namespace
}  // namespace queen::broker::command_router_test
