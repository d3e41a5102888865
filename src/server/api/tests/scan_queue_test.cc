#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"

namespace queen::api::scan_queue_test {
namespace {

struct Scans : testing::Test, ApiHarness {
  Scans() {
    context->settings.tenancy_header = true;
    broker.holds_work = true;
  }
  std::shared_ptr<RecordedReply> scan(char tenant,
                                      std::string_view target = "/api/v1/consumer-groups/lagging") {
    http::Request request;
    request.tenant_header = std::string("00000000-0000-0000-0000-00000000000") + tenant;
    return call(Method::get, target, {}, request);
  }
  // Runs the work that has been posted so far.
  void run_round() {
    for (auto& work : std::exchange(broker.held_work, {})) work();
  }
  void run_all() {
    while (!broker.held_work.empty()) run_round();
  }
  void end_lake_read() { std::exchange(broker.fake_resources.lake_reads, {}).at(0)(); }
};

TEST_F(Scans, OfOneTenantTakeTurnsAndDoNotDelayAnother) {
  const auto first = scan('a'), second = scan('a'), other = scan('b');
  run_round();
  EXPECT_EQ(response_of(first), "200 []");
  EXPECT_EQ(response_of(other), "200 []");
  EXPECT_TRUE(second->responses.empty());
  run_round();
  EXPECT_EQ(response_of(second), "200 []");
}

TEST_F(Scans, RunIfTheClientHasClosedItsSideAndNoOtherWaits) {
  const auto closed = scan('a');
  closed->disconnect();
  run_round();
  EXPECT_EQ(response_of(closed), "200 []");
}

TEST_F(Scans, AreShedIfTheClientHasGoneAndAnotherWaits) {
  const auto gone = scan('a');
  gone->disconnect();
  const auto later = scan('a');
  run_all();
  EXPECT_EQ(broker.group_reads.lagging_requests.size(), 1U);
  EXPECT_EQ(gone->responses.at(0).status, 429);
  EXPECT_EQ(response_of(later), "200 []");
}

TEST_F(Scans, AreRejectedOnlyWhileTheLimitOfConnectedClientsWaits) {
  for (std::size_t i = 0; i < ScanQueue::kWaitingMax; ++i) scan('a');
  EXPECT_EQ(scan('a')->responses.at(0).status, 429);
  replies[5]->disconnect();
  EXPECT_TRUE(scan('a')->responses.empty());
  EXPECT_EQ(replies[5]->responses.at(0).status, 429);
}

TEST_F(Scans, OfATenantThatKeepsScanningTakeHalfOfTheTime) {
  constexpr std::int64_t kScanUs = 500'000, kScans = 100;
  const std::int64_t began_us = clock.mono_us();
  std::int64_t done = 0;
  for (int i = 0; i < kScans; ++i)
    context->scans->post("poller", nullptr, [&] {
      clock.advance(kScanUs);
      ++done;
    });

  run_all();
  EXPECT_EQ(done, ScanQueue::kBurstUs / kScanUs + 1);
  const auto other = scan('b');
  run_all();
  EXPECT_EQ(response_of(other), "200 []");

  while (done < kScans) {
    timers.run_for(kScanUs / 10);
    run_all();
  }
  EXPECT_EQ(clock.mono_us() - began_us, 2 * kScans * kScanUs - ScanQueue::kBurstUs - kScanUs);
}

constexpr std::string_view kBrowseLake = "/api/v1/messages?queue=lake";

TEST_F(Scans, DoNotWaitBehindAReadOfTheLake) {
  const auto slow = scan('a', kBrowseLake), next = scan('a', kBrowseLake);
  run_all();
  const auto in_log = scan('a', "/api/v1/messages"), statistics = scan('a');
  run_all();
  EXPECT_EQ(in_log->responses.at(0).status, 200);
  EXPECT_EQ(statistics->responses.at(0).status, 200);
  EXPECT_TRUE(slow->responses.empty() && next->responses.empty());
}

TEST_F(Scans, OfEachTenantWaitForTheLakeOneAtATime) {
  const auto first = scan('a', kBrowseLake), second = scan('a', kBrowseLake);
  run_all();
  ASSERT_EQ(broker.fake_resources.lake_reads.size(), 1U);
  end_lake_read();
  run_all();
  EXPECT_EQ(first->responses.at(0).status, 200);
  EXPECT_TRUE(second->responses.empty());
  scan('b', kBrowseLake);
  run_all();
  EXPECT_EQ(broker.fake_resources.lake_reads.size(), 2U);
}

// It holds the turn on which the tenant's other reads of the lake depend.
TEST_F(Scans, ContinueAfterTheLakeInTheTenantsTurnEvenIfTheClientHasGone) {
  const auto gone = scan('a', kBrowseLake), next = scan('a', kBrowseLake);
  run_all();
  gone->disconnect();
  scan('a');
  end_lake_read();
  scan('a');
  EXPECT_EQ(broker.held_work.size(), 1U);
  run_all();
  end_lake_read();
  run_all();
  EXPECT_EQ(next->responses.at(0).status, 200);
}

}  // namespace
}  // namespace queen::api::scan_queue_test
