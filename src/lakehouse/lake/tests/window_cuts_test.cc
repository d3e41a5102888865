// Cuts the same random messages into windows in different ways. No column may lack a value of its own kind,
// and the maps and the frequent fields must be the same in the end. tests/e2e/sink/test_window_cuts.py does
// this with a broker, and checks each snapshot.
#include <gmock/gmock.h>

#include <functional>
#include <random>
#include <set>

#include "lake/tests/tree_test_support.h"

namespace queen::lake::window_cuts_test {
namespace {

// Makes payloads in which each path has one kind of value.
class Producer {
 public:
  explicit Producer(std::uint32_t seed) : random_(seed), root_(record(0)) {}

  std::string next() { return root_(); }

 private:
  using Source = std::function<std::string()>;

  std::size_t below(std::size_t end) { return random_() % end; }
  std::size_t one_of(std::initializer_list<std::size_t> choices) {
    return choices.begin()[below(choices.size())];
  }

  Source value(int depth) {
    switch (below(depth < 3 ? 7 : 3)) {
      case 0:
        return [this] { return below(50) == 0 ? "7.5" : "42"; };
      case 1:
        return [this] {
          return below(50) == 0 ? R"("2026-05-02T12:40:00.123456789Z")" : R"("2026-05-02T12:40:00Z")";
        };
      case 2:
        return [] { return R"("text")"; };
      case 3:
        return [this, element = value(depth + 1)] { return below(4) == 0 ? "[]" : "[" + element() + "]"; };
      case 4:
        return record(depth + 1);
      default:
        return dictionary(depth + 1);
    }
  }

  // Has a few fields, of which some are rare.
  Source record(int depth) {
    std::vector<std::pair<std::size_t, Source>> fields;
    for (std::size_t count = 2 + below(4); count > 0; --count)
      fields.emplace_back(one_of({1, 1, 3, 60}), value(depth));

    return [this, fields] {
      std::vector<std::string> members;
      for (std::size_t i = 0; i < fields.size(); ++i)
        if (below(fields[i].first) == 0) members.push_back(fmt::format(R"("f{}":{})", i, fields[i].second()));
      return fmt::format("{{{}}}", fmt::join(members, ","));
    };
  }

  // Draws its keys from a pool whose size is near one of the limits of a struct. Some have an id now and
  // then.
  Source dictionary(int depth) {
    const std::size_t pool = one_of({5, 30, 33, 40, 70, 140, 300}),
                      widest = one_of({1, 3, depth > 1 ? 3U : 12U});
    return [this, pool, widest, has_ids = below(6) == 0, entry = value(depth + 1)] {
      if (has_ids && below(8) == 0) return fmt::format(R"({{"user/1":{}}})", entry());

      std::vector<std::string> members;
      for (std::size_t key = below(pool), count = 1 + below(std::min(pool, widest)); count > 0; --count)
        members.push_back(fmt::format(R"("k{}":{})", ++key % pool, entry()));
      return fmt::format("{{{}}}", fmt::join(members, ","));
    };
  }

