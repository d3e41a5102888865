// Fuzzes inference and conversion together. Each line is a JSON payload, and an empty line ends a window. The
// table goes through these windows, is filled, and promotes its successors. Its cells are compared with their
// payloads by support/cell_oracle.h.
#include <algorithm>

#include "base/text.h"
#include "fuzz/column_checks.h"
#include "json/reader.h"
#include "support/cell_oracle.h"

namespace {

using namespace queen;

using Payloads = std::vector<std::string_view>;

struct Window {
  Payloads payloads;
  lake::Columns columns = {};
  std::vector<test::StoredValue> rows = {};
};

// Leaves out what a push would refuse, and envelopes, which have a fuzzer of their own.
Payloads take_window(std::string_view& input) {
  Payloads payloads;
  for (std::string_view line; !(line = fuzz::take_until(input, '\n')).empty();)
    if (is_utf8(line) && is_json(line) && !lake::ConnectEnvelope().open(line)) payloads.push_back(line);
  return payloads;
}

lake::Survey survey_of(const Payloads& payloads) {
  lake::Survey survey;
  for (const std::string_view payload : payloads) survey.add(payload);
  return survey;
}

// Only a survey that reaches a limit depends on the order, and that takes more bytes.
void expect_order_is_irrelevant(const lake::Columns& current, const Window& window) {
  constexpr std::size_t kBytesBelowLimits = 1'000;
  std::size_t bytes = 0;
  for (const std::string_view payload : window.payloads) bytes += payload.size();
  if (bytes > kBytesBelowLimits) return;

  const Payloads reversed(window.payloads.rbegin(), window.payloads.rend());
  INVARIANT(lake::infer_columns(current, survey_of(reversed)) == window.columns,
            "the order of the payloads has changed {}", lake::encode_columns(window.columns));
}

Window write_window(const lake::Columns& current, Payloads payloads) {
  const lake::Survey survey = survey_of(payloads);
  Window window{std::move(payloads), fuzz::evolved(current, lake::infer_columns(current, survey))};
  expect_order_is_irrelevant(current, window);
  window.rows = fuzz::rows_written_with(lake::without_absent_fields(window.columns, survey), window.payloads);
  return window;
}

test::CellFindings checked_cells(const lake::Columns& tree, const test::StoredValue& row, int file_revision) {
  test::CellFindings found = test::check_cells(tree, row, file_revision);
  INVARIANT(found.error.empty(), "{} in {}", found.error, lake::encode_columns(tree));
  return found;
}

lake::Columns promote_all(lake::Columns tree) {
  while (true) {
    lake::Columns next = lake::promote_successors(tree, [](const lake::Column&) { return true; });
    if (next == tree) return tree;
    tree = fuzz::evolved(tree, std::move(next));
  }
}

// `tree` has successors, and `repaired` is what their promotion has made of it.
void check_repair(const Window& window, const lake::Columns& tree, const lake::Columns& repaired) {
  const int revision = window.columns.revision;
  const bool is_filled = std::ranges::any_of(lake::unfilled_revisions(tree), [revision](const auto& range) {
    return range.from <= revision && revision < range.before;
  });
  const auto rows = is_filled ? fuzz::rows_written_with(tree, window.payloads) : window.rows;

  // With more leaves, a list that has fitted may have too many cells.
  constexpr std::size_t kNarrowLeavesMax = 64;
  const bool keeps_values = lake::count_leaves(tree) <= kNarrowLeavesMax;
  for (std::size_t i = 0; i < rows.size(); ++i) {
    const test::CellFindings first = checked_cells(window.columns, window.rows[i], revision);
    checked_cells(tree, window.rows[i], revision);
    const test::CellFindings last = checked_cells(repaired, rows[i], is_filled ? tree.revision : revision);
    INVARIANT(!keeps_values || !first.lost.empty() || last.lost.empty(), "a successor has lost {} of {}",
              *last.lost.begin(), window.payloads[i]);
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  constexpr std::size_t kWindowsMax = 8;
  std::string_view input(reinterpret_cast<const char*>(data), size);
  lake::Columns tree = fuzz::empty_automatic_tree();
  std::vector<Window> windows;
  while (!input.empty() && windows.size() < kWindowsMax) {
    Payloads payloads = take_window(input);
    if (!payloads.empty()) tree = windows.emplace_back(write_window(tree, std::move(payloads))).columns;
  }

  const lake::Columns repaired = promote_all(tree);
  for (const Window& window : windows) check_repair(window, tree, repaired);
  return 0;
}
