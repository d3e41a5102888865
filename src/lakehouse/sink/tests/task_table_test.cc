// The Iceberg table of a queue task: commits, crashes, changes of owner, adoption and changes of settings.
#include "s3/digests.h"
#include "sink/tests/support/table_fixture.h"

namespace queen::sink::test::task_table_test {
namespace {

using iceberg::Partitioning;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using Request = s3::MemoryObjectStore::Kind;

const s3::S3Error kDenied{.failure = s3::Failure::status,
                          .retriable = false,
                          .status = 403,
                          .s3_code = "",
                          .message = "denied",
                          .retry_after_us = {}};

std::uint64_t records_of(const queen::test::TableReport& table) {
  return table.metadata.snapshots.empty() ? 0 : table.metadata.snapshots.back().total.records;
}

std::string key_of(const std::string& location) {
  return iceberg::key_of(location, "lake").value();
}

TEST(QueueTable, EachWindowIsOneSnapshotAndNeedsNoListing) {
  TableEnv env;
  Node node(env, quick_node(), table_unit());
  env.commit_windows(1);
  const auto listings = env.store.calls(Request::list);
  env.commit_windows(8);
  const auto table = env.check_table();
  EXPECT_EQ(table.metadata.snapshots.size(), 9U);
  EXPECT_EQ(table.manifests.size(), 2U) << "the first eight are merged";
  EXPECT_EQ(records_of(table), 18U);
  EXPECT_EQ(env.store.calls(Request::list), listings);
  EXPECT_EQ(env.hint(), env.pointer().table);
  EXPECT_EQ(node.row().table->metadata, env.pointer().table);
}

TEST(QueueTable, EveryCrashPointShowsWholeWindowsAndRecovers) {
  for (const CrashPoint point : {CrashPoint::after_intent, CrashPoint::mid_upload, CrashPoint::after_upload,
                                 CrashPoint::before_commit, CrashPoint::after_commit}) {
    SCOPED_TRACE(name_of(point));
    TableEnv env;
    env.run_windows(1, table_unit());
    const std::string first = env.pointer().table;
    env.crash_at(point);
    EXPECT_EQ(records_of(env.check_table()), point == CrashPoint::after_commit ? 4U : 2U);
    EXPECT_EQ(env.hint(), first);
    Node node(env, quick_node(), table_unit());
    ASSERT_TRUE(env.wait_for_snapshot(2));
    EXPECT_EQ(records_of(env.check_table()), 4U);
    EXPECT_EQ(env.hint(), env.pointer().table);
  }
}

TEST(QueueTable, StaleOwnerUploadsItsMetadataButCannotCommitIt) {
  TableEnv env;
  NodeSettings slow = quick_node();
  slow.lease_ttl_us = 600 * kSecond;
  Node first(env, slow, table_unit());
  env.commit_windows(1);
  const std::string before = env.pointer().table;
  env.store.delay(kSecond);
  env.push();
  ASSERT_TRUE(env.run_until([&] { return first.row().state == QueueState::commit; }));
  env.broker.rows.erase(lease_key("default", kQueue));
  ASSERT_TRUE(env.run_until([&] { return first.row().state == QueueState::fenced; }));
  EXPECT_EQ(env.pointer().table, before);
  EXPECT_EQ(env.hint(), before);

  slow.instance = "node-2@b";
  UnitSettings daily = table_unit();
  daily.align = Align::day;
  Node second(env, slow, daily);
  ASSERT_TRUE(env.wait_for_snapshot(2));
  EXPECT_EQ(records_of(env.check_table()), 4U);
  const auto of_second_window = [](const auto& object) {
    return object.first.ends_with(".metadata.json") && iceberg::snapshot_of(object.first) == 2U;
  };
  EXPECT_EQ(std::ranges::count_if(env.store.objects(), of_second_window), 2);
}

TEST(QueueTable, HintThatALateRequestPutsBackIsRepaired) {
  TableEnv env;
  env.run_windows(1, table_unit());
  const iceberg::File old_hint = iceberg::make_version_hint(env.pointer().table);
  Node node(env, quick_node(), table_unit());
  env.commit_windows(1);
  env.store.insert(key_of(old_hint.location), old_hint.content);
  env.run_for(quick_node().redo_wait_us);
  EXPECT_EQ(env.hint(), env.pointer().table);
}

TEST(QueueTable, RedoByAnotherBuildKeepsTheObjectsAndMakesEveryLaterRedoWait) {
  TableEnv env;
  env.crash_at(CrashPoint::mid_upload);
  const std::string key = intent_key("default", kQueue);
  Intent intent = parse_intent(env.broker.live(key)->value).value();
  const std::string own_writer = std::exchange(intent.writer, "another build");
  env.broker.force_put(key, encode(intent));
  env.crash_at(CrashPoint::after_upload);
  intent = parse_intent(env.broker.live(key)->value).value();
  ASSERT_TRUE(intent.details.other_writer);

  // The intent's own build takes over, while the manifest of the other is still in flight.
  intent.writer = own_writer;
  env.broker.force_put(key, encode(intent));
  env.store.erase(manifest_key(env.path(), 1));
  Node node(env, quick_node(), table_unit());
  env.run_for(quick_node().redo_wait_us - kSecond);
  EXPECT_EQ(env.committed_k(), 0U);
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() > 0; }));
  EXPECT_EQ(env.check_table().files.at(0).columns.size(), 5U) << "the statistics of a kept object";
}

