// The typed columns and message columns of a queue task.
#include "base/message_content.h"
#include "sink/tests/support/table_fixture.h"

namespace queen::sink::test::task_columns_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

const lake::Column kCount{"n", "/n", lake::ColumnType::int64};
const lake::Column kWhen{"at", "/at", lake::ColumnType::timestamp};

void set_columns(TableEnv& env, const lake::Columns& columns) {
  env.broker.force_put(columns_key(kQueue), encode_columns_document(columns));
}

TEST(QueueColumns, AddedColumnsBecomeNewSchemasAndMisfitsAreCounted) {
  TableEnv env;
  Node node(env, quick_node(), table_unit());
  env.commit_windows(1);
  set_columns(env, {kCount});
  env.commit_windows(1);
  set_columns(env, {kCount, kWhen});
  env.push(R"({"n":2,"at":"yesterday"})");
  env.commit_windows(1);

  const auto table = env.check_table();
  EXPECT_EQ(table.metadata.fields, iceberg::fields_of({kCount, kWhen}));
  for (const iceberg::Snapshot& snapshot : table.metadata.snapshots)
    EXPECT_EQ(snapshot.schema_id, snapshot.id - 1);
  const lake::ColumnStatistics& counts = table.files.at(2).columns.at(5);
  EXPECT_EQ(load_le<std::int64_t>(counts.upper_bound.value().data()), 2);
  EXPECT_THAT(env.manifest(3).misfits, ElementsAre(::testing::Pair(lake::typed_field_id(1), 2)));
  EXPECT_EQ(node.row().misfits, 2U);
  EXPECT_EQ(node.counters().queues.at(kQueue).misfits, 2U);
}

TEST(QueueColumns, MisfitsAreThoseInTheFilesWhateverTheirColumnIsNow) {
  TableEnv env;
  const auto commit_with = [&](const lake::Columns& wanted) {
    set_columns(
        env, env.committed_k() == 0 ? wanted : lake::evolve_columns(env.pointer().columns, wanted).value());
    env.run_windows(1, table_unit());
    return env.pointer().misfits.counts_for(env.pointer().columns);
  };
  EXPECT_THAT(commit_with({kCount, {"at", "/n", kWhen.type}}), ElementsAre(0, 2));
  EXPECT_THAT(commit_with({{"time", "/n", kWhen.type}}), ElementsAre(4));
  EXPECT_THAT(commit_with({{"time", "/time", kWhen.type}, kCount}), ElementsAre(4, 0));
  commit_with({});
  std::vector<std::size_t> schemas;
  const iceberg::TableMetadata table = env.check_table().metadata;
  for (const iceberg::Snapshot& snapshot : table.snapshots) schemas.push_back(snapshot.schema_id);
  EXPECT_THAT(schemas, ElementsAre(2, 1001, 2002, 3000));
  EXPECT_EQ(*table.fields_for(2002), iceberg::fields_of(env.manifest(3).columns));
}

TEST(QueueColumns, RedoUsesTheColumnsOfTheIntent) {
  TableEnv env;
  set_columns(env, {kCount});
  env.crash_at(CrashPoint::mid_upload);
  set_columns(env, {kCount, kWhen});
  Node node(env, quick_node(), table_unit());
  ASSERT_TRUE(env.wait_for_snapshot(1));
  EXPECT_THAT(env.pointer().columns, ElementsAre(kCount));
  env.commit_windows(1);
  EXPECT_EQ(env.check_table().metadata.fields.size(), 2U);
}

TEST(QueueColumns, MessageColumnsBeginWithTheirFirstUseAndStay) {
  TableEnv env;
  Bytes replay;
  append_header(replay, {kReplayHeader, "t1"});
  env.push(MessageContent{.value = "1", .headers = {replay}}.encode());
  env.run_windows(1, table_unit());
  env.push(MessageContent{.key = "k"}.encode());
  env.crash_at(CrashPoint::mid_upload);
  {
    const Node node(env, quick_node(), table_unit());
    ASSERT_TRUE(env.wait_for_snapshot(2));
  }
  set_columns(env, {kCount});
  env.run_windows(1, table_unit());
  std::vector<std::size_t> schemas;
  for (const auto table = env.check_table(); const iceberg::Snapshot& snapshot : table.metadata.snapshots)
    schemas.push_back(snapshot.schema_id);
  EXPECT_THAT(schemas, ElementsAre(0, 100, 101));
  EXPECT_EQ(env.manifest(1).objects.at(0).statistics.back().field_id, lake::kPayloadFieldId);
  EXPECT_EQ(env.manifest(3).objects.at(0).statistics.back().field_id, lake::kTimestampFieldId);
}

TEST(QueueColumns, DocumentThatIsInvalidOrDoesNotAppendIsIgnoredWithAWarning) {
  TableEnv env;
  set_columns(env, {kCount});
  env.run_windows(1, table_unit());
  env.run_windows(1, quick_unit());  // the columns outlast a JSONL window
  Node node(env, quick_node(), table_unit());
  for (const std::string& document :
       {std::string("7"), encode_columns_document({kWhen}), encode_columns_document({})}) {
    env.broker.force_put(columns_key(kQueue), document);
    env.commit_windows(1);
    EXPECT_THAT(node.row().columns_warning, HasSubstr("columns:rides is ignored")) << document;
    EXPECT_THAT(env.manifest(env.committed_k()).columns, ElementsAre(kCount));
  }
  set_columns(env, {kCount, kWhen});
  env.commit_windows(1);
  EXPECT_EQ(node.row().columns_warning, "");
  EXPECT_EQ(env.check_table().metadata.fields.size(), 2U);
}

TEST(QueueColumns, IntentWithAnUnknownTypeStopsTheQueueNamingIt) {
  TableEnv env;
  env.crash_at(CrashPoint::after_intent);
  const std::string key = intent_key("default", kQueue);
  Intent intent = parse_intent(env.broker.live(key)->value).value();
  intent.columns = R"([{"name":"place","pointer":"/p","type":"geometry"}])";
  env.broker.force_put(key, encode(intent));
  Node node(env, quick_node(), table_unit());
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::failed; }));
  EXPECT_THAT(node.row().last_error->message, HasSubstr("cannot write the columns"));
}

TEST(QueueColumns, DocumentMustFitInAnIntent) {
  lake::Columns columns;
  for (std::size_t i = 0; i < lake::kColumnsMax; ++i)
    columns.push_back({fmt::format("c{}", i), fmt::format("/{:x>{}}", i, lake::kPointerBytesMax - 1)});
  EXPECT_EQ(parse_columns_document(encode_columns_document(columns)).value(), columns);
  for (lake::Column& column : columns) std::ranges::replace(column.pointer, 'x', '"');
  EXPECT_THAT(parse_columns_document(encode_columns_document(columns)).error().what,
              HasSubstr("the limit is 32768"));
}

}  // namespace
}  // namespace queen::sink::test::task_columns_test
