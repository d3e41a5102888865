// Tests reclamation together with the store and checkpoints. The tests write log entries and store rows
// directly.
#include "broker/jobs/reclaimer.h"

#include <gtest/gtest.h>

#include "broker/sequencer/log_routing.h"
#include "machine/model/effects.h"
#include "store/schema/tables.h"
#include "support/manual_jobs.h"
#include "support/memory_checkpoint.h"
#include "support/ram_disk.h"

namespace queen::broker::reclaimer_test {
namespace {

constexpr std::int64_t kSecond = 1'000'000;
constexpr std::string_view kQueue = "orders";

// A checkpoint file that fails on demand.
class FlakyCheckpoint final : public store::CheckpointFile {
 public:
  Status scan(const RowVisitor& visit) override { return file_->scan(visit); }
  Status write(const store::Delta& delta) override {
    ++writes;
    if (full) return Error{Errc::full, "no space left on device"};
    return file_->write(delta);
  }
  bool fresh() const override { return file_->fresh(); }
  Usage usage() const override { return file_->usage(); }

  std::uint64_t writes = 0;
  bool full = false;

 private:
  std::unique_ptr<store::CheckpointFile> file_ = store::make_memory_checkpoint();
};

class ReclaimerTest : public ::testing::Test {
 protected:
  ReclaimerTest() {
    settings_.seal_age_us = 60 * kSecond;
    EXPECT_TRUE(disk_.make_dirs("/data"));
    EXPECT_TRUE(disk_.sync_dir("/"));
    open();
  }
  ~ReclaimerTest() override { reclamation_.reset(); }

  // Simulates a boot.
  void open() {
    reclamation_.reset();
    checkpointer_.reset();
    logs_.reset();
    executor_.emplace(clock_);  // drops the previous instance's pending work
    store_ = std::make_unique<store::Store>();
    if (!file_.fresh()) {
      ASSERT_TRUE(file_.load(*store_));
    }
    qlog::Options options;
    options.directory = "/data/qlog";
    options.segment_bytes = segment_bytes_;
    options.prealloc_bytes = 0;
    const auto durable = durable_state();
    auto opened = qlog::QueueLogs::open(disk_, runner_, options, durable, appends_of_entry(), log_);
    ASSERT_TRUE(opened) << opened.error().what;
    logs_ = std::move(*opened);
    written_ = logs_->recovery().last_index;
    checkpointer_ = std::make_unique<Checkpointer>(
        *store_, file_, *logs_, *executor_, *executor_, [this](const Error&) { healthy_ = false; }, log_);
    checkpointer_->start(EntryIndex{durable.durable_index});
    for (const auto& [log, tail] : logs_->recovery().replayed_tails)
      checkpointer_->applied(EntryIndex{tail}, {log}, 0);
    checkpointer_->applied(EntryIndex{written_}, {}, 0);
    const ReclamationFailure failure{[this] { return healthy_; }, [this](const Error&) { healthy_ = false; },
                                     [this] { return disk_is_full_; },
                                     [this](std::uint64_t) { return has_room_; }};
    reclamation_ =
        std::make_unique<Reclaimer>(*logs_, *store_, *checkpointer_, clock_, settings_, failure, log_);
    jobs_.emplace(*executor_);
    for (const auto job : {&Reclaimer::seal, &Reclaimer::reclaim})
      jobs_->start(Pace::reclaim, job, reclamation_.get());
  }

  qlog::DurableState durable_state() const {
    qlog::DurableState out;
    const auto bytes = store_->get(store::Keyspace::meta, store::kMetaDurableIndex);
    out.durable_index = out.qlog_durable_index = bytes ? store::decode_meta_u64(*bytes).value_or(0) : 0;
    store_->scan(store::Keyspace::meta, store::kMetaQlogTailPrefix, {}, [&](BytesView key, BytesView value) {
      out.tails[*store::meta_log_id(store::kMetaQlogTailPrefix, key)] = *store::decode_meta_u64(value);
      return true;
    });
    store_->scan(store::Keyspace::meta, store::kMetaQlogFilesPrefix, {}, [&](BytesView key, BytesView value) {
      out.files[*store::meta_log_id(store::kMetaQlogFilesPrefix, key)] = *store::decode_meta_u32_list(value);
      return true;
    });
    return out;
  }

