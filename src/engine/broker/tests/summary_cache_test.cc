// Tests the counts of queues and groups, and when they are renewed.
#include "query/stats/summary_cache.h"

#include <fmt/format.h>

#include "broker/tests/replica_context_fixture.h"
#include "broker/tests/test_broker.h"
#include "query/state/state_reads.h"

namespace queen::broker::summary_cache_test {
namespace {

using testing::kOther;
using testing::kTenant;
using testing::TestBroker;

query::QueueSummaryView summary_of(TestBroker& node, const std::string& queue) {
  node.shift(query::SummaryCache::kAgeUsMax / kSecondUs + 1);  // so that earlier counts are not returned
  std::vector<query::QueueSummaryView> views;
  while (views.empty() || !views.front().counts) views = node.resources().summaries(kTenant, queue);
  return views.front();
}

std::string text(const query::Backlog& backlog) {
  return fmt::format("{} in {} from {}", backlog.messages, backlog.partitions, backlog.oldest_partition);
}

TEST(SummaryCache, AGroupIsBehindInPartitionsThatItHasNotRead) {
  TestBroker node;
  node.push("q", "a", {"1", "2"});
  node.ack("g", node.pop("q", "g", 1));
  node.shift(1);
  node.push("q", "b", {"1", "2", "3"});
  const query::QueueCounts counts = *summary_of(node, "q").counts;
  EXPECT_EQ(text(counts.groups.at("g")), "4 in 2 from a");
  EXPECT_EQ(text(counts.backlog), "4 in 2 from a");
  EXPECT_EQ(fmt::format("{} {} {}", counts.retained, counts.pushed, counts.consumed), "5 5 1");
}

TEST(SummaryCache, AGroupIsNotBehindOnMessagesFromBeforeItsSubscription) {
  TestBroker node;
  node.push("q", "a", {"1", "2"});
  node.push("q", "b", {"1"});
  node.shift(1);
  node.pop("q", "g", 1, machine::Subscription::Mode::fresh);
  node.shift(1);
  node.push("q", "a", {"3"});
  EXPECT_EQ(text(summary_of(node, "q").counts->groups.at("g")), "1 in 1 from a");
}

TEST(SummaryCache, ListsOnlyTheTenantAndTheQueueThatWereAskedFor) {
  TestBroker node;
  for (const char* queue : {"q", "q2"}) node.push(queue, "a", {"1"});
  node.push("theirs", "a", {"1"}, kOther);
  EXPECT_EQ(node.resources().summaries(kTenant, std::nullopt).size(), 2U);
  EXPECT_EQ(node.resources().summaries(kTenant, "q").size(), 1U);
  EXPECT_TRUE(node.resources().summaries(kTenant, "theirs").empty());
}

// Time passes only when it is read, by 30 ms, so a call has time for four batches.
class SlowClock final : public Clock {
 public:
  std::int64_t wall_us() override { return now_us; }
  std::int64_t mono_us() override { return now_us += 30 * kMsUs; }
  std::int64_t now_us = 0;
};

class SummaryBudget : public testing::ReplicaContextFixture {
 protected:
  SummaryBudget() { push_to_all("1"); }

  void push_to_all(const std::string& id) {
    for (const char* queue : {"a", "b", "c", "d", "e", "f"}) broker_.push(queue, "p", {id});
  }
  // Returns the number of messages in each queue's counts, or `-`.
  std::string read() {
    std::string out;
    for (const query::QueueSummaryView& view : cache_.read(kTenant, std::nullopt))
      out += view.counts ? std::to_string(view.counts->retained) : "-";
    return out;
  }

  TestBroker broker_;
  SlowClock slow_clock_;
  query::SummaryCache cache_{broker_.broker().queries().state().rows(), *logs_, slow_clock_};  // reads no log
};

TEST_F(SummaryBudget, ACallCountsForALimitedTimeAndTheNextContinues) {
  EXPECT_EQ(read(), "1111--");
  EXPECT_EQ(read(), "111111");
}

TEST_F(SummaryBudget, CountsAreRenewedOldestFirstAsIdleTimePasses) {
  read();
  read();
  push_to_all("2");
  EXPECT_EQ(read(), "211111");
  slow_clock_.now_us += 10 * kSecondUs;
  EXPECT_EQ(read(), "222221");
  EXPECT_GT(cache_.read(kTenant, "b").front().rates->pushed, 0);
}

}  // namespace
}  // namespace queen::broker::summary_cache_test
