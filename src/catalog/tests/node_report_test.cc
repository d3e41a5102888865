#include "catalog/routes/node_report.h"

#include <gtest/gtest.h>

namespace queen::catalog::node_report_test {
namespace {

NodeReport sample() {
  const QueueReport owned{"filling", true, false, -5, 7, true, 3, "behind", "put \"k\": 503", 11};
  return {false, "refused", 9, {{"a/b é", owned}, {"idle", {.state = "held"}}}};
}

TEST(NodeReport, SurvivesEncoding) {
  EXPECT_EQ(parse_node_report(encode(sample())).value(), sample());
  EXPECT_EQ(parse_node_report(encode(NodeReport())).value(), NodeReport());
}

TEST(NodeReport, RejectsEveryTruncation) {
  const std::string text = encode(sample());
  for (std::size_t size = 0; size < text.size(); ++size)
    EXPECT_FALSE(parse_node_report(text.substr(0, size))) << size;
}

}  // namespace
}  // namespace queen::catalog::node_report_test
