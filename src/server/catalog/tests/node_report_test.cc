#include "catalog/node_report.h"

#include <gtest/gtest.h>

namespace queen::catalog::node_report_test {
namespace {

NodeReport sample() {
  QueueReport owned{"a/b é", "filling", true, false, -5, 7, true, "put \"k\": 503", 11, 3, "behind"};
  owned.latest = {.phase = sink::LatestPhase::waiting, .reason = "a copy", .complete_through = 8};
  return {false, "refused", 9, {owned, {"idle", "held"}}};
}

Result<NodeReport> parse_node_report(std::string_view json) {
  return wire::from_json<NodeReport>(json, "the report");
}

TEST(NodeReport, HasTheFieldsThatOlderNodesRead) {
  EXPECT_EQ(wire::to_json(NodeReport{true, "", 9, {{"q", "held"}}}),
            R"({"reachable":true,"error":"","checkedAtUs":9,"queues":[{"name":"q","state":"held",)"
            R"("owned":false,"healthy":null,"lagUs":null,"recordsLost":0,"lossUnknown":false,"error":"",)"
            R"("errorAtUs":0,"misfits":0,"tableError":"","contents":null,"maintenance":null,)"
            R"("columns":null,"latest":null}]})");
}

TEST(NodeReport, SurvivesEncoding) {
  EXPECT_EQ(parse_node_report(wire::to_json(sample())).value(), sample());
  EXPECT_EQ(parse_node_report(wire::to_json(NodeReport())).value(), NodeReport());
}

TEST(NodeReport, RejectsEveryTruncation) {
  const std::string text = wire::to_json(sample());
  for (std::size_t size = 0; size < text.size(); ++size)
    EXPECT_FALSE(parse_node_report(text.substr(0, size))) << size;
}

}  // namespace
}  // namespace queen::catalog::node_report_test
