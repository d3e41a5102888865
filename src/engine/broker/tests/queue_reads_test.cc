// Tests queue and partition statistics.
#include <fmt/format.h>

#include "broker/tests/test_broker.h"

namespace queen::broker::queue_reads_test {
namespace {

using machine::AckStatus;
using machine::Subscription;
using testing::depth_text;
using testing::kOther;
using testing::kTenant;
using testing::TestBroker;

constexpr std::size_t kMany = 1000;

std::string text(const query::MessageStats& stats) {
  return fmt::format("{} {} {} {} {} {}", stats.total, stats.unconsumed, stats.waiting(), stats.processing,
                     stats.completed(), stats.dead_letter);
}

TEST(QueueReads, AQueueIsMeasuredByItsSlowestNamedGroup) {
  TestBroker node;
  node.push("q", "a", {"1", "2", "3", "4"});
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "4 4 4 0 0 0");
  node.ack(std::string(machine::kQueueMode), node.pop("q", std::string(machine::kQueueMode), 3));
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "4 1 1 0 3 0");
  // Once a named group exists, the queue-mode cursor is ignored.
  node.ack("g", node.pop("q", "g", 2));
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "4 2 2 0 2 0");
  node.pop("q", "h", 1);
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "4 4 3 1 0 0");
}

TEST(QueueReads, LeasesAreCountedUpToWhatIsUnconsumed) {
  TestBroker node;
  node.push("q", "a", {"1", "2", "3"});
  node.pop("q", "g", 1);
  node.pop("q", "h", 1);
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "3 3 2 1 0 0");
  node.pop("q", "i", 3);
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "3 3 0 3 0 0");
  // A queue-mode lease does not add to the backlog of named groups.
  node.shift(61);
  for (const char* group : {"g", "h", "i"}) node.ack(group, node.pop("q", group));
  node.pop("q", std::string(machine::kQueueMode), 3);
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "3 0 0 0 3 0");
}

TEST(QueueReads, NothingIsLeftAfterExpiryNackAndDeadLetter) {
  TestBroker node;
  node.push("q", "a", {"1", "2"});
  node.configure("q", {{"retryDelay", 0}});
  node.pop("q", "g");
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "2 2 0 2 0 0");
  node.shift(61);
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "2 2 2 0 0 0");
  node.ack("g", node.pop("q", "g"), AckStatus::failed);
  node.ack("g", node.pop("q", "g", 1), AckStatus::dlq);
  node.ack("g", node.pop("q", "g"));
  EXPECT_EQ(text(node.resources().queue(kTenant, "q", kMany)->totals), "2 0 0 0 1 1");
  EXPECT_EQ(depth_text(node.depth("q", "g")), "a:0/0 ");
  const auto overview = node.resources().overview(kTenant, {});
  ASSERT_TRUE(overview);
  EXPECT_EQ(text(overview->totals), "2 0 0 0 1 1");
  EXPECT_EQ(overview->lagging, 0U);
  EXPECT_FALSE((**node.resources().busiest(kTenant, "q", 5, kMany, {})).partitions[0].oldest_unconsumed_at);
}

TEST(QueueReads, PartitionsComeByNameAndTotalsCoverThoseThatAreNotListed) {
  TestBroker node;
  for (const char* name : {"c", "a", "b"}) node.push("q", name, {"1"});
  node.ack("g", node.pop("q", "g"));
  const auto all = node.resources().queue(kTenant, "q", kMany);
  ASSERT_EQ(all->partitions.size(), 3U);
  EXPECT_EQ(all->partitions[0].name + all->partitions[1].name + all->partitions[2].name, "abc");
  EXPECT_EQ(all->partitions[0].consumed, 1);
  EXPECT_EQ(all->partitions[0].oldest_at, all->partitions[0].newest_at);
  EXPECT_GT(all->partitions[0].stats.retained_bytes, 0);
  EXPECT_FALSE(all->truncated);
  const auto some = node.resources().queue(kTenant, "q", 2);
  EXPECT_TRUE(some->truncated);
  EXPECT_EQ(some->partitions[0].name + some->partitions[1].name, "ac");
  EXPECT_EQ(some->totals.total, 3);
  EXPECT_EQ(some->totals.retained_bytes, all->totals.retained_bytes);
}

