// Tests the retention scanner with the real planner, in virtual time on an in-memory store.
#include "broker/jobs/retention_scanner.h"

#include <gtest/gtest.h>

#include "base/text.h"
#include "broker/settings.h"
#include "broker/tests/result_waiter.h"
#include "machine/apply/apply.h"
#include "machine/model/sink_keys.h"
#include "machine/plan/planner.h"
#include "store/schema/tables.h"
#include "support/manual_jobs.h"
#include "support/ram_disk.h"

namespace queen::broker::retention_scanner_test {
namespace {

constexpr std::int64_t kSecond = 1'000'000;
constexpr std::int64_t kDay = 86'400 * kSecond;

class RetentionScan : public ::testing::Test {
 protected:
  void SetUp() override {
    qlog::Options options;
    options.directory = "/qlog";
    auto opened = qlog::QueueLogs::open(
        disk_, runner_, options, {}, [](BytesView) { return std::vector<qlog::AppendKey>(); },
        Logger(null_log(), "qlog"));
    ASSERT_TRUE(opened) << opened.error().what;
    logs_ = std::move(*opened);
    settings_.cleanup_us = 0;
  }
  void TearDown() override {
    if (logs_) ignore(logs_->close(), "a test's log");
  }
  void begin() {
    scanner_.emplace(
        store_, breaches_, *logs_, clock_, random_, settings_, bounds_,
        submit_to([this](machine::Command submitted, Callback<machine::Outcome> done) {
          auto command = std::get<machine::RetentionCommand>(submitted.body);
          commands_.push_back(command);
          if (defer_responses_) {
            held_.emplace_back(std::move(command), std::move(done));
            return;
          }
          if (!accept_) return done(RequestError{ErrorCode::retry, "not now"});
          run(std::move(command));
          done(machine::Outcome{});
        }),
        [this] { return stopped_; }, [this] { return clock_lead_us_; }, Logger(null_log(), "rsm"));
    jobs_.start(Pace::reclaim, &RetentionScanner::run, &*scanner_);
  }

  void run(auto body) {
    machine::Command command{std::string(kDefaultTenant), Uuid{}, std::move(body)};
    command.request_id.bytes[15] = static_cast<std::uint8_t>(++requests_);
    const machine::Command* pointer = &command;
    auto cycle = planner_.plan({&pointer, 1}, EntryIndex{index_}, clock_.wall_us() + clock_lead_us_);
    if (!cycle.entry) return;
    breaches_.before_apply(*cycle.entry);
    const auto applied = machine::apply_entry(store_, EntryIndex{index_}, 0, *cycle.entry);
    ASSERT_TRUE(applied) << applied.error().what;
    breaches_.after_apply(*applied, scanner_.has_value());
    planner_.applied(EntryIndex{index_++});
  }
  void configure(std::map<std::string, std::optional<std::int64_t>> options) {
    machine::ConfigureCommand configure;
    configure.queue = "q";
    configure.integers = std::move(options);
    run(std::move(configure));
  }
  void push(const std::vector<std::string>& partitions, std::uint32_t messages = 1) {
    machine::PushCommand push;
    for (const std::string& partition : partitions) {
      machine::PushBatch batch;
      batch.queue = "q";
      batch.partition = partition;
      Bytes hashes, frames;
      for (std::uint32_t i = 1; i <= messages; ++i) {
        hashes += xxh3_128(std::to_string(pushed_++)).view();
        frames += "0123456789";
        batch.frame_ends.push_back(10 * i);
      }
      batch.hashes = BytesView(hashes);
      batch.frames = BytesView(frames);
      push.batches.push_back(std::move(batch));
    }
    run(std::move(push));
  }
  void push_numbered(int count) {
    std::vector<std::string> names;
    for (int i = 0; i < count; ++i) {
      names.push_back("p" + std::to_string(i));
      if (names.size() == 10'000 || i + 1 == count)
        push(std::exchange(names, {}));  // the limit of one command
    }
  }
  void put_sink_row(const std::string& key, const std::string& value) {
    store::KvRow row;
    row.value = value;
    const auto store_lock = store_.write_lock();
    store_.put(store::Keyspace::kv, store::kKv.key(kDefaultTenant, machine::kSinkNamespace, key),
               store::encode_row(row));
  }
  void round() { executor_.run_for(settings_.interval_us); }
  store::Partition partition(std::uint64_t pid) { return store_.partition(Pid{pid}).value(); }
  std::uint64_t visits_in(std::int64_t duration_us) {
    const std::uint64_t before = scanner_->visits();
    executor_.run_for(duration_us);
    return scanner_->visits() - before;
  }
  std::size_t moves() const {
    std::size_t out = 0;
    for (const auto& command : commands_) out += command.moves.size();
    return out;
  }

  disk::RamDisk disk_;
  qlog::InlineRunner runner_;
  std::unique_ptr<qlog::QueueLogs> logs_;
  ManualClock clock_;
  ManualExecutor executor_{clock_};
  ManualJobs jobs_{executor_};
  SeededRandom random_{1};
  store::Store store_;
  machine::Planner planner_{store_};
  LimitBreaches breaches_{store_};
  RetentionSettings settings_;
  Bounds bounds_;
  std::optional<RetentionScanner> scanner_;
  std::vector<machine::RetentionCommand> commands_;
  std::vector<std::pair<machine::RetentionCommand, Callback<machine::Outcome>>> held_;
  bool stopped_ = false, accept_ = true, defer_responses_ = false;
  std::int64_t clock_lead_us_ = 0;
  std::uint64_t index_ = 1;
  int requests_ = 0, pushed_ = 0;
};

TEST_F(RetentionScan, UsesLogTimeAfterTheWallClockWasSetBack) {
  clock_lead_us_ = 100'000 * kSecond;
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 100}});
  push({"a"});
  begin();
  executor_.run_for(90 * kSecond);
  EXPECT_EQ(partition(1).log_start, 0);
  executor_.run_for(20 * kSecond);
  EXPECT_EQ(partition(1).log_start, 1);
}

