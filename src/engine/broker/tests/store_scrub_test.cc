// Tests the store scrub's pacing, statistics and handling of corruption.
#include "broker/jobs/store_scrub.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/time_units.h"
#include "broker/boot/store_check.h"
#include "broker/tests/replica_context_fixture.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/schema/keys.h"
#include "support/manual_jobs.h"
#include "support/memory_checkpoint.h"

namespace queen::broker::store_scrub_test {
namespace {

using store::Keyspace;

constexpr std::size_t kRows = 5'000;

class FixedRandom final : public Random {
 public:
  explicit FixedRandom(std::uint64_t value) : value_(value) {}
  std::uint64_t next() override { return value_; }

 private:
  std::uint64_t value_;
};

// The rows and the whole seconds of each pass, as they are logged.
struct Passes final : LogSink {
  bool enabled(LogLevel, std::string_view) const override { return true; }
  void write(LogLevel, std::string_view, std::string_view event, std::span<const LogField> fields) override {
    if (event == "store_scrubbed") logged.push_back(fields[1].text + " in " + fields[2].text);
  }
  std::vector<std::string> logged;
};

Logger quiet() {
  return {null_log(), "rsm"};
}

class StoreScrubTest : public testing::ReplicaContextFixture {
 protected:
  void SetUp() override {
    for (std::size_t i = 0; i < kRows; ++i) store_.put(Keyspace::kv, "k" + std::to_string(i), "v");
    ASSERT_TRUE(checkpoint_->write(store_.take_delta()));
  }
  void scrub(std::int64_t every_us, std::uint64_t rows_per_s, std::int64_t delay_us = 0) {
    const auto damaged = [this](const Error& damage) { damage_.push_back(damage.what); };
    settings_.scrub_every_us = every_us;
    settings_.scrub_rows_per_s = rows_per_s;
    delay_ = FixedRandom(static_cast<std::uint64_t>(delay_us));
    runner_.start(Pace::normal, &StoreScrub::run, StoreScrub{scrubbed_, damaged});
  }
  std::vector<std::string> damage_;
  FixedRandom delay_{0};
  Passes passes_;
  ReplicaContext scrubbed_{settings_, store_, *checkpoint_,          *logs_, threads_, disk_,
                           clock_,    delay_, Logger(passes_, "rsm")};
  ManualJobs runner_{timers()};
};

// A pass verifies 10,000 rows (file and RAM) at 2,000 a second.
TEST_F(StoreScrubTest, CoversTheStoreOncePerPeriodAtItsRate) {
  scrub(60 * kSecondUs, 2'000);
  timers().run_for(4 * kSecondUs);
  EXPECT_THAT(passes_.logged, ::testing::IsEmpty());
  timers().run_for(kSecondUs);
  EXPECT_THAT(passes_.logged, ::testing::ElementsAre(::testing::StartsWith("10000 in ")));
  timers().run_for(59 * kSecondUs);
  EXPECT_EQ(passes_.logged.size(), 1U);
  timers().run_for(kSecondUs);
  EXPECT_EQ(passes_.logged.size(), 2U);
  EXPECT_THAT(damage_, ::testing::IsEmpty());
}

TEST_F(StoreScrubTest, StartsAfterRandomDelay) {
  scrub(60 * kSecondUs, 1'000'000, 40 * kSecondUs);
  timers().run_for(39 * kSecondUs);
  EXPECT_EQ(runner_.jobs.status()[0].last_run_at, 0);
  timers().run_for(2 * kSecondUs);
  EXPECT_EQ(passes_.logged.size(), 1U);
}

TEST_F(StoreScrubTest, IsOffWithoutAPeriod) {
  scrub(0, 2'000);
  EXPECT_TRUE(timers().idle());
}

TEST_F(StoreScrubTest, ReportsCorruptRowAndStops) {
  ASSERT_TRUE(store_.load(Keyspace::timers, "k", "wrong", 1));
  scrub(60 * kSecondUs, 1'000'000);
  timers().run_for(60 * kSecondUs);
  EXPECT_THAT(damage_, ::testing::ElementsAre(::testing::HasSubstr("store keyspace timers, key 6b (\"k\")")));
  EXPECT_TRUE(timers().idle());
}

TEST_F(StoreScrubTest, ADamagedStoreEndsTheProcess) {
  EXPECT_DEATH(abort_on_corruption(store_, Error{Errc::corrupt, "a row"}), "");
}

TEST_F(StoreScrubTest, WholeStoreIsVerifiedAtOnce) {
  EXPECT_TRUE(verify_store(store_, *checkpoint_, clock_, quiet()));
  ASSERT_TRUE(store_.load(Keyspace::timers, "k", "wrong", 1));
  const Status damaged = verify_store(store_, *checkpoint_, clock_, quiet());
  ASSERT_FALSE(damaged);
  EXPECT_EQ(damaged.error().code, Errc::corrupt);
}

}  // namespace
}  // namespace queen::broker::store_scrub_test