TEST(QueueTable, RedoWithOtherLibrariesCommitsTheBytesOfALateUpload) {
  for (const auto& [layout, after_wait] : {std::pair(Layout::merged, false),
                                           {Layout::per_partition, false},
                                           {Layout::merged, true},
                                           {Layout::per_partition, true}}) {
    TableEnv env;
    UnitSettings unit = table_unit();
    unit.layout = layout;
    // The first owner encodes other bytes, and its intent differs from the second's only in the libraries.
    const std::string version = std::exchange(env.version, "0.1.0-other");
    env.crash_at(CrashPoint::mid_upload, unit);
    env.version = version;
    const std::string row = intent_key("default", kQueue);
    Intent intent = parse_intent(env.broker.live(row)->value).value();
    intent.writer = lake::writer_string(unit.kind, version);
    intent.writer.insert(intent.writer.find(", protobuf"), ".1");
    env.broker.force_put(row, encode(intent));

    const auto [key, late] = *env.data_objects().begin();
    env.store.erase(key);
    Node node(env, quick_node(), unit);
    env.run_for(quick_node().redo_wait_us - kSecond);
    if (after_wait) {  // and just before the second owner's upload
      env.store.delay(kSecond / 2);
      const std::uint64_t puts = env.store.calls(Request::put);
      ASSERT_TRUE(env.run_until([&] { return env.store.calls(Request::put) > puts; }));
      ASSERT_FALSE(env.store.object(key));
      env.store.delay(0);
    }
    env.store.insert(key, late);
    if (after_wait) env.run_for(quick_node().lease_ttl_us + quick_node().redo_wait_us);
    ASSERT_TRUE(env.wait_for_snapshot(1));
    EXPECT_EQ(env.store.object(key), late);
    EXPECT_EQ(env.manifest(1).objects.at(0).bytes, late.size());
    EXPECT_EQ(env.manifest(1).objects.at(0).sha256, s3::sha256_hex(late));
    EXPECT_EQ(records_of(env.check_table()), 2U);
  }
}

