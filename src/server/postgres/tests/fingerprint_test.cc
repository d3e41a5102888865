// Which differences put rows in doubt, and which columns a change may show. The simulator tests their timing.
#include "postgres/source/fingerprint.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "postgres/source/pointer.h"
#include "postgres/source/streamed_table.h"
#include "postgres/source/type_oids.h"

namespace queen::postgres {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

void add_text_column(Fingerprint& fingerprint, std::string name) {
  FingerprintColumn& column = fingerprint.columns.emplace_back();
  column.name = std::move(name);
  column.number = ++fingerprint.last_column;
  column.type = type_oid::kText;
}

RowRange ids_between(int from, int to) {
  return {.column = "id", .type = type_oid::kInt4, .from = std::to_string(from), .to = std::to_string(to)};
}

// It has the columns id, name and secret, and three leaves with ten ids each.
Fingerprint users_fingerprint() {
  Fingerprint fingerprint{.oid = 100, .membership = 7, .is_partitioned = true};
  for (const char* name : {"id", "name", "secret"}) add_text_column(fingerprint, name);
  for (int leaf = 0; leaf < 3; ++leaf)
    fingerprint.leaves.push_back({.oid = static_cast<Oid>(101 + leaf),
                                  .file = static_cast<Oid>(201 + leaf),
                                  .range = ids_between(10 * leaf, 10 * leaf + 10)});
  return fingerprint;
}

std::vector<Column> text_columns(std::initializer_list<const char*> names) {
  std::vector<Column> columns;
  for (const char* name : names) columns.push_back({.name = name, .type = {.oid = type_oid::kText}});
  return columns;
}

class DoubtsTest : public ::testing::Test {
 protected:
  Doubts doubts(const std::set<Oid>& harmless = {}) const {
    return find_doubts(before_, now_, harmless, notes_);
  }
  bool doubts_all() const { return doubts().any() && doubts().ranges.empty(); }

