// Tests RecordList against a std::vector model.
#include "sink/model/record_list.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace queen::sink::record_list_test {
namespace {

void expect_same(const RecordList& list, std::span<const RecordView> model) {
  const auto same = [](const RecordView& a, const RecordView& b) {
    return a.offset == b.offset && a.ts == b.ts && a.transaction_id == b.transaction_id &&
           a.payload == b.payload;
  };
  std::uint64_t weight = 0;
  for (const RecordView& record : model) weight += weight_of("name", record);
  EXPECT_TRUE(std::equal(list.begin(), list.end(), model.begin(), model.end(), same));
  EXPECT_EQ(list.size(), model.size());
  EXPECT_EQ(list.weight("name"), weight);
  ASSERT_EQ(list.empty(), model.empty());
  EXPECT_TRUE(model.empty() || same(list.back(), model.back()));
}

// Sizes range from zero to over a block. Three records share each timestamp, so some groups span blocks.
TEST(RecordList, SplitsAtEveryTimestampAndRejoins) {
  std::string text;
  while (text.size() < 80'000) text += std::to_string(text.size());
  std::vector<RecordView> model;
  for (std::uint64_t i = 0; i < 60; ++i) {
    const std::string_view payload = std::string_view(text).substr(i, i % 17 == 16 ? 70'000 : i % 5 * 6'000);
    model.push_back({i, static_cast<std::int64_t>(i / 3), payload.substr(0, i), payload});
  }
  for (std::size_t ts = 0; ts <= 20; ++ts) {
    RecordList list(model);
    RecordList tail = list.split_off(list.lower_bound(static_cast<std::int64_t>(ts)));
    expect_same(list, std::span(model).first(3 * ts));
    expect_same(tail, std::span(model).subspan(3 * ts));
    list.append(std::move(tail));
    expect_same(list, model);
  }
}

}  // namespace
}  // namespace queen::sink::record_list_test