TEST(QueueReads, SizesComeInCreationOrderUpToTheCap) {
  TestBroker node;
  for (const char* name : {"c", "a", "b"}) node.push("q", name, {"1"});
  const auto all = node.resources().sizes(kTenant, "q", 3);
  ASSERT_EQ(all->partitions.size(), 3U);
  EXPECT_FALSE(all->truncated);
  EXPECT_EQ(all->partitions[0].first + all->partitions[1].first + all->partitions[2].first, "cab");
  EXPECT_GT(all->partitions[0].second, 0);
  const auto some = node.resources().sizes(kTenant, "q", 2);
  EXPECT_EQ(some->partitions.size(), 2U);
  EXPECT_TRUE(some->truncated);
}

TEST(QueueReads, GroupDepthCountsIncompleteMessages) {
  TestBroker node;
  node.push("q", "a", {"1", "2", "3"});
  node.push("q", "b", {"4"});
  EXPECT_EQ(depth_text(node.depth("q", "nobody")), "a:3/0 b:1/0 ");
  node.ack("g", node.pop("q", "g", 1));
  node.pop("q", "g", 1);
  const std::string before = depth_text(node.depth("q", "g"));
  EXPECT_TRUE(before == "a:2/1 b:1/0 " || before == "a:2/0 b:1/1 " || before == "a:3/1 b:0/0 ") << before;
  EXPECT_FALSE(node.depth("q", "g").conflation);
}

TEST(QueueReads, DepthOfAGroupThatStartsNowCountsFromItsFirstContact) {
  TestBroker node;
  node.push("q", "old", {"1", "2"});
  node.push("q", "both", {"3"});
  node.shift(1);
  node.pop("q", "g", 200, Subscription::Mode::fresh);
  EXPECT_EQ(depth_text(node.depth("q", "g")), "old:0/0 both:0/0 ");
  node.shift(1);
  node.push("q", "both", {"4", "5"});
  node.push("q", "new", {"6"});
  EXPECT_EQ(depth_text(node.depth("q", "g")), "old:0/0 both:2/0 new:1/0 ");
  node.ack("g", node.pop("q", "g"));
  EXPECT_EQ(depth_text(node.depth("q", "g")), "old:0/0 both:0/0 new:0/0 ");
}

TEST(QueueReads, DepthWithoutAGroupIsThatOfTheOneFurthestBehind) {
  TestBroker node;
  node.push("q", "a", {"1", "2", "3"});
  EXPECT_EQ(depth_text(node.depth("q")), "a:3/0 ");
  node.ack("g", node.pop("q", "g", 2));
  EXPECT_EQ(depth_text(node.depth("q")), "a:1/0 ");
  node.push("q", "b", {"4"});
  // The group is registered for the whole queue, so it counts as being at the start of `b`.
  node.ack("g", node.pop("q", "g", 1));
  const std::string one_left = depth_text(node.depth("q"));
  EXPECT_TRUE(one_left == "a:0/0 b:1/0 " || one_left == "a:1/0 b:0/0 ") << one_left;
  node.pop("q", "h", 1);
  const std::string behind = depth_text(node.depth("q"));
  EXPECT_TRUE(behind == "a:3/1 b:1/0 " || behind == "a:3/0 b:1/1 ") << behind;
}

TEST(QueueReads, BusiestIsSortedAndReportsTruncation) {
  TestBroker node;
  node.push("q", "one", {"1"});
  node.push("q", "three", {"1", "2", "3"});
  node.push("r", "two", {"1", "2"});
  node.shift(100);
  const auto all = node.resources().busiest(kTenant, std::nullopt, 2, kMany, {});
  ASSERT_TRUE(all && *all);
  ASSERT_EQ((*all)->partitions.size(), 2U);
  EXPECT_EQ((*all)->partitions[0].name + (*all)->partitions[1].name, "threetwo");
  EXPECT_EQ((*all)->partitions[0].pending, 3);
  EXPECT_GE((*all)->now_us - *(*all)->partitions[0].oldest_unconsumed_at, 100 * testing::kSecond);
  EXPECT_FALSE((*all)->truncated);
  EXPECT_TRUE((**node.resources().busiest(kTenant, std::nullopt, 2, 2, {})).truncated);
  EXPECT_EQ((**node.resources().busiest(kTenant, "r", 9, kMany, {})).partitions.size(), 1U);
  EXPECT_FALSE(*node.resources().busiest(kTenant, "none", 9, kMany, {}));
}

