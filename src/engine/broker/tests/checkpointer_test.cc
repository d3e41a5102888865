// Tests checkpoints with manually driven executors.
#include "broker/sequencer/checkpointer.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <stdlib.h>

#include <filesystem>

#include "broker/sequencer/log_routing.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "support/manual_executor.h"
#include "support/memory_checkpoint.h"

namespace queen::broker::checkpointer_test {
namespace {

using store::Keyspace;

// Records writes, and fails while `fails_with` is set.
class RecordingFile final : public store::CheckpointFile {
 public:
  Status scan(const RowVisitor& visit) override { return held_->scan(visit); }
  Status write(const store::Delta& delta) override {
    ++tries;
    if (fails_with) return Error{*fails_with, "injected write error"};
    last_rows = delta.count();
    return held_->write(delta);
  }
  Result<bool> fold(Fold) override {
    if (fold_fails_with) return Error{*fold_fails_with, "injected fold error"};
    return fold_steps_left > 0 && fold_steps_left-- > 0;
  }
  bool fresh() const override { return held_->fresh(); }
  Usage usage() const override { return {}; }

  int tries = 0, fold_steps_left = 0;
  std::size_t last_rows = 0;
  std::optional<Errc> fails_with, fold_fails_with;

 private:
  std::unique_ptr<store::CheckpointFile> held_ = store::make_memory_checkpoint();
};

struct WarningCount final : LogSink {
  bool enabled(LogLevel level, std::string_view) const override { return level == LogLevel::warn; }
  void write(LogLevel, std::string_view, std::string_view, std::span<const LogField>) override { ++lines; }
  int lines = 0;
};

class CheckpointerTest : public ::testing::Test {
 protected:
  void SetUp() override {
    char name[] = "/tmp/queen-checkpoint-XXXXXX";
    directory_ = ::mkdtemp(name);
    qlog::Options options;
    options.directory = directory_ + "/qlog";
    options.clock = &clock_;
    qlog::DurableState nothing;
    nothing.store_missing = true;
    auto logs = qlog::QueueLogs::open(*disk_, runner_, options, nothing, appends_of_entry(),
                                      Logger(null_log(), "qlog"));
    ASSERT_TRUE(logs) << logs.error().what;
    logs_ = std::move(*logs);
    checkpointer_.emplace(
        store_, file_, *logs_, apply_, writer_,
        [this](const Error& cause) { failures_.push_back(cause.what); }, Logger(warnings_, "rsm"));
    checkpointer_->start(EntryIndex{0});
  }
  void TearDown() override {
    checkpointer_.reset();
    ASSERT_TRUE(logs_->close());
    std::filesystem::remove_all(directory_);
  }

  // Simulates applying an entry.
  void entry(std::uint64_t index, const std::string& key, const std::string& value) {
    const auto store_lock = store_.write_lock();
    store_.put(Keyspace::meta, store::kMetaAppliedIndex, store::encode_meta_u64(index));
    store_.put(Keyspace::kv, key, value);
    checkpointer_->applied(EntryIndex{index}, {kSystemLog}, 100);
  }
  void run_both() {
    while (writer_.run_ready() + apply_.run_ready() != 0) continue;
  }
  std::optional<Bytes> in_file(Keyspace keyspace, BytesView key) {
    store::Store out;
    EXPECT_TRUE(file_.load(out));
    return out.get(keyspace, key);
  }
  static std::optional<Bytes> number(std::uint64_t value) { return store::encode_meta_u64(value); }