  // Advances time, running the passes that are due and one checkpoint per second.
  void run(std::int64_t seconds) {
    for (std::int64_t i = 0; i < seconds; ++i) {
      executor_->run_for(kSecond);
      if (healthy_) checkpointer_->begin();
      executor_->run_ready();
    }
  }

  static LogId log_of(Pid pid) {
    return qlog::Layout{}.of_partition(qlog::Layout::queue_id(kDefaultTenant, kQueue), pid);
  }
  void put_partition(Pid pid, std::int64_t txns_start) {
    const auto store_lock = store_->write_lock();
    if (store_->find_queue(kDefaultTenant, kQueue) == nullptr)
      store_->put_queue({store::QueueId{store_->next_id()}, std::string(kDefaultTenant), std::string(kQueue),
                         store::queue_hash(kDefaultTenant, kQueue), std::nullopt});
    store::Partition row;
    row.queue = store_->find_queue(kDefaultTenant, kQueue)->id;
    row.log_start = row.txns_start = row.rows_start = txns_start;
    row.last_offset = 1'000;
    if (store_->partition(pid)) return store_->put_partition(pid, row);
    store_->add_partition(pid, std::to_string(pid.value), row);
  }

  Status write(const std::vector<LogId>& touched, std::vector<qlog::MessageToWrite> messages = {}) {
    machine::Entry entry;
    entry.now_us = clock_.wall_us();
    const Bytes bytes = machine::encode_entry(entry);
    const qlog::EntryToWrite out{.index = EntryIndex{written_ + 1},
                                 .term = 0,
                                 .now_us = clock_.wall_us(),
                                 .entry = bytes,
                                 .messages = messages,
                                 .touched = touched};
    auto group = logs_->write_group({&out, 1});
    if (!group) return std::move(group).error();
    if (auto done = logs_->sync(*group); !done) return done;
    checkpointer_->applied(EntryIndex{++written_}, touched, group->bytes);
    return {};
  }
  Status append(Pid pid, std::uint64_t base) {
    const Bytes hashes(16, 'h');
    Bytes payload;
    qlog::MessageFrame frame;
    frame.transaction_id = "t";
    frame.payload = "{}";
    qlog::append_frame(payload, frame);
    return write({log_of(pid)}, {{.log = log_of(pid),
                                  .pid = pid,
                                  .base_offset = base,
                                  .count = 1,
                                  .created_at = clock_.wall_us(),
                                  .hashes = hashes,
                                  .payload = payload,
                                  .compressed = false}});
  }
  std::size_t messages(Pid pid, std::uint64_t from) {
    const auto batch =
        logs_->read(log_of(pid), pid, from,
                    {.end_offset = 1'000'000, .messages_max = 1'000'000, .payload_bytes_max = 1ULL << 40});
    EXPECT_TRUE(batch);
    return batch ? batch->messages.size() : 0;
  }