TEST(QueueTable, StaleOwnerDoesNotOverwriteTheObjectOfItsSuccessor) {
  TableEnv env;
  env.crash_at(CrashPoint::mid_upload);
  const std::string key = env.data_objects().begin()->first;
  env.store.erase(key);
  env.store.delay(kSecond);
  const std::uint64_t puts = env.store.calls(Request::put);
  NodeSettings slow = quick_node();
  slow.lease_ttl_us = 600 * kSecond;
  Node stale(env, slow, table_unit());
  ASSERT_TRUE(env.run_until([&] { return env.store.calls(Request::put) > puts; }));
  ASSERT_FALSE(env.store.object(key));
  env.broker.rows.erase(lease_key("default", kQueue));
  env.store.insert(key, "the successor's bytes");
  ASSERT_TRUE(env.run_until([&] { return stale.row().state == QueueState::fenced; }));
  EXPECT_EQ(env.store.object(key), "the successor's bytes");
}

TEST(QueueTable, IdleQueueAdoptsItsParquetWindowsAndReportsTheOthers) {
  TableEnv env;
  env.run_windows(1, table_unit(TableFormat::none));
  env.run_windows(2, quick_unit());
  env.run_windows(2, table_unit(TableFormat::none));
  env.store.erase(env.manifest(4).objects.at(0).key);
  Committed before = env.pointer();
  EXPECT_EQ(before.table, "");

  Node node(env, quick_node(), table_unit());
  ASSERT_TRUE(env.wait_for_snapshot(5));
  EXPECT_EQ(records_of(env.check_table()), 4U);
  EXPECT_EQ(node.row().table->windows_omitted, 3U);
  before.table = env.hint();
  EXPECT_EQ(env.pointer(), before);
}

TEST(QueueTable, WindowsAreCommittedDuringALongAdoption) {
  TableEnv env;
  env.run_windows(12, table_unit(TableFormat::none));
  env.store.delay(kSecond);
  env.push();
  Node node(env, quick_node(), table_unit());
  ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 13; }));
  EXPECT_EQ(env.pointer().table, "");
  ASSERT_TRUE(env.wait_for_snapshot(13));
  EXPECT_EQ(records_of(env.check_table()), 26U);
}

TEST(QueueTable, TurnedOffAndOnItCatchesUpWithTheSameTable) {
  TableEnv env;
  env.run_windows(2, table_unit());
  const std::string uuid = env.check_table().metadata.uuid;
  env.run_windows(2, table_unit(TableFormat::none));
  EXPECT_EQ(records_of(env.check_table()), 4U);
  env.run_windows(1, table_unit());
  const auto table = env.check_table();
  EXPECT_EQ(records_of(table), 10U);
  EXPECT_EQ(table.metadata.uuid, uuid);
}

TEST(QueueTable, ContinuesUnderAnotherPrefixAndAlignment) {
  TableEnv env;
  env.run_windows(1, table_unit());
  env.crash_at(CrashPoint::mid_upload);
  UnitSettings unit = table_unit();
  unit.prefix = "moved";
  unit.align = Align::none;
  env.run_windows(2, unit);
  const auto table = env.check_table();
  EXPECT_EQ(records_of(table), 8U);
  EXPECT_THAT(table.metadata.location, HasSubstr("s3://lake/moved/"));
  EXPECT_THAT(table.metadata.specs, ElementsAre(Partitioning::none, Partitioning::hour));
}

TEST(QueueTable, IdleQueueMovesItsTableToAnotherPrefixAndWritesNothingElsewhere) {
  TableEnv env;
  env.run_windows(2, table_unit());
  const auto before = env.check_table();
  const auto earlier_puts = env.store.puts().size();
  UnitSettings unit = table_unit();
  unit.prefix = "moved";
  const Node node(env, quick_node(), unit);
  ASSERT_TRUE(env.run_until([&] { return env.pointer().table.starts_with("s3://lake/moved/"); }));
  env.run_for(quick_node().redo_wait_us + kSecond);
  const auto moved = env.check_table();
  auto expected = before.metadata.snapshots;
  expected.back().manifest_list = moved.metadata.snapshots.back().manifest_list;
  EXPECT_EQ(moved.metadata.snapshots, expected);
  EXPECT_THAT(expected.back().manifest_list, HasSubstr("s3://lake/moved/"));
  const iceberg::File hint = iceberg::make_version_hint(env.pointer().table);
  EXPECT_EQ(env.store.object(key_of(hint.location)), hint.content);
  const auto puts = env.store.puts();
  for (auto i = earlier_puts; i < puts.size(); ++i)
    EXPECT_TRUE(puts[i].key.starts_with("moved/")) << puts[i].key;
}