  std::string directory_;
  std::unique_ptr<disk::Disk> disk_ = disk::make_posix_disk();
  ManualClock clock_;
  ManualExecutor apply_{clock_}, writer_{clock_};
  qlog::InlineRunner runner_;
  store::Store store_;
  RecordingFile file_;
  std::unique_ptr<qlog::QueueLogs> logs_;
  std::vector<std::string> failures_;
  WarningCount warnings_;
  std::optional<Checkpointer> checkpointer_;
};

TEST_F(CheckpointerTest, WritesRowsAndIndexInOneTransaction) {
  entry(1, "a", "1");
  entry(2, "b", "2");
  checkpointer_->begin();
  run_both();
  EXPECT_EQ(file_.tries, 1);
  EXPECT_EQ(in_file(Keyspace::kv, "a"), "1");
  EXPECT_EQ(in_file(Keyspace::kv, "b"), "2");
  EXPECT_EQ(in_file(Keyspace::meta, store::kMetaAppliedIndex), number(2));
  EXPECT_EQ(in_file(Keyspace::meta, store::kMetaDurableIndex), number(2));
  EXPECT_EQ(in_file(Keyspace::meta, store::kMetaQlogDurableIndex), number(2));
  EXPECT_EQ(in_file(Keyspace::meta, store::meta_qlog_tail(kSystemLog)), number(2));
}

// The file gets the rows as they were when the delta began.
TEST_F(CheckpointerTest, ApplyContinuesWhileDeltaIsPending) {
  entry(1, "a", "1");
  checkpointer_->begin();
  entry(2, "a", "2");
  entry(3, "b", "3");
  checkpointer_->begin();  // one at a time
  EXPECT_EQ(file_.tries, 0);
  EXPECT_EQ(checkpointer_->durable().value, 0U);
  run_both();
  EXPECT_EQ(file_.tries, 1);
  EXPECT_EQ(in_file(Keyspace::kv, "a"), "1");
  EXPECT_EQ(in_file(Keyspace::kv, "b"), std::nullopt);
  EXPECT_EQ(in_file(Keyspace::meta, store::kMetaDurableIndex), number(1));
  EXPECT_EQ(checkpointer_->durable().value, 1U);
  checkpointer_->begin();
  run_both();
  EXPECT_EQ(in_file(Keyspace::kv, "a"), "2");
  EXPECT_EQ(in_file(Keyspace::kv, "b"), "3");
  EXPECT_EQ(checkpointer_->durable().value, 3U);
}

TEST_F(CheckpointerTest, SkipsIdleCheckpointsAndWritesFinalOne) {
  entry(1, "a", "1");
  checkpointer_->begin();
  run_both();
  for (int i = 0; i < 5; ++i) {
    checkpointer_->begin();
    run_both();
  }
  EXPECT_EQ(file_.tries, 1);
  ASSERT_TRUE(checkpointer_->finish());
  EXPECT_EQ(file_.tries, 1);
  entry(2, "a", "2");
  ASSERT_TRUE(checkpointer_->finish());
  EXPECT_EQ(file_.tries, 2);
  EXPECT_EQ(in_file(Keyspace::kv, "a"), "2");
}

TEST_F(CheckpointerTest, RetriesDeltaAfterDiskFull) {
  entry(1, "kept", "1");
  entry(2, "newer", "1");
  file_.fails_with = Errc::full;
  checkpointer_->begin();
  entry(3, "newer", "2");
  run_both();
  EXPECT_EQ(checkpointer_->durable().value, 0U);
  EXPECT_THAT(failures_, ::testing::IsEmpty());
  EXPECT_EQ(warnings_.lines, 1);
  file_.fails_with.reset();
  checkpointer_->begin();
  run_both();
  EXPECT_EQ(in_file(Keyspace::kv, "kept"), "1");
  EXPECT_EQ(in_file(Keyspace::kv, "newer"), "2");
  EXPECT_EQ(checkpointer_->durable().value, 3U);
}

TEST_F(CheckpointerTest, CountsChangesSinceTheLastDeltaAgainstTheMemoryBudget) {
  checkpointer_->limit_memory([] { return 10'000; });
  entry(1, "a", std::string(1000, 'x'));
  entry(2, "a", std::string(1000, 'y'));
  entry(3, "a", std::string(1000, 'z'));
  EXPECT_FALSE(checkpointer_->over_budget());
  entry(4, "a", std::string(3000, 'x'));
  EXPECT_TRUE(checkpointer_->over_budget());
  checkpointer_->begin();
  EXPECT_FALSE(checkpointer_->over_budget());
}

// Otherwise a full volume would stall the deletions that free it.
TEST_F(CheckpointerTest, IsNotOverBudgetWhileCheckpointsFail) {
  int ended = 0;
  checkpointer_->on_ended([&] { ++ended; });
  checkpointer_->limit_memory([] { return 10'000; });
  entry(1, "a", std::string(3000, 'x'));
  file_.fails_with = Errc::full;
  checkpointer_->begin();
  entry(2, "b", std::string(3000, 'x'));
  EXPECT_TRUE(checkpointer_->over_budget());
  run_both();
  EXPECT_EQ(ended, 1);
  EXPECT_FALSE(checkpointer_->over_budget());
}

// A lack of file descriptors is transient.
TEST_F(CheckpointerTest, RetriesDeltaAfterDescriptorExhaustion) {
  entry(1, "a", "1");
  file_.fails_with = Errc::busy;
  checkpointer_->begin();
  run_both();
  EXPECT_THAT(failures_, ::testing::IsEmpty());
  file_.fails_with.reset();
  checkpointer_->begin();
  run_both();
  EXPECT_EQ(in_file(Keyspace::kv, "a"), "1");
  EXPECT_EQ(checkpointer_->durable().value, 1U);
}

TEST_F(CheckpointerTest, AnyOtherFailureStopsTheNodeAndReportsNoIndex) {
  entry(1, "a", "1");
  file_.fails_with = Errc::unavailable;
  checkpointer_->begin();
  run_both();
  EXPECT_THAT(failures_, ::testing::ElementsAre(::testing::HasSubstr("injected write error")));
  EXPECT_EQ(checkpointer_->durable().value, 0U);
}

TEST_F(CheckpointerTest, FoldsToTheEndAfterACheckpointButNotAtAStop) {
  file_.fold_steps_left = 100;
  entry(1, "a", "1");
  checkpointer_->begin();
  run_both();
  EXPECT_EQ(std::exchange(file_.fold_steps_left, 100), 0);
  ASSERT_TRUE(checkpointer_->finish());
  EXPECT_EQ(file_.fold_steps_left, 92);
}

TEST_F(CheckpointerTest, WritesNothingAfterAFailedFoldUnlessTheVolumeWasFull) {
  std::uint64_t index = 0;
  for (const Errc code : {Errc::full, Errc::unavailable, Errc::full}) {
    file_.fold_fails_with = code;
    entry(++index, "a", "1");
    checkpointer_->begin();
    run_both();
  }
  EXPECT_EQ(file_.tries, 2);
  EXPECT_THAT(failures_, ::testing::ElementsAre("injected fold error"));
}

TEST_F(CheckpointerTest, ManyChangesAreDueWithoutAMemoryBudget) {
  entry(1, "a", "1");
  EXPECT_FALSE(checkpointer_->due());
  entry(2, "b", std::string(16 << 20, 'x'));
  EXPECT_TRUE(checkpointer_->due());
  EXPECT_FALSE(checkpointer_->over_budget());
}

TEST_F(CheckpointerTest, FinishWritesPendingDelta) {
  entry(1, "a", "1");
  checkpointer_->begin();
  ASSERT_TRUE(checkpointer_->finish());
  EXPECT_EQ(in_file(Keyspace::kv, "a"), "1");
  EXPECT_EQ(checkpointer_->durable().value, 1U);
  EXPECT_EQ(warnings_.lines, 0);
}

// A failed sync must not be retried at shutdown.
TEST_F(CheckpointerTest, FinishDoesNotRetryFailedWrite) {
  entry(1, "a", "1");
  file_.fails_with = Errc::unavailable;
  checkpointer_->begin();
  writer_.run_ready();
  file_.fails_with.reset();
  EXPECT_FALSE(checkpointer_->finish());
  EXPECT_EQ(file_.tries, 1);
  EXPECT_EQ(checkpointer_->durable().value, 0U);
}

}  // namespace
}  // namespace queen::broker::checkpointer_test
