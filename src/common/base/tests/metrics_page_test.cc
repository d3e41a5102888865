#include "base/metrics_page.h"

#include <gmock/gmock.h>

namespace queen::metrics_page_test {

using Type = MetricsPage::Type;

TEST(MetricsPage, WritesHelpAndTypeOncePerFamily) {
  MetricsPage out;
  out.family("a_total", Type::Counter, "As.");
  out.sample({}, std::uint64_t{1});
  out.family("b", Type::Gauge, "Bs.");
  out.sample({{"kind", "x"}}, std::uint64_t{2});
  out.sample({{"kind", "y"}, {"of", "z"}}, 0.5);
  EXPECT_EQ(out.text(),
            "# HELP a_total As.\n# TYPE a_total counter\na_total 1\n"
            "# HELP b Bs.\n# TYPE b gauge\nb{kind=\"x\"} 2\nb{kind=\"y\",of=\"z\"} 0.5\n");
}

TEST(MetricsPage, DropsEmptyFamilies) {
  MetricsPage out;
  out.family("never", Type::Gauge, "Nothing.");
  out.family("b", Type::Gauge, "Bs.");
  out.sample({}, std::uint64_t{2});
  out.drop_empty_families();
  EXPECT_EQ(out.text(), "# HELP b Bs.\n# TYPE b gauge\nb 2\n");
}

TEST(MetricsPage, EscapesLabels) {
  MetricsPage out;
  out.family("b", Type::Gauge, "Bs.");
  out.sample({{"queue", "a\"b\\c\nd"}}, std::uint64_t{2});
  EXPECT_TRUE(out.text().ends_with("b{queue=\"a\\\"b\\\\c\\nd\"} 2\n"));
}

TEST(MetricsPage, WritesBucketBoundsAsPlainDigits) {
  const std::uint64_t bounds[] = {100'000}, counts[] = {1, 2};
  MetricsPage out;
  out.family("h", Type::Histogram, "Hs.");
  out.histogram({}, bounds, counts, 7);
  out.histogram({{"q", ",le=\"1e+05"}}, bounds, counts, 7);
  EXPECT_THAT(out.text(), ::testing::HasSubstr("h_bucket{le=\"100000\"} 1\nh_bucket{le=\"+Inf\"} 3\n"));
  EXPECT_THAT(out.text(), ::testing::HasSubstr(R"(h_bucket{q=",le=\"1e+05",le="100000"} 1)"));
}

}  // namespace queen::metrics_page_test
