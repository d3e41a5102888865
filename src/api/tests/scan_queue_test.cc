#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"

namespace queen::api::scan_queue_test {
namespace {

struct Scans : testing::Test, ApiHarness {
  Scans() {
    context->settings.tenancy_header = true;
    broker.holds_work = true;
  }
  std::shared_ptr<RecordedReply> scan(char tenant) {
    http::Request request;
    request.tenant_header = std::string("00000000-0000-0000-0000-00000000000") + tenant;
    return call(Method::get, "/api/v1/consumer-groups/lagging", {}, request);
  }
  // Runs the work that has been posted so far.
  void run_round() {
    for (auto& work : std::exchange(broker.held_work, {})) work();
  }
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
  while (!broker.held_work.empty()) run_round();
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

}  // namespace
}  // namespace queen::api::scan_queue_test
