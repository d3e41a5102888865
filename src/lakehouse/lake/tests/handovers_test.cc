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

}  // namespace
}  // namespace queen::lake::handovers_test