TEST(QueueReads, OverviewReportsTotalsAndLag) {
  TestBroker node;
  node.configure("acme.read", {}, {{"namespace", "acme"}, {"task", "read"}});
  node.configure("acme.write", {}, {{"namespace", "acme"}, {"task", ""}});
  node.push("acme.read", "a", {"1", "2", "3"});
  node.push("acme.write", "b", {"4"});
  node.shift(50);
  node.ack("g", node.pop("acme.read", "g", 2));
  const auto view = node.resources().overview(kTenant, {});
  ASSERT_TRUE(view);
  EXPECT_EQ(fmt::format("{} {} {} {}", view->queues, view->partitions, view->namespaces, view->tasks),
            "2 2 1 1");
  EXPECT_EQ(text(view->totals), "4 2 2 0 2 0");
  EXPECT_EQ(view->lagging, 2U);
  EXPECT_EQ(view->offsets.max, 1);
  EXPECT_GE(view->time_us.max, 50 * testing::kSecond);
  EXPECT_LT(view->time_us.max, 100 * testing::kSecond);
}

// The timestamps of evicted rows come from the log index.
TEST(QueueReads, LagIsKnownWithoutRows) {
  TestBroker node;
  node.configure("q", {{"dedupWindowSeconds", 1'000}});
  for (const char* id : {"1", "2", "3"}) {
    node.push("q", "a", {id});
    node.shift(10);
  }
  node.pop("q", "fresh", 200, Subscription::Mode::fresh);
  node.shift(1);
  node.push("q", "a", {"4"});
  node.run_retention(2'000);
  node.ack("g", node.pop("q", "g", 1));
  const auto busy = node.resources().busiest(kTenant, "q", 1, kMany, {});
  ASSERT_TRUE(busy && *busy);
  EXPECT_EQ((*busy)->partitions[0].oldest_unconsumed_at, node.timestamp_of("2"));
  const std::int64_t least = node.wall() - node.timestamp_of("2");
  const std::int64_t age = node.resources().overview(kTenant, {})->time_us.max;
  EXPECT_GE(age, least);
  EXPECT_LE(age, node.wall() - node.timestamp_of("2"));
  EXPECT_EQ(depth_text(node.depth("q", "fresh")), "a:1/0 ");
}

TEST(QueueReads, NothingOfAnotherTenantIsSeen) {
  TestBroker node;
  node.push("q", "a", {"1"});
  EXPECT_FALSE(node.resources().queue(kOther, "q", kMany));
  EXPECT_FALSE(node.resources().sizes(kOther, "q", kMany));
  EXPECT_FALSE(*node.resources().depth(kOther, "q", std::nullopt));
  EXPECT_FALSE(*node.resources().busiest(kOther, "q", 1, kMany, {}));
  EXPECT_TRUE((**node.resources().busiest(kOther, std::nullopt, 1, kMany, {})).partitions.empty());
  EXPECT_EQ(node.resources().overview(kOther, {})->queues, 0U);
}

TEST(QueueReads, BarrierSucceedsUntilNodeStops) {
  TestBroker node;
  ResultWaiter<RequestResult<void>> first;
  queen::start(node.broker().queries().barrier(), first.callback());
  EXPECT_TRUE(first.get());
  node.broker().stop();
  ResultWaiter<RequestResult<void>> second;
  queen::start(node.broker().queries().barrier(), second.callback());
  const auto rejected = second.get();
  ASSERT_FALSE(rejected);
  EXPECT_EQ(rejected.error().code, ErrorCode::retry);
}

}  // namespace
}  // namespace queen::broker::queue_reads_test