  Fingerprint before_ = users_fingerprint(), now_ = before_;
  Notes notes_;
};

TEST_F(DoubtsTest, ANullableColumnIsHarmlessUnlessTheTableIsRewritten) {
  add_text_column(now_, "added");
  EXPECT_FALSE(doubts().any());

  now_.leaves[0].file = 300;
  EXPECT_THAT(doubts({101}).reason, HasSubstr("added"));
}

TEST_F(DoubtsTest, AColumnThatIsLeftOutMayChange) {
  before_.columns[2].is_selected = false;
  now_.columns.pop_back();

  EXPECT_FALSE(doubts().any());
}

TEST_F(DoubtsTest, AColumnThatIsTakenInNeedsACopy) {
  before_.columns[2].is_selected = false;

  EXPECT_TRUE(doubts_all());
}

TEST_F(DoubtsTest, ANewFileDoubtsItsRangeUnlessItHasOldRows) {
  now_.leaves[1].file = 300;

  EXPECT_THAT(doubts().ranges, ElementsAre(ids_between(10, 20)));
  EXPECT_FALSE(doubts({102}).any());
}

TEST_F(DoubtsTest, NeighbouringRangesAreJoinedInAnyOrder) {
  std::swap(before_.leaves[1].range, before_.leaves[2].range);
  now_.leaves.clear();

  EXPECT_THAT(doubts().ranges, ElementsAre(ids_between(0, 30)));
}

TEST_F(DoubtsTest, ALeafWithoutARangeDoubtsAllRows) {
  now_.leaves[0].file = 300;
  now_.leaves.push_back({.oid = 110, .file = 310});

  EXPECT_TRUE(doubts_all());
}

TEST_F(DoubtsTest, AnEmptyNewLeafIsDoubtedOnlyIfEventsHaveShownIt) {
  now_.leaves.push_back({.oid = 110, .file = 310, .range = ids_between(50, 60)});
  EXPECT_FALSE(doubts({110}).any());

  notes_.leaves.push_back(110);
  EXPECT_THAT(doubts({110}).ranges, ElementsAre(ids_between(50, 60)));
}

TEST_F(DoubtsTest, NotedColumnsMustBeginThoseOfTheTable) {
  notes_.columns = {NotedColumns::of(text_columns({"id", "name"}))};
  EXPECT_FALSE(doubts().any());

  notes_.columns = {NotedColumns::of(text_columns({"id", "name", "secret", "dropped"}))};
  EXPECT_TRUE(doubts_all());
}

TEST_F(DoubtsTest, AColumnThatIsAddedTwiceIsDoubtedIfEventsHaveShownIt) {
  ++now_.last_column;
  add_text_column(now_, "added");
  EXPECT_FALSE(doubts().any());

  notes_.columns = {NotedColumns::of(text_columns({"id", "name", "secret", "added"}))};
  EXPECT_TRUE(doubts_all());
}

TEST_F(DoubtsTest, TooManyNotesDoubtAllRows) {
  for (std::uint64_t id = 0; id <= 1'000; ++id) {
    now_.labels.push_back({.id = id});
    notes_.add({.labels = {id}});
  }

  EXPECT_TRUE(doubts_all());
}

TEST(Repairs, RangesWaitInOrderAndAllRowsReplaceThem) {
  FollowedTable table{.table = "public.users", .queue = "users", .key = "id integer"};
  table.add_repairs({.reason = "one", .ranges = {ids_between(0, 10), ids_between(20, 30)}}, 5, 9'000, 1);
  EXPECT_EQ(table.copy.value().repair.value().gen, 9U);
  EXPECT_EQ(table.gen.value(), 10U);

  table.finish_copy();
  EXPECT_EQ(table.copy.value().repair.value().range, ids_between(20, 30));

  // The clock has gone back.
  table.add_repairs({.reason = "two", .ranges = {ids_between(40, 50)}}, 6, 1'000, 1);
  table.add_repairs({.reason = "three"}, 7, 1'000, 1);
  EXPECT_EQ(table.copy.value().repair.value().gen, 12U);

  table.finish_copy();
  EXPECT_FALSE(table.copy.has_value());
}

class LeftOutTest : public ::testing::Test {
 protected:
  LeftOutTest() { select_columns(known_, table_); }

  std::vector<std::string> shown(std::initializer_list<const char*> published) const {
    const auto streamed =
        StreamedTable::of(table_, text_columns(published), std::vector<std::string>{"id"}, known_, ahead_);
    std::vector<std::string> names;
    for (const Column& column : streamed.value().format().columns()) names.push_back(column.name);
    return names;
  }

  SourceTable table_{.table = {.schema = "public", .name = "users"}, .queue = "users", .exclude = {"secret"}};
  Fingerprint known_ = users_fingerprint(), ahead_ = known_;
};

TEST_F(LeftOutTest, ANewColumnIsShownIfItCannotBeTheSecret) {
  EXPECT_THAT(shown({"id", "name", "secret", "added"}), ElementsAre("id", "name", "added"));
  EXPECT_THAT(shown({"id", "name"}), ElementsAre("id", "name"));
}

TEST_F(LeftOutTest, TheSecretIsWithheldUnderAnotherName) {
  EXPECT_THAT(shown({"id", "name", "renamed"}), ElementsAre("id", "name"));
  EXPECT_THAT(shown({"id", "name", "renamed", "secret"}), ElementsAre("id", "name"));
  EXPECT_THAT(shown({"id", "secret", "name"}), ElementsAre("id"));
}

TEST_F(LeftOutTest, TheSecretIsWithheldUnderTheNameOfADroppedColumn) {
  ahead_.columns.erase(ahead_.columns.begin() + 1);
  ahead_.columns[1].name = "name";
  EXPECT_THAT(shown({"id", "name"}), ElementsAre("id"));

  add_text_column(ahead_, "secret");
  EXPECT_THAT(shown({"id", "name", "secret"}), ElementsAre("id"));
}

TEST_F(LeftOutTest, DroppingTheSecretWithholdsNothing) {
  ahead_.columns.pop_back();

  EXPECT_THAT(shown({"id", "name"}), ElementsAre("id", "name"));
}

TEST_F(LeftOutTest, TheSecretIsWithheldUnderItsOldNameOnceTheDocumentHasTheNewOne) {
  table_.exclude = {"renamed"};

  EXPECT_THAT(shown({"id", "name", "secret"}), ElementsAre("id", "name"));
}

TEST_F(LeftOutTest, ARenameOfAListedColumnStopsTheSource) {
  table_ = {.table = table_.table, .queue = "users", .columns = {"id", "name"}};
  select_columns(known_, table_);
  ahead_.columns[1].name = "renamed";
  select_columns(ahead_, table_);

  EXPECT_EQ(check_selection_is_kept(table_, known_, ahead_).error().code, Code::columns);
}

TEST_F(LeftOutTest, ARenameStopsTheSourceUntilTheDocumentChanges) {
  Fingerprint now = users_fingerprint();
  now.columns[2].name = "renamed";
  select_columns(now, table_);
  EXPECT_EQ(check_selection_is_kept(table_, known_, now).error().code, Code::columns);

  table_.exclude = {"renamed"};
  select_columns(now, table_);
  EXPECT_TRUE(check_selection_is_kept(table_, known_, now));
  EXPECT_THAT(find_doubts(known_, now, {}, {}).reason, IsEmpty());
}

}  // namespace
}  // namespace queen::postgres
