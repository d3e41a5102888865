// Simulates several kinds of power loss before every disk mutation of a full workload. Acknowledged entries
// must survive, other entries must be atomic, and recovery must reach the same state however often it is
// interrupted.
#include <gtest/gtest.h>

#include "crash/long_run.h"
#include "crash/workload.h"
#include "support/manual_clock.h"
#include "support/store_digest.h"

namespace queen::crash {
namespace {

constexpr int kKilled = 3;

struct Recovered {
  std::uint64_t index = 0;
  std::uint64_t digest = 0;
  bool operator==(const Recovered&) const = default;
};

class CrashEverywhere {
 public:
  CrashEverywhere(const LogConfig& log_config, std::uint64_t seed)
      : options_(log_config.options), seed_(seed), work_(disk_, log_config.options, seed) {}

  // Runs only the workload and its model checks.
  void without_crashes() { inject_crashes_ = false; }
  // Crashes only at every `stride`th change of the disk.
  void set_stride(std::uint64_t stride) { stride_ = stride; }
  void run(int steps) {
    SCOPED_TRACE(seed_);
    // A node expects its data directory to exist.
    ASSERT_TRUE(disk_.make_dirs("/data"));
    ASSERT_TRUE(disk_.sync_dir("/"));
    if (inject_crashes_) disk_.before_change([this] { at_change(); });
    const auto started = work_.start();
    ASSERT_TRUE(started) << started.error().what;
    work_.run_every_kind();
    work_.run(steps);
    disk_.before_change({});
    EXPECT_EQ(work_.violation(), "");
    EXPECT_EQ(work_.boot_error(), "");
    EXPECT_FALSE(work_.node().stopped()) << work_.node().cause();
    for (const auto& [index, digest] : unacknowledged_) {
      if (const auto live = work_.digest_at(index)) {
        EXPECT_EQ(*live, digest) << "entry " << index;
      }
    }
  }
  std::uint64_t points() const { return points_; }
  std::uint64_t changes() const { return changes_; }
  const std::map<std::string, int>& step_counts() const { return work_.step_counts(); }

 private:
  void at_change() {
    if (testing::Test::HasFailure()) return;
    if (++changes_ % stride_ != 0) return;
    for (int variant = 0; variant <= kKilled; ++variant) {
      auto disk = disk_.copy();
      SeededRandom random(seed_ * 1'000'003 + changes_ * 8 + static_cast<std::uint64_t>(variant));
      if (variant == 0) disk->crash();
      if (variant > 0 && variant < kKilled) disk->crash_any(random);
      // kKilled simulates kill -9: unsynced data survives until the power loss after the first recovery.
      crash_point(*disk, variant);
      if (!testing::Test::HasFailure()) continue;
      ADD_FAILURE() << "change " << changes_ << " variant " << variant;
      return;
    }
  }

  void crash_point(disk::RamDisk& disk, int variant) {
    ++points_;
    const bool deep = changes_ % 16 == static_cast<std::uint64_t>(variant);
    std::unique_ptr<disk::RamDisk> before;
    if (deep) before = disk.copy();
    Recovered first;
    recover(disk, first, deep ? CheckLevel::contents_and_pop : CheckLevel::contents);
    if (testing::Test::HasFailure()) return;
    // Recovery must reach the same state after another power loss.
    disk.crash();
    Recovered second;
    recover(disk, second, CheckLevel::index_only);
    if (testing::Test::HasFailure()) return;
    EXPECT_EQ(first.index, second.index);
    EXPECT_EQ(first.digest, second.digest);
    if (variant == 1 || variant == 2) write_after_recovery(disk, first.index, variant);
    if (!deep || testing::Test::HasFailure()) return;
    // After a kill, a power loss during recovery may still drop unsynced entries, so the state can differ.
    crash_in_recovery(*before, variant == kKilled ? std::nullopt : std::optional(first));
  }

