// Takes snapshots of a node whose writer, retention and reclamation keep running, and boots from them. The
// node uses real files and LMDB, but runs in virtual time on the test's thread.
#include "broker/cluster/snapshot_storage.h"

#include <gtest/gtest.h>
#include <stdlib.h>
#include <unistd.h>

#include <filesystem>

#include "broker/jobs/jobs.h"
#include "store/schema/tables.h"
#include "support/manual_executor.h"
#include "support/store_digest.h"

namespace queen::broker::snapshot_storage_test {
namespace {

namespace fs = std::filesystem;
using Position = replica::SnapshotStorage::Position;

constexpr std::int64_t kSecond = 1'000'000;
constexpr std::int64_t kStepUs = 500'000;

// Runs a hook after each scan, which is between the copy of the store and the linking of the logs.
class HookedCheckpoint final : public store::CheckpointFile {
 public:
  explicit HookedCheckpoint(store::CheckpointFile& file) : file_(file) {}
  Status scan(const RowVisitor& visit) override {
    Status scanned = file_.scan(visit);
    if (after_scan) after_scan();
    return scanned;
  }
  Status write(const store::Delta& delta) override { return file_.write(delta); }
  bool fresh() const override { return file_.fresh(); }
  Usage usage() const override { return file_.usage(); }

  std::function<void()> after_scan;

 private:
  store::CheckpointFile& file_;
};

// Syncs are free on tmpfs.
class ScratchDirectory {
 public:
  ScratchDirectory() : path(fs::is_directory("/dev/shm") ? "/dev/shm" : "/tmp") {
    path += "/queen-snapshot-XXXXXX";
    EXPECT_NE(mkdtemp(path.data()), nullptr);
  }
  ~ScratchDirectory() { fs::remove_all(path); }
  std::string path;
};

// One task queue for the checkpoint thread, and one for all others.
class TwoThreads final : public Executors {
 public:
  explicit TwoThreads(ManualClock& clock) : checkpoint(clock), others(clock) {}
  std::unique_ptr<Executor> thread(std::string name) override {
    return std::make_unique<Handle>(name == "queen-ckpt" ? checkpoint : others);
  }
  std::unique_ptr<Pool> pool(std::string name, std::size_t) override {
    return std::make_unique<ThreadPool>(std::move(name), 1);
  }

  ManualExecutor checkpoint, others;

 private:
  class Handle final : public Executor {
   public:
    explicit Handle(Executor& queue) : queue_(queue) {}
    void post(Work work) override { queue_.post(std::move(work)); }
    void post_at(std::int64_t mono_us, Work work) override { queue_.post_at(mono_us, std::move(work)); }
    Clock& clock() override { return queue_.clock(); }
    void stop() override {}
    void run_until(const std::function<bool()>& done) override { queue_.run_until(done); }