  disk::RamDisk disk_;
  qlog::InlineRunner runner_;
  ManualClock clock_;
  std::optional<ManualExecutor> executor_;
  Logger log_{null_log(), "rsm"};
  qlog::ReclamationSettings settings_;
  FlakyCheckpoint file_;
  bool healthy_ = true, disk_is_full_ = false, has_room_ = true;
  std::uint64_t written_ = 0, segment_bytes_ = 4096;
  std::unique_ptr<store::Store> store_;
  std::unique_ptr<qlog::QueueLogs> logs_;
  std::unique_ptr<Checkpointer> checkpointer_;
  std::unique_ptr<Reclaimer> reclamation_;
  std::optional<ManualJobs> jobs_;
};

TEST_F(ReclaimerTest, KeepsOnlyTheRecordsOfDeadLettersBelowThePartitionStart) {
  const auto set_dead_letter = [this](const char* group, std::int64_t offset, bool exists) {
    const auto store_lock = store_->write_lock();
    const Bytes key = store::kDlqByPos.key({7}, group, offset);
    if (exists) return store_->put(store::Keyspace::dlq_by_pos, key, store::kDlqByPos.encode({Uuid{}}));
    store_->erase(store::Keyspace::dlq_by_pos, key);
  };
  const auto kept = [this] {
    std::vector<std::uint64_t> offsets;
    const auto appends = logs_->locate(log_of({7}), {7}, 0, 1000).value();
    for (const qlog::AppendInfo& append : appends) offsets.push_back(append.base_offset);
    return offsets;
  };
  put_partition({7}, 0);
  for (std::uint64_t i = 0; i < 200; ++i) ASSERT_TRUE(append({7}, i));
  for (const std::int64_t offset : {-1, 0, 90, 199}) set_dead_letter("a", offset, true);
  for (const std::int64_t offset : {3, 90, 91}) set_dead_letter("b", offset, true);
  put_partition({7}, 200);
  run(120);
  EXPECT_EQ(kept(), (std::vector<std::uint64_t>{0, 3, 90, 91, 199}));
  disk_.crash();
  open();
  EXPECT_EQ(messages({7}, 0), 5U);
  for (const std::int64_t offset : {0, 90}) set_dead_letter("a", offset, false);
  run(30);
  EXPECT_EQ(kept(), (std::vector<std::uint64_t>{3, 90, 91, 199}));
}

TEST_F(ReclaimerTest, KeepsTheRecordsOfALeaseUntilAnAppliedEntryHasPassedItsExpiry) {
  constexpr std::int64_t kExpiresUs = 5;  // long ago, by this node's clock
  put_partition({7}, 0);
  for (std::uint64_t i = 0; i < 200; ++i) ASSERT_TRUE(append({7}, i));
  {
    const auto store_lock = store_->write_lock();
    const store::GroupId group{store_->next_id()};
    store_->put_group({group, store_->partition({7})->queue, std::string(kDefaultTenant),
                       std::string_view("g"), std::nullopt});
    store::CursorRow cursor;
    cursor.committed = 89;
    cursor.batch_end = 92;
    cursor.worker.emplace();
    cursor.lease_expires = kExpiresUs;
    store_->put_cursor({7}, group, cursor);
  }

  put_partition({7}, 200);
  run(120);
  EXPECT_EQ(logs_->locate(log_of({7}), {7}, 0, 1000).value().size(), 3U);
  EXPECT_EQ(messages({7}, 90), 3U);

  {
    const auto store_lock = store_->write_lock();
    store_->put(store::Keyspace::meta, store::kMetaLastNowUs, store::encode_meta_i64(kExpiresUs));
  }
  run(30);
  EXPECT_TRUE(logs_->locate(log_of({7}), {7}, 0, 1000).value().empty());
}

TEST_F(ReclaimerTest, AFullDiskReclaimsALargeActiveFileBeforeItsSealAge) {
  segment_bytes_ = 64 << 20;
  settings_.seal_age_us = 600 * kSecond;
  open();
  put_partition({7}, 0);
  for (std::uint64_t i = 0; i < 900; ++i) ASSERT_TRUE(append({7}, i));
  put_partition({7}, 890);
  run(15);
  EXPECT_EQ(messages({7}, 0), 900U);
  disk_is_full_ = true;
  run(15);
  EXPECT_EQ(messages({7}, 0), 10U);
  ASSERT_TRUE(append({7}, 900));
  put_partition({7}, 901);
  run(15);
  EXPECT_EQ(messages({7}, 0), 1U);  // its file is too small
}

TEST_F(ReclaimerTest, ARewriteWaitsUntilItsCopyFits) {
  segment_bytes_ = 64 << 20;
  open();
  put_partition({7}, 0);
  for (std::uint64_t i = 0; i < 100; ++i) ASSERT_TRUE(append({7}, i));
  put_partition({7}, 90);

  has_room_ = false;
  run(120);
  EXPECT_EQ(messages({7}, 0), 100U);

  has_room_ = true;
  run(15);
  EXPECT_EQ(messages({7}, 0), 10U);
}

// The reclaimer is the host of a second reclamation, whose passes the tests run and count.
class TrackedReclamation : public ReclaimerTest {
 protected:
  TrackedReclamation() {
    put_partition({7}, 0);
    for (std::uint64_t i = 0; i < 200; ++i, clock_.advance(1)) EXPECT_TRUE(append({7}, i));
    run(3);
    reclamation_->set_releases(releases_);
    settings_.clock = &clock_;
    passes_ = logs_->make_reclamation(*reclamation_, settings_);
    files_ = pass().examined;
    EXPECT_GT(files_, 2U);
  }
  ~TrackedReclamation() override { passes_.reset(); }