TEST_F(RetentionScan, RemovesWholeExpiredAppends) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 100}});
  push({"a"});
  clock_.advance(50 * kSecond);
  push({"a"});
  begin();
  clock_.advance(60 * kSecond);
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(partition(1).log_start, 1);
  EXPECT_EQ(partition(1).oldest_live_at, partition(1).last_created_at);
  EXPECT_EQ(partition(1).retained_bytes, 10);
  EXPECT_EQ(store_.counters(partition(1).queue).retained_bytes, 10);
}

TEST_F(RetentionScan, VisitsOnlyPartitionsThatAreNewOrDue) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1'002}});
  push({"old"});
  clock_.advance(500 * kSecond);
  push_numbered(3'000);
  begin();
  EXPECT_EQ(visits_in(10 * kSecond), 3'001U);
  push_numbered(3'010);
  EXPECT_EQ(visits_in(490 * kSecond), 10U);
  EXPECT_EQ(visits_in(5 * kSecond), 1U);
  EXPECT_EQ(partition(1).log_start, 1);
  EXPECT_EQ(visits_in(400 * kSecond), 1U) << "to schedule it again";
}

TEST_F(RetentionScan, VisitsEveryPartitionOnceAnHour) {
  configure({{"dedupWindowSeconds", 86'400}});
  push_numbered(100);
  begin();
  EXPECT_EQ(visits_in(10 * kSecond), 100U);
  EXPECT_EQ(visits_in(2 * RetentionSchedule::kWaitUsMax), 200U);
}

TEST_F(RetentionScan, RemovesAPushToAnEmptyPartitionOnTime) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 100}});
  push({"a"});
  begin();
  executor_.run_for(150 * kSecond);
  push({"a"});
  executor_.run_for(100 * kSecond + settings_.interval_us);
  EXPECT_EQ(partition(1).log_start, 2);
}

TEST_F(RetentionScan, NewRetentionOptionsApplyInTheNextRound) {
  push_numbered(600);
  begin();
  executor_.run_for(20 * kSecond);
  configure({{"leaseTime", 7}});
  EXPECT_EQ(visits_in(settings_.interval_us), 0U);
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 10}});
  executor_.run_for(settings_.interval_us);
  EXPECT_EQ(moves(), 600U);
}

TEST_F(RetentionScan, ForgetsTimesFromAClockThatWasAhead) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 10}});
  push({"a"});
  begin();
  executor_.run_for(30 * kSecond);
  clock_lead_us_ = 600 * kSecond;  // no entry records this time
  EXPECT_EQ(visits_in(settings_.interval_us), 1U);
  clock_lead_us_ = 0;
  push({"a"});
  executor_.run_for(20 * kSecond);
  EXPECT_EQ(partition(1).log_start, 2);
}

TEST_F(RetentionScan, ForgetsADeletedPartition) {
  settings_.cleanup_us = 1'000 * kSecond;
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 600}, {"dedupWindowSeconds", 0}});
  push({"a"});
  begin();
  executor_.run_for(1'020 * kSecond);
  ASSERT_FALSE(store_.partition(Pid{1}));
  EXPECT_EQ(visits_in(2 * RetentionSchedule::kWaitUsMax), 0U);
}

