// Tests that changes stop accumulating while a checkpoint is blocked. Three brokers run in one process.
#include <gtest/gtest.h>
#include <stdlib.h>

#include <array>
#include <atomic>
#include <filesystem>
#include <thread>

#include "broker/broker.h"
#include "broker/cluster_service.h"
#include "broker/health.h"
#include "broker/settings.h"
#include "broker/tests/memory_network.h"
#include "support/memory_checkpoint.h"

namespace queen::broker::write_stall_test {
namespace {

// The checkpoint budget is 4 MiB, which about 17 of these puts use up.
constexpr std::uint64_t kLimitBytes = 8 << 20;
constexpr std::size_t kValueBytes = 60'000;
constexpr int kPuts = 100;

class BlockedCheckpoints final : public store::CheckpointFactory {
 public:
  Result<bool> exists(const std::string&) override { return false; }
  Result<std::unique_ptr<store::CheckpointFile>> open(const std::string&) override {
    return std::unique_ptr<store::CheckpointFile>(std::make_unique<File>(blocked_));
  }
  void set_blocked(bool blocked) {
    blocked_ = blocked;
    blocked_.notify_all();
  }

 private:
  class File final : public store::CheckpointFile {
   public:
    explicit File(const std::atomic<bool>& blocked) : blocked_(blocked) {}
    Status scan(const RowVisitor& visit) override { return file_->scan(visit); }
    Status write(const store::Delta& delta) override {
      blocked_.wait(true);
      return file_->write(delta);
    }
    bool fresh() const override { return file_->fresh(); }
    Usage usage() const override { return {}; }

   private:
    const std::atomic<bool>& blocked_;
    std::unique_ptr<store::CheckpointFile> file_ = store::make_memory_checkpoint();
  };
  std::atomic<bool> blocked_{false};
};

class WriteStallTest : public ::testing::Test {
 protected:
  void SetUp() override {
    char name[] = "/tmp/queen-stall-XXXXXX";
    directory_ = mkdtemp(name);
    for (std::uint64_t node = 0; node < 3; ++node) open(node);
    ASSERT_TRUE(eventually([this] {
      for (leader_ = 0; leader_ < 3; ++leader_)
        if (brokers_[leader_]->admin().health().role == replica::Role::leader) return true;
      return false;
    }));
  }
  void TearDown() override {
    for (BlockedCheckpoints& checkpoints : checkpoints_) checkpoints.set_blocked(false);
    for (auto& broker : brokers_) broker.reset();
    std::filesystem::remove_all(directory_);
  }

  void open(std::uint64_t node) {
    Settings settings;
    settings.directory = directory_ + "/" + std::to_string(node);
    settings.disk_high_pct = 100;
    settings.logs.prealloc_bytes = 0;
    settings.bounds.batch_commands.shrink_to(1);
    settings.memory = {kLimitBytes, 85, 75, [] { return 0; }};
    settings.checkpoint_home = &checkpoints_[node];
    replica::RaftSettings& raft = settings.raft.emplace();
    raft.self = NodeId{node + 1};
    raft.peers = {{NodeId{1}, "a", "a"}, {NodeId{2}, "b", "b"}, {NodeId{3}, "c", "c"}};
    raft.transport = &network_.transport(raft.self);
    brokers_[node] =
        Broker::open(settings, *disk_, clock_, random_, Logger(null_log(), "rsm"), nullptr).value();
  }
  void submit_puts() {
    for (int i = 0; i < kPuts; ++i) {
      machine::KvOp op;
      op.kind = machine::KvKind::put;
      op.ns = "ns";
      op.key = std::to_string(i);
      op.value = '"' + std::string(kValueBytes, 'x') + '"';
      queen::start(brokers_[leader_]->writes().submit(
                       {std::string(kDefaultTenant), make_uuid_v7(clock_.wall_us(), random_),
                        machine::KvCommand{{op}}, clock_.mono_us() + 60'000'000}),
                   [this](const RequestResult<machine::Outcome>& outcome) { stored_ += outcome ? 1 : 0; });
    }
  }
  ReplicaGauges gauges(std::size_t node) { return brokers_[node]->admin().metrics().gauges(); }

  template <class Condition>
  static bool eventually(const Condition& condition) {
    for (int i = 0; i < 30'000; ++i, std::this_thread::sleep_for(std::chrono::milliseconds(1)))
      if (condition()) return true;
    return false;
  }

  std::string directory_;
  SystemClock clock_;
  SystemRandom random_;
  std::unique_ptr<disk::Disk> disk_ = disk::make_posix_disk();
  testing::MemoryNetwork network_{clock_};
  std::array<BlockedCheckpoints, 3> checkpoints_;
  std::array<std::unique_ptr<Broker>, 3> brokers_;
  std::size_t leader_ = 0;
  std::atomic<int> stored_{0};
};

TEST_F(WriteStallTest, ALeaderStopsPlanningAndReportsIt) {
  checkpoints_[leader_].set_blocked(true);
  submit_puts();
  ASSERT_TRUE(eventually([this] {
    const auto warnings = brokers_[leader_]->admin().health().warnings;
    return std::ranges::any_of(warnings, [](const auto& warning) { return warning.first == "write_stall"; });
  }));
  EXPECT_LT(stored_, kPuts / 2);

  checkpoints_[leader_].set_blocked(false);
  EXPECT_TRUE(eventually([this] { return stored_ == kPuts && gauges(leader_).stall_us == 0; }));
}

TEST_F(WriteStallTest, AFollowerStopsApplyingWhileTheOthersGoOn) {
  const std::size_t follower = (leader_ + 1) % 3;
  checkpoints_[follower].set_blocked(true);
  submit_puts();
  ASSERT_TRUE(eventually([this] { return stored_ == kPuts; }));
  const std::uint64_t last = gauges(leader_).applied;
  ASSERT_TRUE(
      eventually([&] { return gauges(follower).committed >= last && gauges(follower).stall_us > 0; }));
  EXPECT_LT(gauges(follower).applied, last - kPuts / 2);

  checkpoints_[follower].set_blocked(false);
  EXPECT_TRUE(eventually([&] { return gauges(follower).applied >= last; }));
}

}  // namespace
}  // namespace queen::broker::write_stall_test