  qlog::ReclaimReport pass() {
    clock_.advance(10 * kSecond);
    return passes_->reclaim_pass();
  }
  void announce(machine::Effect effect) {
    machine::Entry entry;
    entry.effects.push_back(std::move(effect));
    releases_.before_apply(entry);
  }
  static machine::PartitionStartSet start_at(std::int64_t txns_start) {
    machine::PartitionStartSet start;
    start.pid = {7};
    start.txns_start = txns_start;
    return start;
  }

  ReleaseTracker releases_{*store_, logs_->layout()};
  std::unique_ptr<qlog::LogReclamation> passes_;
  std::uint32_t files_ = 0;
};

TEST_F(TrackedReclamation, ScansOnlyTheFileOfAReleasedRecord) {
  EXPECT_EQ(pass().lookups, 0U);
  announce(start_at(1));
  EXPECT_EQ(pass().lookups, 0U) << "it is not applied yet";
  put_partition({7}, 1);
  releases_.after_apply();
  const auto report = pass();
  EXPECT_EQ(report.examined, 1U);
  EXPECT_EQ(report.rewritten, 1U);
}

TEST_F(TrackedReclamation, ScansAllFilesOfTheLogAfterADeletion) {
  const std::string tenant(kDefaultTenant);
  for (const auto& effect : std::vector<machine::Effect>{
           machine::PartitionDelete{{7}, 0}, machine::GarbageAdd{{}, 0, {Pid{7}}},
           machine::QueueDelete{tenant, std::string(kQueue)}, machine::TenantPurge{}}) {
    announce(effect);
    releases_.after_apply();
    EXPECT_EQ(pass().examined, files_) << effect.index();
    EXPECT_EQ(pass().examined, 0U);
  }
}

TEST_F(TrackedReclamation, ScansAllFilesAfterTooManyReleases) {
  for (std::size_t i = 0; i <= kDefaultBounds.tracked_releases; ++i) {
    announce(start_at(i % 2 == 0 ? 1 : 2));
    releases_.after_apply();
  }
  EXPECT_EQ(pass().examined, files_);
}

TEST_F(TrackedReclamation, FindsAnUnreportedReleaseAfterSixHours) {
  put_partition({7}, 1);
  EXPECT_EQ(pass().rewritten, 0U);
  clock_.advance(6 * 3'600 * kSecond);
  EXPECT_EQ(pass().rewritten, 1U);
}

TEST_F(TrackedReclamation, NoticesTheDeletionOfADeadLetterThatKeptARecord) {
  const Bytes key = store::kDlqByPos.key({7}, "g", 0);
  {
    const auto store_lock = store_->write_lock();
    store_->put(store::Keyspace::dlq_by_pos, key, store::kDlqByPos.encode({Uuid{}}));
  }
  announce(start_at(1));
  put_partition({7}, 1);
  releases_.after_apply();
  EXPECT_EQ(pass().rewritten, 0U);
  {
    const auto store_lock = store_->write_lock();
    store_->erase(store::Keyspace::dlq_by_pos, key);
  }
  EXPECT_EQ(pass().rewritten, 1U);
}

TEST_F(ReclaimerTest, ReclaimsDataBelowThePartitionStart) {
  put_partition({7}, 0);
  for (std::uint64_t i = 0; i < 200; ++i) ASSERT_TRUE(append({7}, i));
  run(3);
  const auto before = logs_->bytes_on_disk();
  put_partition({7}, 150);
  run(20);
  EXPECT_LT(logs_->bytes_on_disk(), before / 2);
  EXPECT_EQ(messages({7}, 150), 50u);
  disk_.crash();
  open();
  EXPECT_EQ(messages({7}, 150), 50u);
  run(20);
  EXPECT_EQ(messages({7}, 150), 50u);
}

TEST_F(ReclaimerTest, RemovesLogOfDeletedQueueAndRecreatesItOnPush) {
  put_partition({7}, 0);
  ASSERT_TRUE(append({7}, 0));
  run(3);
  EXPECT_EQ(durable_state().files.count(log_of({7})), 1u);
  {
    const auto store_lock = store_->write_lock();
    store_->erase_partition({7});
  }
  for (int i = 0; i < 30; ++i) {
    ASSERT_TRUE(write({kSystemLog}));
    run(10);
  }
  EXPECT_FALSE(logs_->exists(log_of({7})));
  EXPECT_EQ(durable_state().files.count(log_of({7})), 0u);
  EXPECT_EQ(durable_state().tails.count(log_of({7})), 0u);
  disk_.crash();
  open();
  put_partition({8}, 0);
  ASSERT_TRUE(append({8}, 0));
  run(3);
  disk_.crash();
  open();
  EXPECT_EQ(messages({8}, 0), 1u);
}

TEST_F(ReclaimerTest, HoursOfEntriesWithoutMessagesKeepTheDirectoryBounded) {
  put_partition({7}, 0);
  ASSERT_TRUE(append({7}, 0));  // never acknowledged
  std::uint64_t most_bytes = 0;
  std::size_t most_files = 0;
  for (int i = 0; i < 6 * 360; ++i) {
    ASSERT_TRUE(write({kSystemLog}));
    ASSERT_TRUE(write({log_of({7})}));
    ASSERT_TRUE(write({kSystemLog, LogId{42}, log_of({7})}));
    run(10);
    if (i < 60) continue;
    most_bytes = std::max(most_bytes, logs_->bytes_on_disk());
    most_files = std::max(most_files, disk_.files().size());
  }
  EXPECT_LT(most_bytes, 16'000u);
  EXPECT_LT(most_files, 30u);
  EXPECT_EQ(messages({7}, 0), 1u);
}

TEST_F(ReclaimerTest, AnIdleNodeWritesNoCheckpoint) {
  put_partition({7}, 0);
  ASSERT_TRUE(append({7}, 0));
  run(120);
  const auto writes = file_.writes;
  run(600);
  EXPECT_EQ(file_.writes, writes);
}

// A change to a file list is enough to cause a checkpoint.
TEST_F(ReclaimerTest, SealingASegmentTriggersCheckpoint) {
  put_partition({7}, 0);
  ASSERT_TRUE(append({7}, 0));
  run(3);
  EXPECT_EQ(durable_state().files.at(log_of({7})), (std::vector<std::uint32_t>{1}));
  run(70);
  EXPECT_EQ(durable_state().files.at(log_of({7})), (std::vector<std::uint32_t>{1, 2}));
  EXPECT_EQ(checkpointer_->checkpoints_durable(), checkpointer_->checkpoints_begun());
}

TEST_F(ReclaimerTest, DeletesFilesOnlyAfterCheckpoint) {
  put_partition({7}, 0);
  for (std::uint64_t i = 0; i < 200; ++i) ASSERT_TRUE(append({7}, i));
  run(3);
  put_partition({7}, 200);
  file_.full = true;
  const auto before = disk_.files().size();
  run(20);
  EXPECT_EQ(disk_.files().size(), before);
  EXPECT_GT(checkpointer_->checkpoints_begun(), checkpointer_->checkpoints_durable());
  file_.full = false;
  run(20);
  EXPECT_LT(disk_.files().size(), before);
  EXPECT_EQ(checkpointer_->checkpoints_durable(), checkpointer_->checkpoints_begun());
}

TEST_F(ReclaimerTest, NothingIsChangedOnANodeThatFailed) {
  put_partition({7}, 0);
  for (std::uint64_t i = 0; i < 100; ++i) ASSERT_TRUE(append({7}, i));
  run(3);
  put_partition({7}, 100);
  healthy_ = false;
  const auto before = disk_.files();
  run(100);
  EXPECT_EQ(disk_.files(), before);
}

TEST_F(ReclaimerTest, ASealThatFailsStopsTheNode) {
  put_partition({7}, 0);
  ASSERT_TRUE(append({7}, 0));
  run(50);
  disk_.fail(disk::RamOp::sync, 1, Errc::unavailable, EIO);
  run(20);
  EXPECT_FALSE(healthy_);
}

}  // namespace
}  // namespace queen::broker::reclaimer_test
