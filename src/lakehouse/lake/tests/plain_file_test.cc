// Random trees and rows go through the writer, the splice and the reader, and must come out as they went in.
#include "lake/plain_file.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <bit>
#include <deque>
#include <limits>
#include <random>

#include "lake/parquet/plain_leaves.h"
#include "lake/typed/cell.h"
#include "lake/typed/decimal.h"

namespace queen::lake::plain_file_test {
namespace {

using Row = std::vector<LeafCell>;
using enum ColumnType;

Column column(int id, ColumnType type, std::vector<Column> fields = {}) {
  return {.name = fmt::format("c{}", id), .pointer = "", .type = type, .id = id, .fields = std::move(fields)};
}

// Floating-point values are compared by their bits, for NaN and -0.
bool is_same_cell(const LeafCell& one, const LeafCell& other) {
  const auto exact = [](const Cell& cell) {
    if (const auto* narrow = std::get_if<float>(&cell)) return Cell(std::bit_cast<std::int32_t>(*narrow));
    const auto* wide = std::get_if<double>(&cell);
    return wide != nullptr ? Cell(std::bit_cast<std::int64_t>(*wide)) : cell;
  };
  return one.leaf == other.leaf && one.definition == other.definition && one.repetition == other.repetition &&
         one.value.index() == other.value.index() && exact(one.value) == exact(other.value);
}

// Makes trees, and rows whose cells borrow from it.
class Generator {
 public:
  explicit Generator(std::uint64_t seed) : random_(seed) {}

  std::uint64_t below(std::uint64_t end) { return random_() % end; }

  PlainSchema schema() {
    PlainSchema made{.columns = {}, .codec = below(2) == 0 ? Codec::zstd : Codec::snappy};
    if (below(3) != 0) made.group_rows = 1 + below(12);
    for (std::uint64_t left = 1 + below(6); left > 0; --left) made.columns.push_back(tree(3));
    return made;
  }

  // The cells of different leaves are interleaved, as Extractor gives them.
  std::vector<Row> rows(const PlainSchema& schema, std::uint64_t count) {
    std::vector<Row> made(count);
    for (Row& row : made) add_fields(row, schema.columns, {}, 0, /*is_map=*/false);
    return made;
  }

  std::uint64_t elements_max = 4, string_bytes_max = 12, large_string_odds = 400;

 private:
  Column tree(int depth) {
    const int id = ++last_id_;
    switch (depth > 0 ? below(6) : 3) {
      case 0:
        return column(id, list, {tree(depth - 1)});
      case 1:
        return column(id, map, {column(++last_id_, string), tree(depth - 1)});
      case 2:
        return column(id, structure, {tree(depth - 1), tree(depth - 1)});
      default:
        break;
    }
    Column leaf = column(id, static_cast<ColumnType>(below(std::to_underlying(structure))));
    if (leaf.type == decimal) leaf.precision = std::array{9, 18, 20, 38}[below(4)];
    return leaf;
  }

  BytesView text(std::uint64_t bytes) {
    Bytes& made = strings_.emplace_back(bytes, 'x');
    for (std::size_t i = 0; i < bytes; i += 1 + i / 16) made[i] = static_cast<char>('a' + below(26));
    return made;
  }

  template <class Floating>
  Floating floating() {
    using Limits = std::numeric_limits<Floating>;
    const Floating special[] = {0, -Floating{0}, Limits::quiet_NaN(), -Limits::infinity(), Limits::max()};
    return below(2) == 0 ? special[below(std::size(special))] : static_cast<Floating>(below(1000)) / 7;
  }