TEST_F(RetentionScan, ARoundBeginsNoMoreOftenThanTheInterval) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}});
  push({"a"});
  accept_ = false;
  begin();
  executor_.run_for(settings_.interval_us - 1);
  EXPECT_EQ(commands_.size(), 0U);
  executor_.run_for(1);
  EXPECT_EQ(commands_.size(), 1U);
  executor_.run_for(settings_.interval_us * 3);
  EXPECT_EQ(commands_.size(), 4U);  // each round repeats the rejected proposal
}

// Also checks that a command has at most 1,024 moves.
TEST_F(RetentionScan, Scans2048PartitionsPerStepAtConfiguredRate) {
  settings_.partitions_per_s = 2'048;
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}});
  push_numbered(5'000);
  begin();
  executor_.run_for(settings_.interval_us);
  EXPECT_EQ(moves(), 2'048U);
  executor_.run_for(kSecond - 1);
  EXPECT_EQ(moves(), 2'048U);
  executor_.run_for(2 * kSecond);
  EXPECT_EQ(moves(), 5'000U);
  for (const auto& command : commands_) EXPECT_LE(command.moves.size(), 1'024U);
}

TEST_F(RetentionScan, HoldsTheProposalsOfOneStepAtMost) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}});
  push_numbered(12'000);
  defer_responses_ = true;
  begin();
  executor_.run_for(30 * kSecond);
  ASSERT_EQ(held_.size(), 1U);
  EXPECT_EQ(scanner_->visits(), bounds_.retention_partitions.get());
  defer_responses_ = false;
  auto [command, done] = std::move(held_.front());
  run(std::move(command));
  done(machine::Outcome{});
  executor_.run_ready();
  executor_.run_for(30 * kSecond);
  EXPECT_EQ(moves(), 12'000U);
}

TEST_F(RetentionScan, RevisitsBackloggedPartitionAfter40Ms) {
  bounds_.retention_appends.shrink_to(100);
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}});
  for (int i = 0; i < 250; ++i) push({"a"});
  begin();
  executor_.run_for(settings_.interval_us);
  EXPECT_EQ(partition(1).log_start, 100);
  executor_.run_for(RetentionScanner::kCatchUpUs);
  EXPECT_EQ(partition(1).log_start, 200);
  executor_.run_for(RetentionScanner::kCatchUpUs);
  EXPECT_EQ(partition(1).log_start, 250);
  EXPECT_FALSE(partition(1).oldest_live_at);
  const auto submitted = commands_.size();
  executor_.run_for(settings_.interval_us / 2);
  EXPECT_EQ(commands_.size(), submitted);
}

// Pushes 400 times a second for a minute; one batch per round would remove only 200 a second.
TEST_F(RetentionScan, APartitionWrittenFasterThan200PushesASecondDoesNotFallBehind) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}, {"dedupWindowSeconds", 0}});
  begin();
  for (int i = 0; i < 60 * 400; ++i) {
    push({"a"});
    executor_.run_for(2'500);
  }
  EXPECT_LE(partition(1).last_offset - partition(1).log_start, 400 * (1 + 5 + 1));
}

