#include "store/typed/pid_schedule.h"

#include <gtest/gtest.h>

#include <map>
#include <random>

namespace queen::store::pid_schedule_test {
namespace {

class PidScheduleAndMap : public ::testing::Test {
 protected:
  static constexpr std::uint64_t kPids = 1'500;  // a dozen leaves

  Pid any_pid() { return {random_() % kPids * spacing_}; }
  // Early times are rare, so that a search passes over whole leaves.
  std::int64_t any_time() {
    return static_cast<std::int64_t>(random_() % 50 == 0 ? random_() % 20 : 20 + random_() % 3);
  }

  void set(Pid pid, std::int64_t due_us) {
    if (HasFailure()) return;
    EXPECT_EQ(schedule_.set(pid, due_us), map_.contains(pid) ? map_[pid] : kNever);
    map_[pid] = due_us;
    if (due_us == kNever) map_.erase(pid);
    EXPECT_EQ(schedule_.due_us(pid), due_us);
    EXPECT_EQ(schedule_.size(), map_.size());
    const Pid from = any_pid(), end = any_pid();
    expect_search(from, end, static_cast<std::int64_t>(random_() % 24));
    if (random_() % 16 != 0) return;
    // A time that is too early would wake a waiting pop in vain.
    EXPECT_EQ(schedule_.next(Pid{}, kPidEnd, -1).later_us, search_map(Pid{}, kPidEnd, -1).later_us);
  }

  NextDue search_map(Pid from, Pid end, std::int64_t now_us) const {
    NextDue out;
    for (auto at = map_.lower_bound(from); at != map_.end() && at->first < end; ++at) {
      if (at->second <= now_us) return {at->first, out.later_us};
      out.later_us = std::min(out.later_us, at->second);
    }
    return out;
  }

  void expect_search(Pid from, Pid end, std::int64_t now_us) const {
    const NextDue found = schedule_.next(from, end, now_us), expected = search_map(from, end, now_us);
    EXPECT_EQ(found.pid, expected.pid);
    EXPECT_LE(found.later_us, expected.later_us);
    EXPECT_GT(found.later_us, now_us);
  }

  std::uint64_t spacing_ = 1;
  PidSchedule schedule_;
  std::map<Pid, std::int64_t> map_;
  std::mt19937_64 random_{1};
};

TEST_F(PidScheduleAndMap, AgreeWhileLeavesSplitAndMerge) {
  for (const std::uint64_t percent_present : {90, 5, 50, 0, 100}) {
    for (std::uint64_t step = 0; step < 3 * kPids; ++step) {
      const Pid pid = any_pid();
      set(pid, random_() % 100 < percent_present ? any_time() : kNever);
    }
  }
}

TEST_F(PidScheduleAndMap, AgreeWhenFilledAndEmptiedInOrder) {
  for (std::uint64_t pid = 1; pid <= kPids; ++pid) set({pid}, any_time());
  for (std::uint64_t pid = 1; pid <= kPids; ++pid) set({pid}, kNever);
  for (std::uint64_t pid = kPids; pid > 0; --pid) set({pid}, any_time());
  for (std::uint64_t pid = kPids; pid > 0; --pid) set({pid}, kNever);
}

TEST_F(PidScheduleAndMap, AgreeAcrossSections) {
  spacing_ = PidSchedule::kSectionPids / 4;
  for (std::uint64_t step = 0; step < 3 * kPids; ++step) {
    const Pid pid = any_pid();
    set(pid, step % 3 == 0 ? any_time() : kNever);
  }
  for (std::size_t before = schedule_.size(); schedule_.drop_section(); before = schedule_.size())
    EXPECT_LE(before - schedule_.size(), 4U);
  EXPECT_EQ(schedule_.size(), 0U);
}

}  // namespace
}  // namespace queen::store::pid_schedule_test
