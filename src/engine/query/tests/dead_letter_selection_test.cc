#include "query/browse/dead_letter_selection.h"

#include <gtest/gtest.h>

#include <ranges>

#include "base/ids.h"
#include "store/schema/tables.h"

namespace queen::query::dead_letter_selection_test {
namespace {

struct Failure {
  std::string tenant, queue;
  Uuid id;
  store::DeadLetterRow row;
};

// Returns the keys of all that `filter` selects, newest first.
std::vector<Bytes> expected_keys(std::vector<Failure> all, const DeadLetterFilter& filter) {
  std::erase_if(all, [&](const Failure& one) {
    return one.tenant != "t" || filter.queue.value_or(one.queue) != one.queue ||
           filter.group.value_or(one.row.group) != one.row.group || one.row.failed_at < filter.from_us ||
           one.row.failed_at > filter.to_us.value_or(INT64_MAX);
  });
  std::ranges::sort(all, std::greater(), [](const Failure& one) {
    return std::tuple(one.row.failed_at, one.row.pid, one.row.offset);
  });

  std::vector<Bytes> keys;
  keys.reserve(all.size());
  for (const Failure& one : all) keys.push_back(store::kDlq.key(one.tenant, one.queue, one.id));
  return keys;
}

TEST(DeadLetterSelection, TheIndexAndTheRowsGiveThePagesOfASortedList) {
  SeededRandom random(1);
  const auto below = [&random](std::uint64_t end) { return static_cast<std::int64_t>(random.next() % end); };
  const auto one_of = [&](std::vector<std::string> names) { return names[random.next() % names.size()]; };

  store::Bounds bounds;
  bounds.scan_rows.shrink_to(7);
  store::Store rows(store::VerifyReads::no, bounds);
  std::vector<Failure> all;
  for (std::int64_t offset = 0; offset < 1500; ++offset) {
    Failure one{
        .tenant = one_of({"t", "t", "u"}), .queue = one_of({"a", "a", "a", "ab"}), .id = {}, .row = {}};
    std::ranges::generate(one.id.bytes, [&random] { return static_cast<std::uint8_t>(random.next()); });
    one.row.pid = Pid{1 + random.next() % 3};
    one.row.group = one_of({"g", "g", "g", "g", "", "gg"});
    one.row.offset = offset;
    one.row.failed_at = below(100);

    store::kDlq.put(rows, {one.tenant, one.queue, one.id}, one.row);
    if (below(5) == 0) {
      store::kDlq.erase(rows, {one.tenant, one.queue, one.id});
    } else {
      all.push_back(std::move(one));
    }
  }

  for (int round = 0; round < 300; ++round) {
    DeadLetterFilter filter;
    if (below(2) == 0) filter.queue = one_of({"a", "ab", "b"});
    if (below(2) == 0) filter.group = one_of({"g", "", "gg"});
    if (below(3) == 0) filter.from_us = below(100);
    if (below(3) == 0) filter.to_us = below(100);
    if (round % 3 == 0) filter.error = [](std::string_view) { return true; };

    const std::vector<Bytes> keys = expected_keys(all, filter);
    const PageRange range{.limit = 1 + random.next() % 50, .offset = random.next() % (keys.size() + 5)};
    const DeadLetterSelection selection = select_dead_letters(rows, "t", filter, range);
    ASSERT_EQ(selection.total, keys.size()) << round;
    ASSERT_TRUE(std::ranges::equal(selection.keys,
                                   keys | std::views::drop(range.offset) | std::views::take(range.limit)))
        << round;
  }
}

}  // namespace
}  // namespace queen::query::dead_letter_selection_test