TEST_F(RetentionScan, EvictsRowsAfterDedupWindow) {
  configure({{"dedupWindowSeconds", 1'000}});
  push({"a"});
  clock_.advance(500 * kSecond);
  push({"a"});
  begin();
  clock_.advance(600 * kSecond);
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(partition(1).rows_start, 1);
  EXPECT_EQ(partition(1).txns_start, 0);
  EXPECT_EQ(partition(1).log_start, 0);
  EXPECT_EQ(store_.rows(store::Keyspace::txns), 1U);
}

TEST_F(RetentionScan, RowsStayWithTheirMessagesWhenTheWindowIsOff) {
  settings_.rows_window = false;
  configure({{"dedupWindowSeconds", 1'000}});
  push({"a"});
  begin();
  clock_.advance(kDay);
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(partition(1).rows_start, 0);
  EXPECT_EQ(commands_.size(), 0U);
}

// Hashes are kept for at least QUEEN_RAFT_TXN_WINDOW_MIN_S.
TEST_F(RetentionScan, HashListsOutliveTheirPayloads) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 10}, {"dedupWindowSeconds", 20}});
  push({"a"});
  begin();
  clock_.advance(100 * kSecond);
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(partition(1).log_start, 1);
  EXPECT_EQ(partition(1).txns_start, 0);
  clock_.advance(900 * kSecond);
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(partition(1).txns_start, 1);
  EXPECT_EQ(store_.rows(store::Keyspace::txns), 0U);
}

// Without a commit pointer the hold keeps everything up to its maximum age; with one, everything from tEnd
// on. maxWaitTimeSeconds overrides the hold.
TEST_F(RetentionScan, ASinkHoldKeepsWhatTheSinkHasNotCommitted) {
  machine::ConfigureCommand hold;
  hold.queue = "q";
  hold.integers = {
      {"retentionEnabled", 1}, {"retentionSeconds", 10}, {"retentionSinkHoldMaxSeconds", 10'000}};
  hold.texts = {{"retentionSinkHold", "lake"}};
  run(hold);
  const std::int64_t began = clock_.wall_us();
  for (int i = 0; i < 3; ++i) {
    push({"a"});
    clock_.advance(100 * kSecond);
  }
  begin();
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(partition(1).log_start, 0);
  store::KvRow pointer;
  pointer.value = R"({"tEnd":")" + iso_micros(began + 110 * kSecond) + R"("})";
  {
    const auto store_lock = store_.write_lock();
    store_.put(store::Keyspace::kv, store::kKv.key(kDefaultTenant, "queen-s3", "s3:lake:q:committed"),
               store::encode_row(pointer));
  }
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(partition(1).log_start, 2);  // written at 0 s and 100 s
  hold.integers["maxWaitTimeSeconds"] = 10;
  run(hold);
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(partition(1).log_start, 3);
}

TEST_F(RetentionScan, AnIdleEmptyPartitionIsRemovedAfterTheLimit) {
  settings_.cleanup_us = 30 * kDay;
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}, {"dedupWindowSeconds", 0}});
  push({"a"});
  begin();
  clock_.advance(29 * kDay);
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(store_.rows(store::Keyspace::partitions), 1U);
  clock_.advance(kDay);
  executor_.run_for(6 * kSecond);
  EXPECT_EQ(store_.rows(store::Keyspace::partitions), 0U);
}
TEST_F(RetentionScan, AnIdleEmptyPartitionStaysWhenCleanupIsOff) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}, {"dedupWindowSeconds", 0}});
  push({"a"});
  begin();
  clock_.advance(400 * kDay);
  executor_.run_for(12 * kSecond);
  EXPECT_EQ(store_.rows(store::Keyspace::partitions), 1U);
}

TEST_F(RetentionScan, ProposesNothingOnAStoppedNode) {
  configure({{"retentionEnabled", 1}, {"retentionSeconds", 1}});
  push({"a"});
  stopped_ = true;
  begin();
  executor_.run_for(60 * kSecond);
  EXPECT_TRUE(commands_.empty());
  EXPECT_TRUE(executor_.idle());
}

