// Tests the job runner and the pacer in virtual time, where a step uses the time by which it moves the clock.
#include "base/async/job.h"

#include <gtest/gtest.h>

#include "base/async/retry.h"
#include "support/manual_executor.h"

namespace queen::job_test {
namespace {

Task<int> value_from(Completer<int>& slot) {
  co_return co_await completion<int>([&](auto done) { slot = std::move(done); });
}

class JobsTest : public testing::Test {
 protected:
  // Adds a job that takes a step of `step_us` after each rest of `rest_us`.
  void add(Pace pace, std::int64_t step_us, std::int64_t rest_us = 0, Runs runs = Runs::on_every_node) {
    jobs_.add("steps", runs, lane_, pace, [=, this](Job& job) -> Task<void> {
      const std::shared_ptr<int> held = frames_;
      job_ = &job;
      ++starts_;
      while (true) {
        co_await job.rest(rest_us);
        clock_.advance(step_us);
        ++steps_;
        if (writing_) pacer_.note_client_write();
      }
    });
  }
  int steps_in(std::int64_t us) {
    steps_ = 0;
    const std::int64_t until_us = clock_.mono_us() + us;
    lane_.post_at(until_us, [] {});
    lane_.run_until([&] { return clock_.mono_us() >= until_us; });
    return steps_;
  }