TEST(QueueTable, AdoptionDoesNotParseATenantsManifestThatExceedsTheMemoryLimit) {
  TableEnv env;
  env.run_windows(2, table_unit(TableFormat::none));
  env.store.insert(manifest_key(env.path(), 1), Bytes(kMiB, '['));
  UnitSettings unit = table_unit();
  unit.untrusted_endpoint = true;
  NodeSettings small = quick_node();
  small.memory_bytes = 64 * kMiB;
  Node node(env, small, unit);
  ASSERT_TRUE(env.run_until([&] { return node.row().table && !node.row().table->error.empty(); }));
  EXPECT_THAT(node.row().table->error, HasSubstr("exceeds the size limit"));
}

TEST(QueueTable, AnotherBucketGetsANewTableOfItsOwnWindows) {
  TableEnv env;
  env.run_windows(2, table_unit());
  for (const auto& [key, body] : env.store.objects()) env.store.erase(key);
  UnitSettings unit = table_unit();
  unit.bucket = "other";
  env.run_windows(1, unit);
  const auto table = env.check_table("other");
  EXPECT_EQ(records_of(table), 2U);
  EXPECT_EQ(table.metadata.windows_omitted, 2U);
}

TEST(QueueTable, AnotherBucketIsStillAcceptedAfterACrashInItsFirstWindow) {
  TableEnv env;
  UnitSettings earlier = table_unit();
  earlier.bucket = "earlier";
  env.run_windows(2, earlier);
  for (const auto& [key, body] : env.store.objects()) env.store.erase(key);
  env.crash_at(CrashPoint::after_upload);
  const Node node(env, quick_node(), table_unit());
  EXPECT_TRUE(env.wait_for_snapshot(3));
}

TEST(QueueTable, IsNotReplacedWhileTheLastWindowIsMissing) {
  for (const bool put_back : {true, false}) {
    TableEnv env;
    const Node node(env, quick_node(), table_unit());
    env.commit_windows(7);
    const Committed before = env.pointer();
    const auto objects = env.store.objects();
    for (const auto& [key, body] : objects) env.store.erase(key);
    env.push();  // the eighth window merges manifests
    ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::failed; }));
    EXPECT_THAT(node.row().last_error->message, HasSubstr("it lacks lake/" + before.manifest));
    env.run_for(150 * kSecond);
    EXPECT_EQ(env.pointer(), before);
    EXPECT_FALSE(node.snapshot().health.ok);
    if (put_back) {
      for (const auto& [key, body] : objects) env.store.insert(key, body);
    } else {
      env.broker.force_put(continue_key("default", kQueue), "null");
    }
    env.run_for(90 * kSecond);
    EXPECT_EQ(records_of(env.check_table()), put_back ? 16U : 2U);
    EXPECT_EQ(node.snapshot().health.ok, put_back);
    EXPECT_EQ(env.broker.live(unknown_loss_key("default", kQueue)) ? 1 : 0, put_back ? 0 : 1);
  }
}

