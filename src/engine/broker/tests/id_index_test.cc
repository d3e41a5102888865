// The index and the evictor over a real planner, store and logs, in virtual time.
#include "broker/dedup/id_index.h"

#include <gmock/gmock.h>

#include "broker/jobs/row_evictor.h"
#include "broker/tests/replica_context_fixture.h"
#include "machine/model/retention_policy.h"
#include "machine/tests/harness.h"
#include "support/manual_jobs.h"

namespace queen::broker::id_index_test {
namespace {

using machine::testing::kSecond;
using machine::testing::kTenant;

class EvictedIds : public testing::ReplicaContextFixture {
 protected:
  EvictedIds() {
    settings_.directory = "/data";
    settings_.dedup.bytes_max = 22 << 10;
    reopen();
  }
  void reopen() {
    index_ = std::make_unique<IdIndex>(context_);
    index_->open();
  }

  // Plans the command, writes its messages to their logs and applies it.
  machine::Outcome run(auto body) {
    const machine::Command command{kTenant, make_uuid_v7(now_, random_), std::move(body)};
    const machine::Command* const commands[] = {&command};
    auto cycle = machine::Planner(store_).plan(commands, next_, now_);
    if (!cycle.entry) return cycle.outcomes.at(0);
    const Bytes encoded = machine::encode_entry(*cycle.entry);
    qlog::StoredEntry entry{next_, 0, cycle.entry->now_us, encoded, {}, {LogId{0}}, {}};
    for (const machine::Effect& effect : cycle.entry->effects) {
      const auto* append = std::get_if<machine::Append>(&effect);
      if (append == nullptr) continue;
      entry.touched = {logs_->layout().of_partition(LogId{append->queue_id}, append->pid)};
      entry.messages.push_back({entry.touched[0], append->pid, append->base_offset, append->count,
                                append->created_at, append->hashes, append->payload->bytes, false});
    }
    EXPECT_TRUE(logs_->sync(logs_->write_group(std::array{entry.to_write()}).value()));
    EXPECT_TRUE(machine::apply_entry(store_, next_, 0, *cycle.entry));
    ++next_.value;
    return cycle.outcomes.at(0);
  }
  void configure(const std::string& queue, const std::string& option, std::int64_t value) {
    run(machine::ConfigureCommand{queue, false, {{option, value}}, {}, make_uuid_v7(now_, random_)});
  }
  // Pushes the ids `first`, `first + 1`, ... in one append.
  void push(int first, int count, const std::string& queue = "q") {
    std::vector<std::string> ids;
    for (int id = first; id < first + count; ++id) ids.push_back(std::to_string(id));
    auto batch = machine::testing::batch_of(queue, "p", ids);
    machine::Outcome outcome = run(machine::PushCommand{{batch}});
    ASSERT_EQ(outcome.code, ErrorCode::none);
  }
  std::int64_t applied_us() { return machine::safe_time_us(store_) + 1; }
  void evict_all() { run(machine::EvictRowsCommand{applied_us(), 10'000, 0}); }

  Result<std::optional<std::uint64_t>> offset_of(int id, std::int64_t since_us = 0, Pid pid = Pid{1}) {
    const machine::IdLookup lookup{pid, qlog::Layout::queue_id(kTenant, "q").value,
                                   xxh3_128(std::to_string(id)), since_us};
    machine::IdAnswers answers;
    if (Status status = index_->look_up({&lookup, 1}, answers); !status) return status.error();
    const auto offset = answers.at({pid, lookup.hash}).offset;
    std::vector<std::uint32_t> selected;
    index_->select(pid, lookup.hash.view(), index_->until_us(), selected);
    EXPECT_TRUE(!offset || selected.size() == 1) << "the filter lacks " << id;
    return offset;
  }
  void expect_ids_below(int end) {
    for (int id = 0; id < end; ++id) ASSERT_EQ(offset_of(id).value(), id);
    EXPECT_FALSE(offset_of(end).value());
  }
  std::vector<disk::DirEntry> files() { return disk_.list("/data/dedup").value(); }

  std::int64_t now_ = 1'700'000'000'000'000;
  EntryIndex next_{1};
  std::unique_ptr<IdIndex> index_;
};

// The sort buffer has 65 entries, so the first run has more parts than may be open at once.
TEST_F(EvictedIds, AreFoundAcrossSortedPartsMergesAndARestart) {
  push(0, 2'000);
  for (int id = 2'000; id < 2'640; id += 10) {
    push(id, 10);
    ASSERT_TRUE(index_->extend(applied_us()));
    ASSERT_TRUE(index_->maintain());
  }
  evict_all();
  EXPECT_LT(files().size(), 16U) << "of 64 runs";
  expect_ids_below(2'640);
  reopen();
  EXPECT_EQ(index_->stats().ids, 2'640U);
  expect_ids_below(2'640);
  EXPECT_FALSE(offset_of(0, 0, Pid{2}).value()) << "in another partition";
}

TEST_F(EvictedIds, AreRebuiltFromTheLogAndNotGuessedUntilThen) {
  for (int id = 0; id < 600; id += 2) push(id, 2);
  const std::int64_t middle = applied_us();
  push(600, 100);
  run(machine::EvictRowsCommand{middle, 10'000, 0});
  EXPECT_EQ(offset_of(0).error().code, Errc::busy);
  ASSERT_TRUE(index_->extend(applied_us()));
  expect_ids_below(700);
}

TEST_F(EvictedIds, SurviveADamagedRun) {
  push(0, 100);
  ASSERT_TRUE(index_->extend(applied_us()));
  evict_all();
  ASSERT_TRUE(
      disk_.open("/data/dedup/" + files().at(0).name, disk::Open::read_write).value()->pwrite(0, "xy"));
  EXPECT_EQ(offset_of(0).error().code, Errc::corrupt);
  EXPECT_THAT(offset_of(0).error().what, ::testing::Not(::testing::HasSubstr("/data")));
  ASSERT_TRUE(index_->maintain());
  EXPECT_EQ(offset_of(0).error().code, Errc::busy);
  ASSERT_TRUE(index_->extend(applied_us()));
  expect_ids_below(100);
}

TEST_F(EvictedIds, SurviveAReadErrorAndDoNotRevealItsPath) {
  push(0, 100);
  ASSERT_TRUE(index_->extend(applied_us()));
  evict_all();
  disk_.fail(disk::RamOp::pread, 1, Errc::unavailable);
  const auto failed = offset_of(0);
  ASSERT_FALSE(failed);
  EXPECT_THAT(failed.error().what, ::testing::Not(::testing::HasSubstr("/data")));
  expect_ids_below(100);
}

TEST_F(EvictedIds, AreWrittenWithAnotherSaltForEachRun) {
  for (const int first : {0, 100}) {
    push(first, 100);
    ASSERT_TRUE(index_->extend(applied_us()));
  }
  const auto salt_of = [&](std::size_t run) {
    return IdRun::open(disk_, "/data/dedup/" + files().at(run).name).value()->info().salt;
  };
  EXPECT_NE(salt_of(0), salt_of(1));
}

TEST_F(EvictedIds, OfAHistoryThatWasLostAreDiscarded) {
  push(0, 10);
  ASSERT_TRUE(index_->extend(applied_us() + 1));
  reopen();
  EXPECT_EQ(index_->until_us(), 0);
  EXPECT_THAT(files(), ::testing::IsEmpty());
}

TEST_F(EvictedIds, YieldTheEarliestCopyInsideTheWindow) {
  configure("q", "dedupWindowSeconds", 0);
  push(5, 1);
  const std::int64_t after_first = applied_us();
  push(5, 1);
  push(5, 1);
  ASSERT_TRUE(index_->extend(applied_us()));
  EXPECT_EQ(offset_of(5).value(), 0U);
  EXPECT_EQ(offset_of(5, after_first).value(), 1U);
  EXPECT_FALSE(offset_of(5, applied_us()).value());
}

TEST_F(EvictedIds, ExpireWithTheWindowOfTheirOwnQueue) {
  configure("q", "dedupWindowSeconds", 86'400);
  push(0, 10);
  push(0, 100, "short");
  ASSERT_TRUE(index_->extend(applied_us()));
  const auto ids_after = [this](std::int64_t seconds) {
    now_ += seconds * kSecond;
    configure("clock", "leaseTime", seconds);
    EXPECT_TRUE(index_->maintain());
    return index_->stats().ids;
  };
  EXPECT_EQ(ids_after(3'599), 110U);
  EXPECT_EQ(ids_after(2), 10U);
  expect_ids_below(10);
  EXPECT_EQ(ids_after(86'400), 0U);
}

TEST_F(EvictedIds, AreFoundInMorePartitionsAndAppendsThanOneLockCovers) {
  for (int id = 0; id < 1'500; id += 100) push(id, 100);
  machine::PushCommand wide;
  for (int id = 2; id <= 600; ++id)
    wide.batches.push_back(machine::testing::batch_of("q", std::to_string(id), {std::to_string(id)}));
  run(std::move(wide));
  ASSERT_TRUE(index_->extend(applied_us()));
  EXPECT_EQ(index_->stats().ids, 1'500U + 599U);
  expect_ids_below(1'500);
  for (int id = 2; id <= 600; ++id)
    ASSERT_EQ(offset_of(id, 0, Pid{static_cast<std::uint64_t>(id)}).value(), 0U);
}

class Evictor : public EvictedIds {
 protected:
  Evictor() {
    jobs_.jobs.add("evictor", Runs::on_every_node, jobs_.lane, Pace::none, &RowEvictor::run, &evictor_);
  }
  // Lets the evictor run for a few checks, and executes its commands.
  void settle() {
    for (int i = 0; i < 10; ++i) {
      static_cast<ManualExecutor&>(*threads_.dedup).run_for(settings_.dedup.check_us);
      for (; !submitted_.empty(); submitted_.pop_front())
        submitted_.front().done(run(std::get<machine::EvictRowsCommand>(submitted_.front().command.body)));
    }
  }

  bool leading_ = true, checkpoints_ = true, pressure_ = false;
  ManualJobs jobs_{static_cast<ManualExecutor&>(*threads_.dedup)};
  RowEvictor evictor_{context_,
                      *index_,
                      {submit_, [this] { return leading_; },
                       [this] { return EntryIndex{checkpoints_ ? next_.value - 1 : 0}; },
                       [this] { return pressure_; }, [] { return false; }}};
};

TEST_F(Evictor, EvictsTheOlderRowsOnceTheyExceedTheBudget) {
  push(0, 150);
  settle();
  EXPECT_EQ(index_->stats().ids, 0U);
  push(150, 70);
  push(220, 70);
  settle();
  EXPECT_EQ(store_.rows(store::Keyspace::txns), 2U);
  expect_ids_below(290);
}

TEST_F(Evictor, UsesASmallerBudgetUnderMemoryPressure) {
  push(0, 150);
  pressure_ = true;
  settle();
  EXPECT_EQ(store_.rows(store::Keyspace::txns), 0U);
}

TEST_F(Evictor, IndexesButDoesNotEvictOnAFollower) {
  leading_ = false;
  push(0, 1'000);
  settle();
  EXPECT_EQ(store_.rows(store::Keyspace::txns), 1U);
  expect_ids_below(1'000);
}

TEST_F(Evictor, WaitsForACheckpoint) {
  checkpoints_ = false;
  push(0, 1'000);
  settle();
  EXPECT_EQ(index_->stats().ids, 0U);
  EXPECT_EQ(store_.rows(store::Keyspace::txns), 1U);
}

}  // namespace
}  // namespace queen::broker::id_index_test
