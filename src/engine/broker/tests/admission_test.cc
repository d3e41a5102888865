#include "broker/sequencer/admission.h"

#include <gtest/gtest.h>

#include <vector>

#include "support/manual_executor.h"

namespace queen::broker::admission_test {
namespace {

struct Fixture {
  explicit Fixture(std::uint64_t bytes_max)
      : admission({bytes_max, 15'000'000}, timers, random, Logger(null_log(), "rsm")) {}
  void enter(int name, std::uint64_t bytes) {
    admission.enter(bytes, [this, name](std::optional<Admission::Permit> permit) {
      (permit ? admitted : rejected).push_back(name);
      if (permit) permits.push_back(std::move(*permit));
    });
  }

  // Releasing admits waiters, which append to `permits`.
  void release() { const auto released = std::exchange(permits, {}); }

  ManualClock clock;
  ManualExecutor timers{clock};
  SeededRandom random{7};
  std::vector<int> admitted, rejected;
  std::vector<Admission::Permit> permits;
  Admission admission;
};

TEST(Admission, AdmitsImmediatelyWithinBudget) {
  Fixture fixture(100);
  fixture.enter(1, 60);
  fixture.enter(2, 40);
  EXPECT_EQ(fixture.admitted, (std::vector<int>{1, 2}));
  EXPECT_EQ(fixture.admission.stats().held_bytes, 100U);
}

// A small command does not overtake a large one.
TEST(Admission, AdmitsWaitersInFifoOrder) {
  Fixture fixture(100);
  fixture.enter(1, 60);
  fixture.enter(2, 50);
  fixture.enter(3, 10);
  EXPECT_EQ(fixture.admitted, std::vector<int>{1});
  EXPECT_EQ(fixture.admission.stats().waiting, 2U);
  fixture.release();
  EXPECT_EQ(fixture.admitted, (std::vector<int>{1, 2, 3}));
}

TEST(Admission, RejectsAfterJitteredHoldTime) {
  Fixture fixture(100);
  fixture.enter(0, 100);
  for (int name = 1; name <= 50; ++name) fixture.enter(name, 10);
  fixture.timers.run_for(11'000'000);
  EXPECT_TRUE(fixture.rejected.empty());
  fixture.timers.run_for(2'000'000);
  EXPECT_FALSE(fixture.rejected.empty());
  EXPECT_LT(fixture.rejected.size(), 50U);
  fixture.timers.run_for(6'000'000);
  EXPECT_EQ(fixture.rejected.size(), 50U);
  EXPECT_EQ(fixture.admission.stats().rejected, 50U);
  EXPECT_EQ(fixture.admission.stats().waiting, 0U);
}

TEST(Admission, AdmitsOversizedCommandWhenIdle) {
  Fixture fixture(100);
  fixture.enter(1, 10);
  fixture.enter(2, 1000);
  EXPECT_EQ(fixture.admitted, std::vector<int>{1});
  fixture.release();
  EXPECT_EQ(fixture.admitted, (std::vector<int>{1, 2}));
  fixture.enter(3, 1);
  EXPECT_EQ(fixture.admitted, (std::vector<int>{1, 2}));
}

TEST(Admission, AdmitsNextWaiterAfterTimeout) {
  Fixture fixture(100);
  fixture.enter(1, 60);
  fixture.enter(2, 90);
  fixture.timers.run_for(10'000'000);
  fixture.enter(3, 30);
  fixture.timers.run_for(9'000'000);
  EXPECT_EQ(fixture.rejected, std::vector<int>{2});
  EXPECT_EQ(fixture.admitted, (std::vector<int>{1, 3}));
}

TEST(Admission, ZeroBudgetDisablesAdmission) {
  Fixture fixture(0);
  for (int name = 0; name < 3; ++name) fixture.enter(name, 1ULL << 40);
  EXPECT_EQ(fixture.admitted.size(), 3U);
}

TEST(Admission, CloseRejectsWaiters) {
  Fixture fixture(100);
  fixture.enter(1, 100);
  fixture.enter(2, 1);
  fixture.admission.close();
  fixture.enter(3, 1);
  EXPECT_EQ(fixture.rejected, (std::vector<int>{2, 3}));
  fixture.release();  // a permit may be released after close()
  EXPECT_EQ(fixture.admission.stats().held_bytes, 0U);
}

TEST(Admission, TryEnterDoesNotOvertakeWaitingCommands) {
  Fixture fixture(100);
  const auto first = fixture.admission.try_enter(60);
  EXPECT_TRUE(first);
  EXPECT_FALSE(fixture.admission.try_enter(50));
  fixture.enter(1, 50);
  EXPECT_FALSE(fixture.admission.try_enter(1));
}

}  // namespace
}  // namespace queen::broker::admission_test