  // Writes one more entry after recovery and crashes again. The entry must take the next index and survive,
  // and no truncated entry may reappear.
  void write_after_recovery(disk::RamDisk& disk, std::uint64_t found, int variant) {
    Model model = work_.model_at(found);
    ManualClock clock;
    clock.advance(3'600'000'000);
    {
      MiniNode node(disk, clock, options_);
      ASSERT_TRUE(node.open());
      const std::vector<std::vector<std::uint32_t>> numbers{{4'000'001, 4'000'002}, {4'000'003}};
      machine::PushCommand push;
      push.batches.push_back(message_batch("q0", "p0", numbers[0]));
      push.batches.push_back(message_batch("q1", "p1", numbers[1]));
      const machine::Command command{std::string(kDefaultTenant), {}, std::move(push)};
      const auto planned = node.plan({command});
      ASSERT_EQ(planned.index, found + 1);
      model.planned(command, planned.outcomes.at(0), numbers);
      model.entry(*planned.entry);
      const auto written = node.write_and_sync({planned});
      ASSERT_TRUE(written) << written.error().what;
      ASSERT_TRUE(node.apply({planned}));
      if (variant % 2 == 0) node.checkpoint();
    }
    SeededRandom random(points_);
    disk.crash_any(random);
    MiniNode node(disk, clock, options_);
    const auto opened = node.open();
    ASSERT_TRUE(opened) << opened.error().what;
    ASSERT_EQ(node.applied(), found + 1);
    ASSERT_EQ(difference(model, node), "");
  }

  // Simulates a power loss before every disk mutation that recovery makes.
  void crash_in_recovery(disk::RamDisk& disk, const std::optional<Recovered>& want) {
    std::vector<std::unique_ptr<disk::RamDisk>> crashed;
    SeededRandom random(seed_ + points_);
    disk.before_change([&] {
      crashed.push_back(disk.copy());
      if (crashed.size() % 2 == 0) {
        crashed.back()->crash();
      } else {
        crashed.back()->crash_any(random);
      }
    });
    Recovered whole;
    recover(disk, whole, CheckLevel::index_only);
    disk.before_change({});
    for (auto& each : crashed) {
      if (testing::Test::HasFailure()) return;
      ++points_;
      Recovered again;
      recover(*each, again, CheckLevel::contents);
      if (!want) continue;
      EXPECT_EQ(again.index, want->index);
      EXPECT_EQ(again.digest, want->digest);
    }
  }

  enum class CheckLevel : std::uint8_t { index_only, contents, contents_and_pop };

  void recover(disk::RamDisk& disk, Recovered& found, CheckLevel level) {
    ManualClock clock;
    MiniNode node(disk, clock, options_);
    const auto opened = node.open();
    ASSERT_TRUE(opened) << opened.error().what;
    found = {node.applied(), digest_of(node.store())};
    ASSERT_GE(found.index, work_.acknowledged());
    ASSERT_LE(found.index, work_.written());
    if (level == CheckLevel::index_only) return;
    ASSERT_EQ(difference(work_.model_at(found.index), node), "") << "entry " << found.index;
    if (const auto live = work_.digest_at(found.index)) {
      ASSERT_EQ(*live, found.digest) << "entry " << found.index;
    } else if (found.index > 0) {
      const auto known = unacknowledged_.try_emplace(found.index, found.digest);
      ASSERT_EQ(known.first->second, found.digest);
    }
    // This check comes last because it leaves unwritten entries in the planner.
    if (level == CheckLevel::contents_and_pop) {
      ASSERT_EQ(late_group_differs(work_.model_at(found.index), node), "") << "entry " << found.index;
    }
  }

  NodeOptions options_;
  const std::uint64_t seed_;
  disk::RamDisk disk_;
  Workload work_;
  std::map<std::uint64_t, std::uint64_t> unacknowledged_;
  std::uint64_t points_ = 0, changes_ = 0, stride_ = 1;
  bool inject_crashes_ = true;
};

TEST(CrashPoints, AcknowledgedEntriesSurvivePowerLossAtEveryMutation) {
  std::uint64_t points = 0, seed = 0;
  std::map<std::string, int> step_counts;
  for (const LogConfig& log_config : log_configs()) {
    SCOPED_TRACE(log_config.name);
    CrashEverywhere crash(log_config, ++seed);
    crash.run(50);
    points += crash.points();
    for (const auto& [what, times] : crash.step_counts()) step_counts[what] += times;
    std::printf("%s: %llu changes, %llu crash points\n", log_config.name.c_str(),
                static_cast<unsigned long long>(crash.changes()),
                static_cast<unsigned long long>(crash.points()));
    if (HasFailure()) return;
  }
  for (const auto& [what, times] : step_counts) {
    std::printf("  %s: %d\n", what.c_str(), times);
    EXPECT_GT(times, 0) << what;
  }
  std::printf("crash points: %llu\n", static_cast<unsigned long long>(points));
  EXPECT_GE(points, 20'000u);
}

// The short form of the test above. The stride is odd, so that some of its points get the deep checks.
TEST(CrashPoints, ASampleOfPowerLossesLosesNoAcknowledgedEntry) {
  std::uint64_t seed = 0;
  for (const LogConfig& log_config : log_configs()) {
    SCOPED_TRACE(log_config.name);
    CrashEverywhere crash(log_config, ++seed);
    crash.set_stride(61);
    crash.run(50);
    EXPECT_GT(crash.points(), 0U);
  }
}

// Validates the workload and the model without any crashes.
TEST(CrashPoints, LiveNodeMatchesModelAcrossSeeds) {
  for (std::uint64_t seed = 1; seed <= 60 && !HasFailure(); ++seed) {
    CrashEverywhere crash(log_configs()[seed % 4], seed);
    crash.without_crashes();
    crash.run(200);
  }
}

class LongRun : public testing::Test {
 public:
  LongRun(std::uint64_t seed, std::uint64_t points) : seed_(seed), points_wanted_(points) {}
  void TestBody() override {
    std::uint64_t points = 0;
    const auto all = log_configs();
    for (std::uint64_t round = 0; points < points_wanted_ && !HasFailure(); ++round) {
      SCOPED_TRACE("QUEEN_CRASH_SEED=" + std::to_string(seed_ + round));
      const LogConfig& log_config = all[(seed_ + round) % all.size()];
      CrashEverywhere crash(log_config, seed_ + round);
      crash.run(200);
      points += crash.points();
      std::printf("seed %llu, %s: %llu crash points in all\n", static_cast<unsigned long long>(seed_ + round),
                  log_config.name.c_str(), static_cast<unsigned long long>(points));
      std::fflush(stdout);
    }
  }

 private:
  const std::uint64_t seed_, points_wanted_;
};

}  // namespace

void register_long_run(std::uint64_t seed, std::uint64_t points) {
  testing::RegisterTest("CrashPoints", "LongSeededRun", nullptr, nullptr, __FILE__, __LINE__,
                        [seed, points]() -> testing::Test* { return new LongRun(seed, points); });
}

}  // namespace queen::crash