TEST(QueueTable, NoWindowCommitsInACopyThatIsPutBackDuringItsUpload) {
  for (const UnitSettings& unit : {quick_unit(), table_unit()}) {
    for (const int windows_behind : {0, 1}) {
      TableEnv env;
      const Node node(env, quick_node(), unit);
      env.commit_windows(2 - windows_behind);
      const auto older = env.store.objects();
      env.commit_windows(windows_behind);
      const auto current = env.store.objects();
      env.store.delay(kSecond);
      env.push();
      ASSERT_TRUE(env.run_until([&] { return env.data_objects().size() == 3; }));
      env.put_back(older);
      ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::failed; }));
      EXPECT_THAT(node.row().last_error->message,
                  HasSubstr(windows_behind > 0 ? "is behind" : "was removed"));
      EXPECT_EQ(env.committed_k(), 2U);
      if (windows_behind > 0) env.put_back(current);
      ASSERT_TRUE(env.run_until([&] { return env.committed_k() == 3; }));
      EXPECT_EQ(env.data_objects().size(), 3U);
      EXPECT_EQ(env.pointer().records, 2U);
    }
  }
}

TEST(QueueTable, IsRebuiltIfAFileIsMissingOrDamaged) {
  for (const int damage : {0, 1, 2}) {
    TableEnv env;
    env.run_windows(7, table_unit());
    const auto before = env.check_table();
    if (damage == 0) env.store.erase(key_of(env.pointer().table));
    if (damage == 1) env.store.insert(key_of(before.metadata.snapshots.back().manifest_list), "Obj");
    if (damage == 2) env.store.erase(key_of(before.manifests.at(3).location));  // noticed by the next merge
    env.run_windows(1, table_unit());
    const auto after = env.check_table();
    EXPECT_EQ(records_of(after), 16U) << damage;
    EXPECT_NE(after.metadata.uuid, before.metadata.uuid);
    EXPECT_EQ(env.hint(), env.pointer().table);
  }
}

TEST(QueueTable, PointerToTheTableOfAnotherTenantIsNotFollowed) {
  TableEnv env;
  env.run_windows(1, table_unit());
  Committed pointer = env.pointer();
  const Bytes metadata = env.store.object(key_of(pointer.table)).value();
  pointer.table.replace(pointer.table.find("tenant=t"), 8, "tenant=u");
  env.store.insert(key_of(pointer.table), metadata);
  env.broker.force_put(committed_key("default", kQueue), encode(pointer));
  env.run_windows(1, table_unit());
  EXPECT_EQ(records_of(env.check_table()), 4U);
  for (const auto& put : env.store.puts()) EXPECT_THAT(put.key, HasSubstr("tenant=t/"));
}

TEST(QueueTable, AdoptionThatIsDeniedIsReportedAndRetriedWhileMirroringGoesOn) {
  TableEnv env;
  env.run_windows(2, table_unit(TableFormat::none));
  env.broker.latency_us = kSecond;
  Node node(env, quick_node(), table_unit());
  ASSERT_TRUE(env.run_until([&] { return node.row().state == QueueState::filling; }));
  env.store.fail_next(Request::get, 1, kDenied);
  env.commit_windows(1);
  EXPECT_THAT(node.row().table->error, HasSubstr("denied"));
  EXPECT_EQ(env.pointer().table, "");
  ASSERT_TRUE(env.wait_for_snapshot(3));
  EXPECT_EQ(node.row().table->error, "");
  EXPECT_EQ(records_of(env.check_table()), 6U);
}

TEST(QueueTable, DeletedQueueIsAdoptedAndItsSuccessorContinuesTheTable) {
  TableEnv env;
  env.run_windows(4, table_unit(TableFormat::none));
  env.broker.queues.erase(kQueue);
  env.store.delay(kSecond);
  Node node(env, quick_node(), table_unit());
  ASSERT_TRUE(env.wait_for_snapshot(4));
  env.run_for(10 * kSecond);
  const auto puts = env.store.puts().size();
  env.run_for(60 * kSecond);
  EXPECT_EQ(env.store.puts().size(), puts) << "a missing queue is polled, but nothing is written";
  env.broker.at(kQueue).make("unused");  // gives the partitions other ids than before
  env.broker.at(kQueue).make("unused too");
  env.commit_windows(1);
  EXPECT_EQ(records_of(env.check_table()), 10U);
}

}  // namespace
}  // namespace queen::sink::test::task_table_test