  std::mt19937 random_;
  Source root_;
};

Columns with_successors_promoted(Columns columns) {
  while (has_successors(columns) || has_unfilled_columns(columns))
    columns = checked(columns, promote_all(columns));
  return columns;
}

Survey survey_for(const Columns& columns, std::span<const std::string> payloads) {
  Survey survey;
  survey.expect(columns);
  for (const std::string& payload : payloads) survey.add(payload);
  return survey;
}

// Returns the columns after maintenance, which surveys the table until that changes nothing.
Columns table_of(const Payloads& payloads, std::size_t window_max, std::uint32_t seed) {
  std::mt19937 random(seed);
  Columns columns;
  for (auto first = payloads.begin(); first != payloads.end();) {
    const auto end =
        std::ranges::next(first, static_cast<std::ptrdiff_t>(1 + random() % window_max), payloads.end());
    Survey window = survey_for(columns, {first, end});
    window.skip_rows(static_cast<std::uint64_t>(first - payloads.begin()));
    columns = with_successors_promoted(infer_columns(columns, window));
    first = end;
  }

  for (int revision = 0; std::exchange(revision, columns.revision) != columns.revision;)
    columns =
        with_successors_promoted(infer_from_table(columns, survey_for(columns, payloads), payloads.size()));
  return columns;
}

// Lists the paths of the maps, and those of the columns for which at least `values_min` values are there.
void list_paths(const Column& column, const Shape& shape, const std::string& path, std::uint64_t values_min,
                std::set<std::string>& out) {
  if (shape.count() < values_min) return;
  out.insert(column.type == ColumnType::map ? path + " is a map" : path);

  if (column.type == ColumnType::map)
    return list_paths(column.fields.back(), shape.all_members(), path + "/*", values_min, out);
  if (column.type == ColumnType::list)
    return list_paths(column.fields.back(), *shape.elements, path + "/*", values_min, out);
  for (const Column& field : column.fields)
    if (const auto member = shape.members.find(field.pointer.substr(1)); member != shape.members.end())
      list_paths(field, member->second, path + field.pointer, values_min, out);
}

std::set<std::string> paths_of(const Columns& columns, const Payloads& payloads) {
  std::set<std::string> paths;
  const Column row{
      .name = "", .pointer = "", .type = ColumnType::structure, .fields = {columns.begin(), columns.end()}};
  list_paths(row, survey_of(payloads).root(), "", payloads.size() / 100, paths);
  return paths;
}

// Returns the paths of the values that a column exists for and does not hold.
std::set<std::string> lacking_paths(const Columns& columns, const Payloads& payloads) {
  Extractor extractor(columns);
  std::vector<LeafCell> row;
  std::set<std::string> paths;
  for (const std::string& payload : payloads) {
    row.clear();
    extractor.extract(payload, row);
    for (const LeafCell& cell : row)
      if (cell.leaf == extractor.leaves() - 1 && !is_null(cell.value) &&
          !std::get<BytesView>(cell.value).ends_with("/?"))
        paths.emplace(std::get<BytesView>(cell.value));
  }
  return paths;
}

TEST(WindowCuts, ChangeNeitherTheMapsNorTheFrequentFields) {
  for (std::uint32_t seed = 1; seed <= 12; ++seed) {
    Producer producer(seed);
    Payloads payloads(300);
    std::ranges::generate(payloads, [&producer] { return producer.next(); });
    const auto at_once = paths_of(with_successors_promoted(after({}, payloads)), payloads);

    for (const std::size_t window_max : {4U, 30U, 200U}) {
      SCOPED_TRACE(fmt::format("seed {}, windows of up to {}", seed, window_max));
      const Columns columns = table_of(payloads, window_max, seed);
      EXPECT_EQ(paths_of(columns, payloads), at_once);
      EXPECT_THAT(lacking_paths(columns, payloads), testing::IsEmpty());
    }
  }
}

// Each field has one value of another kind, mostly as its very first.
TEST(WindowCuts, AStrayOfAnotherKindDecidesNoShape) {
  const std::string kinds[] = {"1", R"({"a":1,"b":{"c":true}})", R"([{"a":1}])", R"({"user/1":1})"};
  for (std::uint32_t seed = 1; seed <= 12; ++seed) {
    std::mt19937 random(seed);
    std::vector<std::string> rows(150);
    for (int field = 0; field < 4; ++field) {
      const std::size_t usual = random() % 4, stray_row = random() % 3 == 0 ? random() % rows.size() : 0;
      // Structs and maps are the same kind.
      const std::size_t stray = usual % 2 == 1 ? random() % 2 * 2 : (usual + 1 + random() % 3) % 4;
      const bool is_in_list = random() % 2 == 0;
      for (std::size_t row = 0; row < rows.size(); ++row) {
        const std::string& value = kinds[row == stray_row ? stray : usual];
        rows[row] += fmt::format(R"(,"f{}":{})", field, is_in_list ? "[" + value + "]" : value);
      }
    }
    for (std::string& row : rows) row = "{" + row.substr(1) + "}";

    // A window of two rows would make `json` of both kinds, which holds them all and so stays.
    SCOPED_TRACE(fmt::format("seed {}", seed));
    EXPECT_EQ(paths_of(table_of(rows, 1, seed), rows), paths_of(after({}, rows), rows));
  }
}

TEST(WindowCuts, WideStraysKeepNoFrequentFieldFromItsColumn) {
  constexpr std::size_t kStrays = 12, kFirstStray = 1'300;
  Payloads payloads(kFirstStray, R"({"m":{"a":1}})");
  for (std::size_t stray = 0; stray < kStrays; ++stray) {
    std::vector<std::string> members(300);
    for (int key = 0; std::string& member : members) member = fmt::format(R"("s{}k{}":1)", stray, key++);
    payloads.push_back(fmt::format(R"({{"m":{{{}}}}})", fmt::join(members, ",")));
  }
  payloads.resize(payloads.size() + 50, R"({"m":{"a":1,"late":1}})");

  EXPECT_EQ(text_of(after({}, payloads)), "m:struct<a:long late:long>");
  for (const std::size_t window_max : {4U, 200U})
    EXPECT_EQ(text_of(table_of(payloads, window_max, 1)), "m:struct<a:long late:long>");
}

TEST(WindowCuts, RareFieldsGiveWayToAFrequentOneInAFullTree) {
  Payloads payloads;
  for (std::size_t i = 0; i < kLeavesMax; ++i)
    payloads.push_back(fmt::format(R"({{"common":1,"rare{}":1}})", i));
  payloads.resize(payloads.size() + 100, R"({"common":1,"late":1})");

  const Columns full = after({}, {payloads.begin(), payloads.end() - 100});
  const Columns columns = table_of(payloads, 10, 1);
  EXPECT_THAT(paths_of(columns, payloads), testing::ElementsAre("", "/common", "/late"));
  EXPECT_EQ(columns.front().name, full.front().name);
  EXPECT_EQ(count_leaves(columns), kLeavesMax);
}

}  // namespace
}  // namespace queen::lake::window_cuts_test
