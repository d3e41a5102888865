// Tests the limits of the write pipeline while log syncs are blocked.
#include <gtest/gtest.h>
#include <stdlib.h>

#include <atomic>
#include <filesystem>
#include <map>
#include <mutex>
#include <thread>

#include "broker/broker.h"
#include "broker/health.h"
#include "broker/settings.h"
#include "support/blocking_disk.h"

namespace queen::broker::sequencer_test {
namespace {

class SequencerTest : public ::testing::Test {
 protected:
  void SetUp() override {
    char name[] = "/tmp/queen-planning-XXXXXX";
    directory_ = mkdtemp(name);
    settings_.directory = directory_;
    settings_.disk_high_pct = 100;
    settings_.logs.prealloc_bytes = 0;
    settings_.logs.precreate = false;
    settings_.kv_sweep_us = 3'600'000'000;
  }
  void TearDown() override {
    controller_.unblock();
    broker_.reset();
    std::filesystem::remove_all(directory_);
  }
  void open() {
    auto opened = Broker::open(settings_, disk_, clock_, random_, Logger(null_log(), "rsm"), nullptr);
    ASSERT_TRUE(opened) << opened.error().what;
    broker_ = std::move(*opened);
    const std::uintmax_t before = log_bytes();
    put("k0");
    ASSERT_TRUE(eventually([this] { return completed_ == 1; }));
    log_bytes_ = log_bytes();
    entry_bytes_ = log_bytes_ - before;
    controller_.block();
    written_ = controller_.writes();
  }
  void put(const std::string& key, std::int64_t deadline_mono_us = 0) {
    machine::KvOp op;
    op.kind = machine::KvKind::put;
    op.ns = "ns";
    op.key = key;
    op.value = "1";
    machine::Command command{std::string(kDefaultTenant), make_uuid_v7(clock_.wall_us(), random_),
                             machine::KvCommand{{op}}, deadline_mono_us};
    queen::start(broker_->writes().submit(std::move(command)),
                 [this](const RequestResult<machine::Outcome>& outcome) {
                   if (!outcome) {
                     const std::lock_guard held(codes_mutex_);
                     ++codes_[outcome.error().code];
                     ++rejected_;
                   }
                   ++completed_;
                 });
  }
  // Returns the size of the system log, which holds KV entries.
  std::uintmax_t log_bytes() const {
    const std::string file = directory_ + "/qlog/q0/r00000001.qlog";
    return std::filesystem::exists(file) ? std::filesystem::file_size(file) : qlog::kFileHeaderBytes;
  }
  template <class Condition>
  static bool eventually(const Condition& condition) {
    for (int i = 0; i < 10'000 && !condition(); ++i)
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return condition();
  }

  SystemClock clock_;
  SystemRandom random_;
  std::unique_ptr<disk::Disk> real_ = disk::make_posix_disk();
  disk::DiskController controller_;
  disk::BlockingDisk disk_{*real_, controller_};
  Settings settings_;
  std::string directory_;
  std::unique_ptr<Broker> broker_;
  std::atomic<int> completed_{0}, rejected_{0};
  std::mutex codes_mutex_;  // guards codes_
  std::map<ErrorCode, int> codes_;
  std::size_t written_ = 0;
  std::uintmax_t log_bytes_ = 0, entry_bytes_ = 0;
};

TEST_F(SequencerTest, NoMoreEntriesThanThePipelineAreInFlight) {
  settings_.pipeline = 2;
  settings_.bounds.batch_commands.shrink_to(1);
  open();
  for (int i = 0; i < 10; ++i) put("k" + std::to_string(i));
  // All these entries are of one size, whatever groups they were written in.
  EXPECT_TRUE(eventually([this] { return log_bytes() - log_bytes_ >= 2 * entry_bytes_; }));
  std::this_thread::sleep_for(std::chrono::milliseconds(50));
  EXPECT_EQ(log_bytes() - log_bytes_, 2 * entry_bytes_);
  EXPECT_EQ(completed_, 1) << "nothing completes before its sync";
  controller_.unblock();
  EXPECT_TRUE(eventually([this] { return completed_ == 11; }));
  EXPECT_EQ(rejected_, 0);
}

TEST_F(SequencerTest, BatchesQueuedCommandsIntoOneEntry) {
  settings_.pipeline = 1;
  open();
  put("a");
  ASSERT_TRUE(controller_.wait_for_writes(written_ + 1));
  for (int i = 0; i < 20; ++i) put("k" + std::to_string(i));
  const std::uint64_t before = broker_->admin().health().applied;
  controller_.unblock();
  EXPECT_TRUE(eventually([this] { return completed_ == 22; }));
  EXPECT_EQ(broker_->admin().health().applied, before + 2);
}

TEST_F(SequencerTest, PlansDuringASyncOnlyOnceEnoughIsQueued) {
  settings_.pipelined_bytes_min = 20 * machine::kCommandBytes;
  open();
  put("a");
  ASSERT_TRUE(controller_.wait_for_writes(written_ + 1));
  put("b");
  std::this_thread::sleep_for(std::chrono::milliseconds(20));
  EXPECT_EQ(controller_.writes(), written_ + 1);
  for (int i = 0; i < 20; ++i) put("k" + std::to_string(i));
  EXPECT_TRUE(controller_.wait_for_writes(written_ + 2));
  controller_.unblock();
  EXPECT_TRUE(eventually([this] { return completed_ == 23; }));
}

TEST_F(SequencerTest, AFullCommandQueueMakesCallersWait) {
  settings_.pipeline = 1;
  settings_.bounds.batch_commands.shrink_to(1);
  settings_.command_queue_depth = 4;
  open();
  for (int i = 0; i < 20; ++i) put("k" + std::to_string(i));
  EXPECT_EQ(completed_, 1);
  controller_.unblock();
  EXPECT_TRUE(eventually([this] { return completed_ == 21; }));
  EXPECT_EQ(rejected_, 0);
}

TEST_F(SequencerTest, RejectsBeyondTwiceTheQueueDepth) {
  settings_.pipeline = 1;
  settings_.bounds.batch_commands.shrink_to(1);
  settings_.command_queue_depth = 4;
  open();
  for (int i = 0; i < 30; ++i) put("k" + std::to_string(i), clock_.mono_us() + 60'000'000);
  EXPECT_GE(rejected_, 30 - 2 * 4 - 2);  // one is in flight, and one may be with the planner
  EXPECT_LE(rejected_, 30 - 2 * 4);
  EXPECT_EQ(codes_, (std::map<ErrorCode, int>{{ErrorCode::overloaded, rejected_}}));
  controller_.unblock();
  EXPECT_TRUE(eventually([this] { return completed_ == 31; }));
  EXPECT_EQ(codes_.size(), 1U);
}

// Deadlines apply even while the disk is stalled.
TEST_F(SequencerTest, SerialCommandsBeyondTheDepthEndAtTheirOwnDeadlines) {
  settings_.pipeline = 1;
  settings_.bounds.batch_commands.shrink_to(1);
  settings_.command_queue_depth = 4;
  open();
  put("held");
  ASSERT_TRUE(controller_.wait_for_writes(written_ + 1));
  for (int i = 0; i < 8; ++i) put("k" + std::to_string(i), clock_.mono_us() + 300'000);
  EXPECT_EQ(rejected_, 0);
  put("patient", clock_.mono_us() + 60'000'000);
  ASSERT_TRUE(eventually([this] { return rejected_ >= 7; }));
  EXPECT_EQ(completed_, 1 + rejected_) << "nothing completes before its sync";
  put("new", clock_.mono_us() + 60'000'000);  // the queue has space again
  controller_.unblock();
  ASSERT_TRUE(eventually([this] { return completed_ == 12; }));
  EXPECT_GE(codes_[ErrorCode::timeout], 7);
}

TEST_F(SequencerTest, SerialAStopWithoutDescriptorsEndsAndAcknowledgesNothingThatIsNotDurable) {
  settings_.logs.fd_cache = 0;  // every write opens its file
  settings_.logs.pause = [](std::int64_t us) { std::this_thread::sleep_for(std::chrono::microseconds(us)); };
  open();
  controller_.unblock();
  put("before");
  ASSERT_TRUE(eventually([this] { return completed_ == 2; }));
  controller_.exhaust_descriptors();
  put("without");
  ASSERT_TRUE(eventually([this] { return controller_.rejected() > 0; }));
  const std::int64_t began = clock_.mono_us();
  broker_->stop();
  EXPECT_LT(clock_.mono_us() - began, 15'000'000);
  EXPECT_EQ(completed_, 3);
  EXPECT_EQ(codes_, (std::map<ErrorCode, int>{{ErrorCode::retry, 1}}));
  EXPECT_EQ(broker_->admin().health().stopped_cause, "");
  broker_.reset();
  controller_.restore_descriptors();
  auto opened = Broker::open(settings_, disk_, clock_, random_, Logger(null_log(), "rsm"), nullptr);
  ASSERT_TRUE(opened) << opened.error().what;
  broker_ = std::move(*opened);
  EXPECT_EQ(broker_->admin().health().applied, 2U);
}

TEST_F(SequencerTest, SerialPopReturnsEmptyBeforeDeadline) {
  open();
  controller_.unblock();
  machine::PopCommand pop;
  pop.queue = "q";
  pop.group = "g";
  pop.lease_id = make_uuid_v7(clock_.wall_us(), random_);
  pop.queue_uuid = make_uuid_v7(clock_.wall_us(), random_);
  pop.group_uuid = make_uuid_v7(clock_.wall_us(), random_);
  std::atomic<std::int64_t> ended_at{0};
  std::atomic<std::size_t> parts{99};
  const std::int64_t deadline = clock_.mono_us() + 800'000;
  queen::start(
      broker_->writes().pop({std::string(kDefaultTenant), make_uuid_v7(clock_.wall_us(), random_), pop}, true,
                            deadline, {}),
      [&](const RequestResult<PopResponse>& response) {
        parts = response ? response->parts.size() : 99;
        ended_at = clock_.mono_us();
      });
  ASSERT_TRUE(eventually([&] { return ended_at != 0; }));
  EXPECT_EQ(parts, 0U);
  EXPECT_LT(ended_at, deadline - 50'000);
}

}  // namespace
}  // namespace queen::broker::sequencer_test