// The warning appears once holds make up half of the log bytes.
TEST_F(RetentionScan, ReportsBytesHeldForSink) {
  machine::ConfigureCommand hold;
  hold.queue = "q";
  hold.integers = {
      {"retentionEnabled", 1}, {"retentionSeconds", 1000}, {"retentionSinkHoldMaxSeconds", 100'000}};
  hold.texts = {{"retentionSinkHold", "lake"}};
  run(hold);
  for (int i = 0; i < 3; ++i) push({"a"});
  clock_.advance(2000 * kSecond);
  push({"a", "b"});
  begin();
  executor_.run_for(settings_.interval_us + kSecond);
  EXPECT_EQ(partition(1).log_start, 0) << "the sink has committed nothing";
  const auto held = scanner_->holds().list();
  ASSERT_EQ(held.size(), 1U);
  EXPECT_EQ(held[0].queue, "q");
  EXPECT_EQ(held[0].sink, "lake");
  EXPECT_EQ(held[0].bytes, 30U) << "three messages of ten bytes are due";
  EXPECT_FALSE(scanner_->holds().warning(100));
  EXPECT_EQ(scanner_->holds().warning(50),
            "the retention hold of sinks keeps 30 of the 50 bytes of the logs; /status lists the queues");

  hold.texts["retentionSinkHold"] = "";
  run(hold);
  executor_.run_for(3 * settings_.interval_us);
  EXPECT_EQ(partition(1).log_start, 3) << "without the hold they go";
  EXPECT_TRUE(scanner_->holds().list().empty());
}

TEST_F(RetentionScan, TheCountIsExactInsideAnAppend) {
  configure({{"retentionMessages", 3}});
  push({"a"}, 10);
  begin();
  round();
  EXPECT_EQ(partition(1).log_start, 7);
  EXPECT_EQ(partition(1).retained_bytes, 100) << "an append is charged until its last message goes";
  push({"a"}, 2);
  round();
  EXPECT_EQ(partition(1).log_start, 9);
  push({"a"}, 2);
  round();
  EXPECT_EQ(partition(1).log_start, 11);
  EXPECT_EQ(store_.counters(partition(1).queue).retained_bytes, 40);
}

TEST_F(RetentionScan, TheSizeKeepsTheFewestWholeAppendsThatReachIt) {
  configure({{"retentionBytes", 50}});
  for (const std::uint32_t messages : {4U, 1U, 2U, 3U}) push({"a"}, messages);
  begin();
  round();
  EXPECT_EQ(partition(1).log_start, 5);
  push({"a"});
  round();
  EXPECT_EQ(partition(1).log_start, 5) << "only 40 bytes would stay";
  EXPECT_EQ(visits_in(100 * kSecond), 0U);
  push({"a"}, 9);
  round();
  EXPECT_EQ(partition(1).log_start, 11);
  EXPECT_EQ(partition(1).retained_bytes, 90);
}

TEST_F(RetentionScan, ALimitCostsVisitsOnlyOfPartitionsThatExceedIt) {
  configure({{"retentionMessages", 2}});
  push_numbered(3'000);
  begin();
  EXPECT_EQ(visits_in(10 * kSecond), 3'000U);
  push_numbered(100);
  configure({{"leaseTime", 7}});
  EXPECT_EQ(visits_in(100 * kSecond), 0U);
  push_numbered(10);
  EXPECT_EQ(visits_in(100 * kSecond), 20U) << "once to remove, and once to schedule it again";
  EXPECT_EQ(moves(), 10U);
}

TEST_F(RetentionScan, ALimitThatWasOffBetweenTwoRoundsAppliesInTheNext) {
  configure({{"retentionMessages", 2}});
  push({"a"});
  begin();
  round();
  configure({{"retentionMessages", 0}});
  push({"a"}, 4);
  configure({{"retentionMessages", 2}});
  round();
  EXPECT_EQ(partition(1).log_start, 3);
}

TEST_F(RetentionScan, AProposalDoesNotOutliveTheLimitThatItWasMadeFor) {
  configure({{"retentionMessages", 2}});
  push({"a"}, 10);
  defer_responses_ = true;
  begin();
  round();
  const machine::RetentionCommand proposal = held_.at(0).first;
  configure({{"retentionMessages", 3}});
  run(proposal);
  configure({{"retentionMessages", 0}, {"retentionBytes", 50}});
  run(proposal);
  EXPECT_EQ(partition(1).log_start, 0);
  configure({{"retentionMessages", 1}});
  run(proposal);
  EXPECT_EQ(partition(1).log_start, 8);
}

TEST_F(RetentionScan, ALongPartitionComesDownToItsLimitWithinARound) {
  bounds_.retention_appends.shrink_to(20);
  for (int i = 0; i < 200; ++i) push({"a"});
  configure({{"retentionMessages", 5}});
  begin();
  executor_.run_for(settings_.interval_us + kSecond);
  EXPECT_EQ(partition(1).log_start, 195);
}

TEST_F(RetentionScan, ALimitWaitsForASinkThatMirrorsTheQueueUntilTheHoldEnds) {
  configure({{"retentionMessages", 1}, {"retentionSinkHoldMaxSeconds", 2'000}});
  put_sink_row(std::string(machine::kMirrorAllPrefix) + "lake", "1");
  push({"a"}, 2);
  clock_.advance(kSecond);
  const std::int64_t between = clock_.wall_us();
  push({"a"}, 4);
  begin();
  executor_.run_for(100 * kSecond);
  EXPECT_EQ(partition(1).log_start, 0);
  EXPECT_TRUE(scanner_->holds().list().empty());
  put_sink_row("s3:lake:q:committed", R"({"tEnd":")" + iso_micros(between) + R"("})");
  round();
  EXPECT_EQ(partition(1).log_start, 2);
  executor_.run_for(1'000 * kSecond);
  EXPECT_EQ(partition(1).log_start, 2);
  EXPECT_EQ(scanner_->holds().list().at(0).bytes, 30U);
  executor_.run_for(1'000 * kSecond);
  EXPECT_EQ(partition(1).log_start, 5);
}

}  // namespace
}  // namespace queen::broker::retention_scanner_test