  ManualClock clock_;
  ManualExecutor lane_{clock_};
  Pacer pacer_{clock_};
  bool writing_ = false, short_of_space_ = false;
  Jobs jobs_{pacer_, [this] { return short_of_space_; }};
  std::shared_ptr<int> frames_ = std::make_shared<int>();  // its use count shows the frames that exist
  Job* job_ = nullptr;
  int starts_ = 0, steps_ = 0;
};

TEST_F(JobsTest, ALeadersJobStartsAnewInEachTerm) {
  add(Pace::none, 0, 100, Runs::on_the_leader);
  EXPECT_EQ(steps_in(1'050), 0);
  EXPECT_FALSE(jobs_.status()[0].active);
  jobs_.set_leading(true);
  jobs_.set_leading(true);
  EXPECT_EQ(steps_in(1'050), 10);
  EXPECT_TRUE(jobs_.status()[0].active);
  jobs_.set_leading(false);
  jobs_.set_leading(true);
  EXPECT_EQ(steps_in(1'050), 10);
  EXPECT_EQ(starts_, 2);
  jobs_.set_leading(false);
  EXPECT_EQ(steps_in(1'050), 0);
  EXPECT_EQ(frames_.use_count(), 1);
}

TEST_F(JobsTest, AResultFromAnEarlierTermContinuesNothing) {
  std::deque<Completer<int>> slots;
  std::vector<int> results;
  jobs_.set_leading(true);
  jobs_.add("waits", Runs::on_the_leader, lane_, Pace::none, [&](Job& job) -> Task<void> {
    const int result = co_await job.wait(value_from(slots.emplace_back()));
    results.push_back(result);
  });
  lane_.run_ready();
  jobs_.set_leading(false);
  jobs_.set_leading(true);
  lane_.run_ready();
  slots.at(0)(1);
  slots.at(1)(2);
  EXPECT_TRUE(results.empty()) << "it continues on its lane";
  lane_.run_ready();
  EXPECT_EQ(results, std::vector{2});
  EXPECT_FALSE(jobs_.status()[0].active) << "it has finished";
}

TEST_F(JobsTest, AStepThatOutlastsItsTermIsTheLast) {
  jobs_.set_leading(true);
  jobs_.add("deposed", Runs::on_the_leader, lane_, Pace::none, [this](Job& job) -> Task<void> {
    if (++starts_ > 1) co_return;
    jobs_.set_leading(false);
    jobs_.set_leading(true);
    co_await job.rest(0);
    ++steps_;
  });
  EXPECT_EQ(steps_in(1'000), 0);
  EXPECT_EQ(starts_, 2);
}

TEST_F(JobsTest, NothingRunsAfterStop) {
  add(Pace::none, 0, 100);
  add(Pace::none, 0, 100, Runs::on_the_leader);
  EXPECT_EQ(steps_in(150), 1);
  jobs_.stop();
  jobs_.set_leading(true);
  add(Pace::none, 0, 100);
  EXPECT_EQ(steps_in(1'000), 0);
  lane_.run_ready();
  EXPECT_TRUE(lane_.idle());
}

TEST_F(JobsTest, WakeEndsOneRest) {
  add(Pace::none, 0, 1'000);
  EXPECT_EQ(steps_in(500), 0);
  job_->wake();
  job_->wake();
  EXPECT_EQ(steps_in(900), 1);
  EXPECT_EQ(steps_in(200), 1);
}

TEST_F(JobsTest, StatusHasTheLastRunTheTimeUsedAndTheLastError) {
  const std::int64_t began_us = clock_.wall_us();
  add(Pace::none, 30, 1'000);
  lane_.run_ready();
  EXPECT_EQ(jobs_.status()[0].last_run_at, 0);
  steps_in(2'500);
  job_->fail("first");
  job_->fail("second");
  const JobStatus status = jobs_.status()[0];
  EXPECT_EQ(status.last_run_at, began_us + 2'030);
  EXPECT_EQ(status.cpu_us, 60);
  EXPECT_EQ(status.errors, 2U);
  EXPECT_EQ(status.last_error, "second");
  EXPECT_EQ(status.last_error_at, began_us + 2'500);
}

TEST_F(JobsTest, ListedWorkReportsItsOwnSteps) {
  Job& listed = jobs_.list("elsewhere", lane_);
  lane_.run_ready();
  EXPECT_EQ(jobs_.status()[0].last_run_at, 0);
  listed.ran(30);
  const JobStatus status = jobs_.status()[0];
  EXPECT_TRUE(status.active);
  EXPECT_EQ(status.last_run_at, clock_.wall_us());
  EXPECT_EQ(status.cpu_us, 30);
}

TEST_F(JobsTest, JobsShareAThirdOfACoreOnlyWhileClientsWrite) {
  add(Pace::normal, kMsUs);
  add(Pace::reclaim, kMsUs);
  EXPECT_NEAR(steps_in(3 * kSecondUs), 3'000, 3);
  writing_ = true;
  EXPECT_NEAR(steps_in(3 * kSecondUs), 1'000, 3);
  writing_ = false;
  steps_in(Pacer::kQuietUs);
  EXPECT_NEAR(steps_in(3 * kSecondUs), 3'000, 9);
}

TEST_F(JobsTest, OnlyAJobThatFreesSpaceIsUnpacedAtAWatermark) {
  writing_ = short_of_space_ = true;
  add(Pace::normal, kMsUs);
  EXPECT_NEAR(steps_in(3 * kSecondUs), 1'000, 3);
  add(Pace::reclaim, kMsUs);
  EXPECT_NEAR(steps_in(3 * kSecondUs), 3'000, 3);
}

TEST_F(JobsTest, ARestIsNeverShortened) {
  short_of_space_ = true;
  add(Pace::reclaim, kMsUs, 9 * kMsUs);
  EXPECT_NEAR(steps_in(kSecondUs), 100, 1);
}

TEST_F(JobsTest, MergesDivideATenthOfACore) {
  writing_ = true;
  for (int i = 0; i < 3; ++i) add(Pace::merge, kMsUs);
  EXPECT_NEAR(steps_in(10 * kSecondUs), 1'000, 5);
}

TEST_F(JobsTest, StatisticsAreLimitedOnAnIdleNodeToo) {
  add(Pace::statistics, kMsUs);
  EXPECT_NEAR(steps_in(5 * kSecondUs), 100, 1);
}

TEST_F(JobsTest, ALongStepDelaysOtherWorkOnlyBriefly) {
  clock_.advance(kMinuteUs);
  pacer_.note_client_write();
  EXPECT_EQ(pacer_.charge(Pace::search, 250), 500);
  clock_.advance(100 * kMsUs);
  EXPECT_EQ(pacer_.charge(Pace::search, 100 * kMsUs), 5 * kMsUs);
  EXPECT_EQ(pacer_.charge(Pace::normal, 0), 5 * kMsUs);
  EXPECT_EQ(pacer_.charge(Pace::normal, kMinuteUs), kSecondUs);
  EXPECT_EQ(pacer_.charge(Pace::reclaim, 0), kSecondUs);
  EXPECT_EQ(pacer_.charge(Pace::search, 250), 5 * kMsUs);
  EXPECT_EQ(pacer_.charge(Pace::none, kMinuteUs), 0);
}

TEST_F(JobsTest, StepsThatTakeNoTimeAreNeverPaused) {
  pacer_.note_client_write();
  for (const Pace pace : {Pace::normal, Pace::reclaim, Pace::search, Pace::merge, Pace::statistics})
    EXPECT_EQ(pacer_.charge(pace, 0), 0);
}

TEST(RetryLoop, BacksOffUntilThereIsAResult) {
  SeededRandom random(1);
  std::vector<std::int64_t> waits;
  const auto attempt = [&]() -> Attempt<int> {
    if (waits.size() == 1) co_return TryAgain{7};
    if (waits.size() == 3) co_return 42;
    co_return TryAgain{};
  };
  const auto pause = [&](std::int64_t us) {
    waits.push_back(us);
    return std::suspend_never();
  };
  int result = 0;
  start(retry<int>(random, attempt, pause), [&](int value) { result = value; });
  EXPECT_EQ(result, 42);
  ASSERT_EQ(waits.size(), 3U);
  EXPECT_NEAR(static_cast<double>(waits[0]), 1e6, 0.25e6);
  EXPECT_EQ(waits[1], 7);
  EXPECT_NEAR(static_cast<double>(waits[2]), 4e6, 1e6);
}

}  // namespace
}  // namespace queen::job_test