   private:
    Executor& queue_;
  };
};

Settings small_files(const std::string& directory) {
  Settings settings;
  settings.directory = directory;
  settings.disk_high_pct = 100;
  settings.wall_clock = true;
  settings.logs.segment_bytes = 2048;
  settings.logs.prealloc_bytes = 1024;
  settings.logs.prealloc_min_syncs = 0;
  settings.reclamation.seal_age_us = 5 * kSecond;
  settings.retention.interval_us = kSecond;
  settings.retention.txn_window_min_us = kSecond;
  settings.retention.rows_window = false;
  settings.scrub_bytes_per_second = 0;
  return settings;
}

std::string payload_at(const std::string& queue, std::uint64_t offset) {
  return fmt::format("{{\"queue\":\"{}\",\"offset\":{}}}", queue, offset);
}

// Checks every message that the store retains, and returns their number.
std::uint64_t check_messages(const store::Store& store, qlog::QueueLogs& logs) {
  std::uint64_t count = 0;
  store.scan_stored(store::Keyspace::partitions, [&](BytesView key, BytesView value) {
    const auto row = store::decode_row<store::PartitionRow>(value).value();
    const Pid pid{load_be<std::uint64_t>(key.data())};
    const auto end = static_cast<std::uint64_t>(row.last_offset + 1);
    auto offset = static_cast<std::uint64_t>(row.log_start);
    const auto batch =
        logs.read(logs.layout().of_queue(row.tenant, row.queue), pid, offset,
                  {.end_offset = end + 100, .messages_max = 100'000, .payload_bytes_max = 1 << 30});
    for (const auto& message : batch.value().messages)
      EXPECT_EQ(message.frame.payload, payload_at(row.queue, offset++));
    EXPECT_EQ(offset, end) << row.queue;
    count += batch->messages.size();
    return true;
  });
  return count;
}

class SnapshotStorageTest : public ::testing::Test {
 protected:
  SnapshotStorageTest() {
    pipeline_.start(opened_, executors_, executors_);
    jobs_.runner().set_leading(true);
    jobs_.start(nullptr);
    configure("short", 4);
    configure("long", 3600);
    configure("idle", 2);
    push("idle");
    run_load(20);
  }
  ~SnapshotStorageTest() override {
    jobs_.runner().stop();
    pipeline_.close_admission();
    pipeline_.stop();
  }

  void submit(auto body) {
    machine::Command command{std::string(kDefaultTenant), make_uuid_v7(clock_.wall_us(), random_),
                             std::move(body)};
    queen::start(pipeline_.submitter().run_step(std::move(command)),
                 [](const RequestResult<machine::Outcome>& outcome) {
                   EXPECT_TRUE(outcome) << outcome.error().error;
                 });
    executors_.others.run_ready();
  }
  void configure(const std::string& queue, std::int64_t retention_s) {
    machine::ConfigureCommand body;
    body.queue = queue;
    body.integers = {{"retentionEnabled", 1}, {"retentionSeconds", retention_s}, {"dedupWindowSeconds", 1}};
    body.queue_uuid = make_uuid_v7(clock_.wall_us(), random_);
    submit(std::move(body));
  }
  void push(const std::string& queue) {
    const std::string payload = payload_at(queue, pushed_[queue]++);
    qlog::MessageFrame frame;
    frame.transaction_id = frame.payload = payload;
    machine::PushCommand body;
    machine::PushBatch& batch = body.batches.emplace_back();
    batch.queue = queue;
    batch.partition = "p";
    batch.hashes = xxh3_128(payload).view();
    Bytes frames;
    qlog::append_frame(frames, frame);
    batch.frames = frames;
    batch.frame_ends = {static_cast<std::uint32_t>(batch.frames.size())};
    batch.stored.emplace().bytes = batch.frames;
    batch.stored->raw_bytes = batch.frame_ends.back();
    submit(std::move(body));
  }

  enum class Checkpoints : bool { blocked, running };
  void run_load(std::int64_t seconds, Checkpoints checkpoints = Checkpoints::running) {
    for (std::int64_t step = 0; step < seconds * kSecond / kStepUs; ++step) {
      for (const char* queue : {"short", "short", "long"}) push(queue);
      executors_.others.run_for(kStepUs);
      if (checkpoints == Checkpoints::running) executors_.checkpoint.run_ready();
    }
  }

  Result<Position> create(EntryIndex index_min) {
    fs::remove_all(outgoing_);
    fs::create_directories(outgoing_);
    std::optional<Result<Position>> created;
    storage_->create(outgoing_, index_min, [&](Result<Position> result) { created = std::move(result); });
    while (!created) run_load(1);
    return *created;
  }
  // Stands in for the transfer, so that the receiver's files are not links to the sender's.
  void receive() {
    fs::remove_all(received_);
    fs::copy(outgoing_, received_, fs::copy_options::recursive);
  }
  Position create_and_receive() {
    const Position position = create(pipeline_.sequencer().applied()).value();
    receive();
    return position;
  }
  std::string received_file(const std::string& queue, std::uint32_t file_id) const {
    return fmt::format("{}/qlog/q{}/r{:08}.qlog", received_,
                       qlog::Layout::queue_id(kDefaultTenant, queue).value, file_id);
  }

  void expect_boots_at(Position position) {
    const Status verified = storage_->verify(received_, position);
    ASSERT_TRUE(verified) << verified.error().what;
    const auto booted = open_directory(small_files(received_), *disk_, runner_, clock_, nullptr, log_);
    ASSERT_TRUE(booted) << booted.error().what;
    EXPECT_EQ(booted->last, position.index);
    EXPECT_EQ(digest_of(*booted->store), digests_.at(position.index));
    EXPECT_GE(check_messages(*booted->store, *booted->logs), 40u);
  }
  void expect_rejected(Position position, std::string_view text) {
    const Status verified = storage_->verify(received_, position);
    ASSERT_FALSE(verified);
    EXPECT_EQ(verified.error().code, Errc::corrupt);
    EXPECT_NE(verified.error().what.find(text), std::string::npos) << verified.error().what;
  }
  // Damages the first occurrence of `text` in the file.
  void damage(const std::string& path, std::string_view text) {
    const std::size_t at = disk::read_file(*disk_, path, 1 << 30).value().find(text);
    ASSERT_NE(at, std::string::npos);
    ASSERT_TRUE(disk_->open(path, disk::Open::read_write).value()->pwrite(at, "#"));
  }
  void put_received_row(store::Keyspace keyspace, BytesView key, BytesView value) {
    store::Delta delta;
    delta.put(keyspace, key, value, store::row_checksum(keyspace, key, value));
    ASSERT_TRUE(store::open_lmdb_checkpoint(received_ + "/store", 0, log_).value()->write(delta));
  }

  ScratchDirectory scratch_;
  const std::string outgoing_ = scratch_.path + "/outgoing", received_ = scratch_.path + "/received";
  const Settings settings_ = small_files(scratch_.path + "/node");
  ManualClock clock_;
  SeededRandom random_{1};
  Logger log_{null_log(), "test"};
  std::unique_ptr<disk::Disk> disk_ = disk::make_posix_disk();
  qlog::InlineRunner runner_;
  OpenedStorage opened_ = open_directory(settings_, *disk_, runner_, clock_, nullptr, log_).value();
  HookedCheckpoint checkpoint_{*opened_.checkpoint};
  TwoThreads executors_{clock_};
  ReplicaThreads threads_{executors_, executors_};
  ReplicaContext context_{settings_, *opened_.store, checkpoint_, *opened_.logs, threads_,
                          *disk_,    clock_,         random_,     log_};
  std::map<EntryIndex, std::uint64_t> digests_;  // after each entry
  std::map<std::string, std::uint64_t> pushed_;
  Pipeline pipeline_{context_,
                     {[](std::span<const Pending>) { return false; },
                      {[this](const machine::Entry& entry) { jobs_.before_apply(entry); },
                       [this](const machine::Entry&, const machine::Applied& applied) {
                         jobs_.after_apply(applied);
                         digests_[machine::applied_index(context_.writer_store)] =
                             digest_of(context_.writer_store);
                       },
                       [](std::span<const qlog::MessageToWrite>) {}},
                      nullptr}};
  ReplicaJobs jobs_{context_, pipeline_, [this](machine::Command command) {
                      return pipeline_.submitter().run_step(std::move(command));
                    }};
  std::unique_ptr<replica::SnapshotStorage> storage_ =
      make_snapshot_storage(context_, pipeline_.checkpointer());
};

TEST_F(SnapshotStorageTest, BootsWithTheStateOfItsIndexWhileTheSenderRuns) {
  for (std::int64_t round = 0; round < 8; ++round) {
    SCOPED_TRACE(round);
    checkpoint_.after_scan = [&] { run_load(2 * round, Checkpoints::blocked); };
    const EntryIndex index_min = pipeline_.sequencer().applied();
    const Position position = create(index_min).value();
    EXPECT_GE(position.index, index_min);
    run_load(round + 1);
    receive();
    expect_boots_at(position);
  }
  const LogId log = qlog::Layout::queue_id(kDefaultTenant, "short");
  EXPECT_GT(context_.logs.files().at(log).front(), 10u) << "reclamation has removed files";
  EXPECT_FALSE(context_.logs.exists(qlog::Layout::queue_id(kDefaultTenant, "idle")));
}

TEST_F(SnapshotStorageTest, OpensAsABroker) {
  const Position position = create_and_receive();
  ASSERT_TRUE(storage_->verify(received_, position));
  SystemClock clock;
  SystemRandom random;
  const auto broker = Broker::open(small_files(received_), *disk_, clock, random, log_, nullptr);
  ASSERT_TRUE(broker) << broker.error().what;
  EXPECT_EQ((*broker)->admin().queues(std::string(kDefaultTenant), query::QueueDetail::names).queues.size(),
            3u);
}

TEST_F(SnapshotStorageTest, DropsHalfWrittenRecords) {
  const Position position = create_and_receive();
  std::uint32_t last = 1;
  while (fs::exists(received_file("long", last + 1))) ++last;
  const std::string path = received_file("long", last);
  ASSERT_TRUE(
      disk_->open(path, disk::Open::read_write).value()->pwrite(fs::file_size(path), "half a record"));
  expect_boots_at(position);
}

TEST_F(SnapshotStorageTest, CopiesAStoreThatNeedsSeveralBatches) {
  const Position position = create_and_receive();
  store::Delta delta;
  const auto keyspace = store::Keyspace::meta;
  for (const char* key : {"large/a", "large/b", "large/c"}) {
    const Bytes value(9 << 20, key[6]);
    delta.put(keyspace, key, value, store::row_checksum(keyspace, key, value));
  }
  ASSERT_TRUE(checkpoint_.write(delta));
  ASSERT_TRUE(create(position.index));
  store::Store copy;
  ASSERT_TRUE(store::open_lmdb_checkpoint(outgoing_ + "/store", 0, log_).value()->load(copy));
  EXPECT_TRUE(
      delta.each([&](const store::DeltaRow& row) { return copy.find(keyspace, row.key) == row.value; }));
  EXPECT_EQ(copy.rows(store::Keyspace::queues), 3u);
}

TEST_F(SnapshotStorageTest, GivesUpIfNoCheckpointReachesTheIndex) {
  EXPECT_EQ(create(EntryIndex{1'000'000}).error().code, Errc::unavailable);
}

TEST_F(SnapshotStorageTest, SendsNothingAfterFindingDamage) {
  const LogId log = qlog::Layout::queue_id(kDefaultTenant, "long");
  damage(fmt::format("{}/qlog/q{}/r00000001.qlog", settings_.directory, log.value), payload_at("long", 0));
  context_.writer_store.scan_stored(store::Keyspace::partitions, [&](BytesView key, BytesView) {
    const Pid pid{load_be<std::uint64_t>(key.data())};
    ignore(context_.logs.read(log, pid, 0, {.end_offset = 1, .messages_max = 1, .payload_bytes_max = 100}),
           "it finds the damage");
    return true;
  });
  const auto created = create(EntryIndex{1});
  ASSERT_FALSE(created);
  EXPECT_EQ(created.error().code, Errc::corrupt);
}

TEST_F(SnapshotStorageTest, ADamagedRowOfItsOwnEndsTheProcess) {
  const auto keyspace = store::Keyspace::meta;
  const Bytes value = "a value to damage";
  store::Delta delta;
  delta.put(keyspace, "probe", value, store::row_checksum(keyspace, "probe", value));
  ASSERT_TRUE(checkpoint_.write(delta));
  damage(settings_.directory + "/store/data.mdb", value);
  storage_->create(outgoing_, EntryIndex{1}, [](const Result<Position>&) {});
  // The log goes to stdout, and GoogleTest reads stderr.
  EXPECT_DEATH((dup2(STDERR_FILENO, STDOUT_FILENO), executors_.checkpoint.run_ready()), "checksum");
}

TEST_F(SnapshotStorageTest, RejectsAnotherPosition) {
  const Position position = create_and_receive();
  expect_rejected({EntryIndex{position.index.value + 1}, position.term}, "store is at entry");
  expect_rejected({position.index, position.term + 1}, "store is at entry");
}

TEST_F(SnapshotStorageTest, RejectsADamagedRecordInASealedFile) {
  const Position position = create_and_receive();
  damage(received_file("long", 1), payload_at("long", 1));
  expect_rejected(position, "damaged record");
}

TEST_F(SnapshotStorageTest, RejectsADamagedRow) {
  const Position position = create_and_receive();
  put_received_row(store::Keyspace::meta, "probe", "a value to damage");
  damage(received_ + "/store/data.mdb", "a value to damage");
  expect_rejected(position, "checksum");
}

TEST_F(SnapshotStorageTest, RejectsMissingFiles) {
  const Position position = create_and_receive();
  fs::remove(received_file("long", 2));
  expect_rejected(position, "is missing");
  fs::remove_all(received_ + "/qlog");
  expect_rejected(position, "no queue logs");
  fs::remove_all(received_ + "/store");
  expect_rejected(position, "no store");
}

TEST_F(SnapshotStorageTest, RejectsTheDataOfANewerBuild) {
  const Position position = create_and_receive();
  put_received_row(store::Keyspace::meta, store::kMetaClusterVersion,
                   store::encode_meta_u64(machine::kDataVersion + 1));
  expect_rejected(position, "data version");
  receive();
  put_received_row(store::Keyspace::partitions, store::kPartitions.key(Pid{999}), "\x7f");
  expect_rejected(position, "version 127");
}

}  // namespace
}  // namespace queen::broker::snapshot_storage_test