  Cell value(const Column& leaf) {
    const bool is_decimal = leaf.type == decimal;
    if (leaf.type == boolean) return below(2) == 0;
    if (leaf.type == float32) return floating<float>();
    if (leaf.type == float64) return floating<double>();
    if (leaf.type == int32 || leaf.type == date || (is_decimal && leaf.precision <= kInt32DigitsMax))
      return static_cast<std::int32_t>(random_());
    if (is_decimal && leaf.precision > kInt64DigitsMax)
      return text(static_cast<std::uint64_t>(decimal_bytes(leaf.precision)));
    if (leaf.type != string && leaf.type != binary && leaf.type != json)
      return static_cast<std::int64_t>(random_());
    return text(below(large_string_odds) == 0 ? below(700'000) : below(string_bytes_max));
  }

  static void add_nulls(Row& row, const Column& of, LeafCell at) {
    for (std::size_t left = count_leaves({&of, 1}); left > 0; --left, ++at.leaf) row.push_back(at);
  }

  // `at` has the first leaf, and the levels of the value around the fields. `lists` are those around them.
  void add_fields(Row& row, std::span<const Column> fields, LeafCell at, std::int16_t lists, bool is_map) {
    for (const Column& field : fields) {
      add_value(row, field, at, lists, is_map && &field == fields.data());
      at.leaf += static_cast<std::uint32_t>(count_leaves({&field, 1}));
    }
  }

  void add_value(Row& row, const Column& of, LeafCell at, std::int16_t lists, bool is_required) {
    if (!is_required && below(5) == 0) return add_nulls(row, of, at);
    if (!is_required) ++at.definition;
    if (of.is_leaf()) at.value = value(of);
    if (of.is_leaf()) return row.push_back(at);
    if (of.type == structure) return add_fields(row, of.fields, at, lists, /*is_map=*/false);

    std::uint64_t elements = below(elements_max);
    if (elements == 0) return add_nulls(row, of, at);
    ++at.definition;
    for (++lists; elements > 0; --elements, at.repetition = lists)
      add_fields(row, of.fields, at, lists, of.type == map);
  }

  std::mt19937_64 random_;
  int last_id_ = 100;
  std::deque<Bytes> strings_;
};

Bytes written(const PlainSchema& schema, const std::vector<Row>& rows, PlainUse use = PlainUse::stored) {
  const auto writer = PlainWriter::open(schema, use).value();
  for (const Row& row : rows) EXPECT_TRUE(writer->add(row));
  EXPECT_EQ(writer->rows(), rows.size());
  return writer->finish().value();
}

// Reads every `stride`th row.
testing::AssertionResult has_rows(BytesView file, const PlainSchema& schema, const std::vector<Row>& rows,
                                  std::size_t stride = 1) {
  const auto reader = PlainReader::open(file, schema.columns).value();
  if (reader->rows() != rows.size()) return testing::AssertionFailure() << reader->rows() << " rows";

  Row read;
  for (std::size_t i = stride - 1; i < rows.size(); i += stride) {
    if (const Status status = reader->read(i, read); !status)
      return testing::AssertionFailure() << status.error().what;
    Row expected = rows[i];
    std::ranges::stable_sort(expected, {}, &LeafCell::leaf);
    if (!std::ranges::equal(read, expected, is_same_cell))
      return testing::AssertionFailure() << "row " << i << " differs";
  }
  return testing::AssertionSuccess();
}

// Splices random runs of three inputs with up to `rows_max` rows, in steps of a random size.
void check_splice(Generator& generator, const PlainSchema& schema, std::uint64_t rows_max) {
  std::vector<std::vector<Row>> inputs;
  std::vector<Bytes> files;
  for (int i = 0; i < 3; ++i) {
    inputs.push_back(generator.rows(schema, rows_max / 2 + 1 + generator.below(rows_max / 2)));
    files.push_back(written(schema, inputs.back(), i == 1 ? PlainUse::scratch : PlainUse::stored));
  }
  ASSERT_TRUE(has_rows(files[0], schema, inputs[0]));
  ASSERT_TRUE(has_rows(files[1], schema, inputs[1], 2 + generator.below(rows_max / 4)));

  std::vector<RowRun> runs;
  std::vector<Row> expected;
  for (std::array<std::uint64_t, 3> next{};;) {
    const auto input = static_cast<std::uint32_t>(generator.below(3));
    const std::uint64_t first = next[input] + generator.below(2) * generator.below(rows_max / 4);
    if (first >= inputs[input].size()) break;
    next[input] =
        std::min(inputs[input].size(), first + 1 + generator.below(2) * generator.below(rows_max / 2));
    runs.push_back({.input = input, .first = first, .rows = next[input] - first});
    for (std::uint64_t i = first; i < next[input]; ++i) expected.push_back(inputs[input][i]);
  }

  const std::vector<BytesView> views(files.begin(), files.end());
  const auto splice = Splice::open(schema, views, runs).value();
  while (!splice->step(1 + generator.below(50'000)).value()) {
  }
  const Bytes file = splice->finish().value();
  ASSERT_TRUE(has_rows(file, schema, expected));

  // A reader that skips by wrong statistics would lose rows.
  const auto statistics_of = [&schema](BytesView content) {
    std::vector<std::tuple<int, std::uint64_t, std::optional<Bytes>, std::optional<Bytes>>> found;
    const auto visible =
        std::span(schema.columns).first(std::min(schema.first_hidden, schema.columns.size()));
    const PlainSummary summary = summarize_plain_file(content, visible).value();
    found.reserve(summary.columns.size());
    for (const ColumnStatistics& each : summary.columns)
      found.emplace_back(each.field_id, each.null_count, each.lower_bound, each.upper_bound);
    return found;
  };
  if (expected.empty()) return;
  ASSERT_EQ(statistics_of(file), statistics_of(written(schema, expected)));
}

TEST(PlainFile, RandomTreesSurviveWritingAndSplicing) {
  for (std::uint64_t seed = 0; seed < 60; ++seed) {
    SCOPED_TRACE(seed);
    Generator generator(seed);
    ASSERT_NO_FATAL_FAILURE(check_splice(generator, generator.schema(), 40));
  }
}

TEST(PlainFile, ListsMaySpanBatchesAndPages) {
  Generator generator(1);
  generator.elements_max = 9'000;
  generator.string_bytes_max = 300;
  generator.large_string_odds = 50'000;
  const Column pairs = column(3, map, {column(4, string), column(5, boolean)});
  check_splice(generator, {.columns = {column(1, list, {column(2, string)}), pairs}}, 8);
}

TEST(PlainFile, RunsMaySpanBatchesAndPages) {
  Generator generator(2);
  generator.string_bytes_max = 300;
  generator.large_string_odds = 10'000;
  const std::vector<Column> columns{column(1, string), column(2, int64), column(3, binary)};
  check_splice(generator, {.columns = columns, .first_hidden = 2, .sorted_by = {.bytes = 3}}, 14'000);
}

TEST(PlainFile, FewDistinctStringsMaySpanBatches) {
  Generator generator(3);
  generator.string_bytes_max = 3;
  generator.large_string_odds = UINT64_MAX;
  check_splice(generator, {.columns = {column(1, string), column(2, structure, {column(3, json)})}}, 14'000);
}

Bytes file_of_strings(const PlainSchema& schema, const std::vector<std::string>& strings) {
  std::vector<Row> rows;
  rows.reserve(strings.size());
  for (const BytesView text : strings) rows.push_back({{.leaf = 0, .definition = 1, .value = text}});
  return written(schema, rows);
}

Bytes spliced(const PlainSchema& schema, BytesView file, const std::vector<RowRun>& runs) {
  const auto splice = Splice::open(schema, {&file, 1}, runs).value();
  EXPECT_TRUE(splice->step(UINT64_MAX).value());
  return splice->finish().value();
}

// Snappy stores a short string that does not repeat as it is.
TEST(PlainFile, ASpliceKeepsNothingOfTheRowsThatItSkips) {
  const PlainSchema schema{.columns = {column(1, string)}, .codec = Codec::snappy};
  const Bytes file = file_of_strings(schema, {"Ankara", "Oslo", "Lima", "Zagreb", "Oslo"});
  ASSERT_TRUE(file.contains("Lima"));

  const Bytes kept = spliced(schema, file, {{.first = 0, .rows = 2}, {.first = 4, .rows = 1}});
  EXPECT_FALSE(kept.contains("Lima") || kept.contains("Zagreb"));

  const ColumnStatistics bounds = summarize_plain_file(kept, schema.columns).value().columns.at(0);
  EXPECT_EQ(bounds.lower_bound, "Ankara");
  EXPECT_EQ(bounds.upper_bound, "Oslo");
}

TEST(PlainFile, ASpliceEncodesOnlyTheGroupsThatItTouches) {
  std::vector<std::string> strings(40);
  for (std::size_t row = 0; row < strings.size(); ++row) strings[row] = fmt::format("{:02}", row);
  const PlainSchema schema{.columns = {column(1, string)}, .group_rows = 10};

  // The input hides its column, so the groups that are copied show by their lack of bounds.
  PlainSchema hidden = schema;
  hidden.first_hidden = 0;
  const Bytes old = file_of_strings(hidden, strings), delta = file_of_strings(hidden, {"17"});
  const std::vector<BytesView> inputs{old, delta};
  const std::vector<RowRun> runs{{.rows = 17}, {.input = 1, .rows = 1}, {.first = 19, .rows = 21}};
  const auto splice = Splice::open(schema, inputs, runs).value();
  ASSERT_TRUE(splice->step(UINT64_MAX).value());
  const Bytes file = splice->finish().value();

  std::vector<std::pair<std::int64_t, bool>> groups;
  const auto footer = open_plain_file(file)->metadata();
  groups.reserve(static_cast<std::size_t>(footer->num_row_groups()));
  for (int i = 0; i < footer->num_row_groups(); ++i)
    groups.emplace_back(footer->RowGroup(i)->num_rows(), footer->RowGroup(i)->ColumnChunk(0)->is_stats_set());
  EXPECT_EQ(groups, (decltype(groups){{10, false}, {9, true}, {10, false}, {10, false}}));
}

TEST(PlainFile, FindsKeysOfEveryKindFromAnyGroupOn) {
  constexpr std::uint64_t kRows = 10'000;
  constexpr KeyColumns kKeys{.bytes = 1, .integer = 2, .uuid_end = 3};
  // The later half are UUIDs. Every seventh key goes on after its integers, like one with two parts.
  const auto key_of = [](std::uint64_t number) {
    const auto value = static_cast<std::int64_t>(number);
    const auto integers =
        number < kRows ? KeyIntegers{value - 99} : KeyIntegers{value / 10 - 1'500, value % 10 - 5};
    KeyIntegers::Storage storage;
    return Bytes(integers.key(storage)) + (number % 7 == 0 ? "x" : "");
  };
  std::deque<Bytes> odd;
  std::vector<Row> rows(kRows,
                        {{.leaf = 0, .value = {}}, {.leaf = 1, .value = {}}, {.leaf = 2, .value = {}}});
  for (Row& row : rows) {
    const BytesView key = odd.emplace_back(key_of(2 * odd.size() + 1));
    const auto integers = KeyIntegers::of(key);
    if (!integers) row[0] = {.leaf = 0, .definition = 1, .value = key};
    if (integers) row[1] = {.leaf = 1, .definition = 1, .value = integers->integer};
    if (integers && integers->uuid_end) row[2] = {.leaf = 2, .definition = 1, .value = *integers->uuid_end};
  }
  const Bytes file = written({.columns = {column(1, binary), column(2, int64), column(3, int64)},
                              .first_hidden = 0,
                              .sorted_by = kKeys,
                              .group_rows = 1'500},
                             rows);

  Generator generator(4);
  for (const std::uint64_t first : {0U, 3'000U, 3'001U, 6'001U, 19'000U, 20'001U})
    for (const std::uint64_t gap_max : {3U, 100U, 15'000U}) {
      const auto keys = SortedKeys::open(file, kKeys).value();
      for (std::uint64_t number = first; number < 3 * kRows; number += generator.below(gap_max)) {
        const SortedKeys::Place place = keys->find(key_of(number)).value();
        ASSERT_EQ(place.row, std::min(number / 2, kRows));
        ASSERT_EQ(place.is_equal, number % 2 == 1 && number < 2 * kRows);
      }
    }
  EXPECT_EQ(SortedKeys::open(file, {.bytes = 2, .integer = 1}).error().code, Errc::corrupt);
}

TEST(PlainFile, ASpliceTellsAnEmptyListFromNull) {
  const PlainSchema schema{.columns = {column(1, list, {column(2, string)}), column(3, string)}};
  std::vector<Row> rows(3, {{.leaf = 0, .value = {}}, {.leaf = 1, .value = {}}});
  rows[1][0].definition = 1;
  EXPECT_TRUE(has_rows(spliced(schema, written(schema, rows), {{.first = 1, .rows = 2}}), schema,
                       {rows[1], rows[2]}));
}

TEST(PlainFile, ReadsColumnsByIdAndThoseThatItLacksAsNull) {
  const Row row{{.leaf = 0, .definition = 1, .value = std::int64_t{7}},
                {.leaf = 1, .definition = 1, .value = BytesView("x")}};
  const Bytes file = written({.columns = {column(1, int64), column(2, string)}}, {row});

  const PlainSchema other{.columns = {column(2, string), column(3, list, {column(4, int32)})}};
  EXPECT_TRUE(has_rows(file, other,
                       {{{.leaf = 0, .definition = 1, .value = BytesView("x")}, {.leaf = 1, .value = {}}}}));
  const BytesView inputs[] = {file};
  EXPECT_EQ(Splice::open(other, inputs, std::vector<RowRun>{{.rows = 1}}).error().code, Errc::corrupt);
}

TEST(PlainFile, ReportsWhatIsNoFileAndRowsBeyondItsEnd) {
  const PlainSchema schema{.columns = {column(1, int64)}};
  const Bytes file = written(schema, {{{.leaf = 0, .value = {}}}});
  EXPECT_EQ(PlainReader::open(BytesView(file).substr(0, file.size() - 1), schema.columns).error().code,
            Errc::corrupt);
  EXPECT_EQ(summarize_plain_file("", schema.columns).error().code, Errc::corrupt);

  Row row;
  EXPECT_EQ(PlainReader::open(file, schema.columns).value()->read(1, row).error().code, Errc::corrupt);
  const BytesView inputs[] = {file};
  EXPECT_EQ(Splice::open(schema, inputs, std::vector<RowRun>{{.rows = 2}}).error().code, Errc::corrupt);
}

TEST(PlainFile, SummarizesTheLeavesThatReadersCanSkipBy) {
  const PlainSchema schema{.columns = {column(1, int32), column(2, float64), misfits_column()},
                           .group_rows = 1};
  const auto row = [](Cell number, Cell misfit) {
    return Row{
        {.leaf = 0, .definition = is_null(number) ? std::int16_t{0} : std::int16_t{1}, .value = number},
        {.leaf = 1, .definition = 1, .value = 1.5},
        {.leaf = 2, .definition = is_null(misfit) ? std::int16_t{0} : std::int16_t{3}, .value = misfit}};
  };
  const auto summary_of = [&](const std::vector<Row>& rows) {
    return summarize_plain_file(written(schema, rows), schema.columns).value();
  };

  const PlainSummary summary = summary_of({row(5, {}), row({}, {}), row(-1, {})});
  EXPECT_EQ(summary.rows, 3U);
  EXPECT_FALSE(summary.has_misfits);
  ASSERT_EQ(summary.columns.size(), 1U);
  EXPECT_EQ(summary.columns[0].null_count, 1);
  EXPECT_EQ(summary.columns[0].lower_bound, Bytes(4, '\xFF'));
  EXPECT_EQ(summary.columns[0].upper_bound, Bytes("\5\0\0\0", 4));
  EXPECT_TRUE(summary_of({row(5, {}), row({}, BytesView("/c1"))}).has_misfits);
}

}  // namespace
}  // namespace queen::lake::plain_file_test
