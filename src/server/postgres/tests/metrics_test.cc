#include "postgres/service/metrics.h"

#include <gtest/gtest.h>

namespace queen::postgres {
namespace {

ConnectorReport source_with_lag(std::string name, std::uint64_t lag_bytes) {
  ConnectorReport report{.tenant = std::string(kDefaultTenant), .name = std::move(name), .is_source = true};
  report.status.slot = SlotStatus{.lag_bytes = lag_bytes};
  return report;
}

TEST(ConnectorMetricsTest, ANodeWithoutConnectorsHasNone) {
  EXPECT_EQ(connector_metrics({}, 10), "");
}

TEST(ConnectorMetricsTest, ConnectorsBeyondTheLimitShareOneSeries) {
  const std::string text =
      connector_metrics({source_with_lag("a", 1), source_with_lag("b", 20), source_with_lag("c", 300)}, 1);

  EXPECT_NE(text.find("queen_pg_source_slot_lag_bytes{connector=\"a\"} 1\n"), std::string::npos) << text;
  EXPECT_NE(text.find("queen_pg_source_slot_lag_bytes{overflow=\"true\"} 320\n"), std::string::npos) << text;
  EXPECT_EQ(text.find("connector=\"b\""), std::string::npos);
  EXPECT_EQ(text.find("queen_pg_sink"), std::string::npos);
}

}  // namespace
}  // namespace queen::postgres
