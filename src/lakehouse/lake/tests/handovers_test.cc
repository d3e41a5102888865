// Tests that two fields which have had the same name keep their own values, whatever an operator declares.
#include <gmock/gmock.h>

#include "lake/declarations.h"
#include "lake/tests/tree_test_support.h"
#include "lake/writer_schema.h"

namespace queen::lake::handovers_test {
namespace {

using testing::ElementsAre;

Column number(std::string_view key, const std::vector<std::string>& aliases = {}) {
  return schema_field(key, schema_leaf(ColumnType::int64), aliases);
}

// `amount` is renamed `net` in version 2, and version 3 has a new `amount`.
Columns with_versions(Columns columns, std::initializer_list<std::uint32_t> versions) {
  for (const std::uint32_t version : versions) {
    std::vector<Column> fields{version == 1 ? number("amount") : number("net", {"amount"})};
    if (version == 3) fields.push_back(number("amount"));

    Survey survey;
    survey.add_schema(schema_struct(std::move(fields)), Survey::Part::value, version);
    columns = checked(columns, infer_columns(columns, survey));
  }
  return columns;
}

// Returns the integers in a row of each version, such as `net=3 amount=30`.
std::vector<std::string> rows_of(const Columns& columns) {
  Extractor extractor(columns);
  std::vector<std::string> rows;
  for (const char* payload : {R"({"amount":1})", R"({"net":2})", R"({"net":3,"amount":30})"}) {
    std::vector<LeafCell> cells;
    extractor.extract(payload, cells, {}, {.value = static_cast<std::uint32_t>(rows.size() + 1)});

    std::vector<std::string> texts;
    for (const LeafCell& cell : cells)
      if (const auto* value = std::get_if<std::int64_t>(&cell.value))
        texts.push_back(fmt::format("{}={}", columns.at(cell.leaf).name, *value));
    rows.push_back(fmt::format("{}", fmt::join(texts, " ")));
  }
  return rows;
}

Columns declared(const Columns& columns, const Declarations& declarations) {
  return promote_all(checked(columns, declare_columns(columns, declarations, true).value()));
}

TEST(Handover, DroppingTheNewFieldLeavesTheRenamedOneItsOlderValues) {
  const Columns dropped = declared(with_versions({}, {1, 2, 3}), {.overrides = {.ignored = {"/amount"}}});
  EXPECT_THAT(rows_of(with_versions(dropped, {3, 1})), ElementsAre("net=1", "net=2", "net=3"));
  EXPECT_THAT(rows_of(with_versions(declared(dropped, {}), {3})),
              ElementsAre("net=1", "net=2", "net=3 amount=30"));
}

TEST(Handover, DroppingTheRenamedFieldGivesTheNewOneNoneOfItsValues) {
  const Columns dropped = declared(with_versions({}, {1, 2, 3}), {.overrides = {.ignored = {"/net"}}});
  EXPECT_THAT(rows_of(with_versions(dropped, {1, 2})), ElementsAre("", "", "amount=30"));
  EXPECT_THAT(rows_of(with_versions(declared(dropped, {}), {2})),
              ElementsAre("net=1", "net=2", "amount=30 net=3"));
}

TEST(Handover, ADeclaredTypeStaysWithItsField) {
  Column type = schema_decimal(10, 2);
  type.pointer = "/amount";
  type.inferred.reset();
  const Columns columns =
      with_versions(declared(with_versions({}, {1}), {.overrides = {.types = {type}}}), {2, 3});
  EXPECT_EQ(text_of(columns), "net:decimal(10,2) amount:long");

  Declarations both = declarations_of(columns);
  ASSERT_EQ(both.overrides.types.at(0).pointer, "/net");
  both.overrides.types.push_back(type);
  EXPECT_EQ(text_of(declared(columns, both)), "net:decimal(10,2) amount:decimal(10,2)");
}

TEST(Handover, ANewFieldWithADeclaredColumnsPointerGetsAColumn) {
  const Declarations cents{.columns = {{"cents", "/amount", ColumnType::int64}}};
  const Columns columns = with_versions(declared({}, cents), {1, 2, 3, 1, 2});
  EXPECT_THAT(rows_of(columns), ElementsAre("cents=1", "cents=2", "cents=3 amount=30"));
  EXPECT_EQ(declared(columns, cents), columns);
}

TEST(Handover, ADeclaredColumnThatTakesThePlaceOfARenamedOneKeepsItsValues) {
  const Columns columns =
      declared(with_versions({}, {1, 2, 3}), {.columns = {{"cents", "/net", ColumnType::int64}}});
  EXPECT_THAT(rows_of(with_versions(columns, {1, 3})),
              ElementsAre("cents=1", "cents=2", "cents=3 amount=30"));
}

TEST(Handover, ATextSiblingIsRenamedWithItsField) {
  const Columns first = with_text_siblings(with_versions({}, {1}), [](int) -> std::uint64_t { return 1; });
  EXPECT_EQ(text_of(with_versions(first, {2, 3})), "net:long net__text:string amount:long");
}

// The names of a Protobuf message's fields, by their numbers from 1. The id of a version is its position.
using Version = std::vector<std::string>;

Survey survey_of_version(const std::vector<Version>& versions, std::uint32_t id) {
  std::vector<Column> fields;
  for (const std::string& name : versions.at(id - 1)) {
    fields.push_back(number(name));
    fields.back().inferred->tag = std::to_string(fields.size());
  }

  Survey survey;
  survey.add_schema(schema_struct(std::move(fields)), Survey::Part::value, id);
  return survey;
}

// Expects that the column of each number has its name in the last version, and its value in every version.
void expect_fields_by_number(const Columns& columns, const std::vector<Version>& versions) {
  ASSERT_EQ(columns.size(), versions.back().size()) << text_of(columns);
  Extractor extractor(columns);
  for (std::uint32_t id = 1; id <= versions.size(); ++id) {
    std::vector<std::string> members;
    for (const std::string& name : versions[id - 1])
      members.push_back(fmt::format(R"("{}":{})", name, members.size()));
    std::vector<LeafCell> cells;
    extractor.extract(fmt::format("{{{}}}", fmt::join(members, ",")), cells, {}, {.value = id});

    std::size_t found = 0;
    for (const LeafCell& cell : cells) {
      if (is_null(cell.value)) continue;
      ASSERT_LT(cell.leaf, columns.size()) << "a misfit in version " << id;
      const auto position = static_cast<std::size_t>(std::get<std::int64_t>(cell.value));
      EXPECT_EQ(columns[cell.leaf].name, versions.back()[position]) << "version " << id;
      ++found;
    }
    EXPECT_EQ(found, members.size()) << "version " << id;
  }
}

TEST(Handover, ANumberKeepsItsColumnInWhateverOrderTheVersionsCome) {
  const std::vector<Version> histories[] = {{{"amount"}, {"net"}},
                                            {{"amount"}, {"net", "amount"}},
                                            {{"amount"}, {"net"}, {"net", "amount"}},
                                            {{"a", "b"}, {"b", "a"}},
                                            {{"a", "b"}, {"b", "c"}},
                                            {{"a", "b"}, {"b", "c", "a"}},
                                            {{"a", "b", "c"}, {"b", "c", "a"}},
                                            {{"a", "b"}, {"a", "b"}, {"b", "a"}, {"b", "a"}}};

  for (const std::vector<Version>& versions : histories) {
    std::vector<std::uint32_t> order(versions.size());
    std::ranges::generate(order, [id = 0U]() mutable { return ++id; });
    do {
      SCOPED_TRACE(fmt::format("{} in the order {}", versions, order));
      Columns columns;
      for (const std::uint32_t id : order)
        columns = checked(columns, infer_columns(columns, survey_of_version(versions, id)));
      expect_fields_by_number(columns, versions);
      for (const std::uint32_t id : order)
        EXPECT_EQ(infer_columns(columns, survey_of_version(versions, id)), columns);
    } while (std::ranges::next_permutation(order).found);
  }
}

TEST(Handover, OlderRowsDoNotRenameAColumnWhoseSchemaIsUnknown) {
  const std::vector<Version> versions{{"amount"}, {"net"}};
  Columns columns = infer_columns({}, survey_of_version(versions, 2));
  columns[0].inferred->tag = "1";  // as release 0.3 stores it

  const Columns next = checked(columns, infer_from_table(columns, survey_of_version(versions, 1), {}));
  expect_fields_by_number(next, versions);
  EXPECT_EQ(next.fill_before, next.revision);
  EXPECT_TRUE(next[0].lacks_values);
}

}  // namespace
}  // namespace queen::lake::handovers_test
