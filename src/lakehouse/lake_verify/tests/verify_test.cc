// Checks that a valid lake passes and that each corruption is reported with the expected reason.
#include "lake_verify/verify.h"

#include <gtest/gtest.h>

#include "lake_verify/log_comparison.h"
#include "lake_verify/tests/sample_log.h"

namespace queen::lake_tools::verify_test {
namespace {

using Reasons = std::set<std::string>;

Reasons reasons_of(const Result<LakeReport>& report) {
  Reasons out;
  if (!report) return {"error: " + report.error().what};
  for (const LakeFinding& finding : report->findings.kept()) out.insert(finding.reason);
  return out;
}

Reasons reasons(SampleLake& lake, std::optional<sink::Align> align = std::nullopt) {
  return reasons_of(verify_lake(lake.bucket, {"default", align, nullptr}));
}

Reasons reasons_with_log(SampleLake& lake, BrokerLog& log) {
  return reasons_of(verify_lake(lake.bucket, {"default", std::nullopt, &log}));
}

// Changes one record of the lake and verifies it against the unchanged log.
template <class Change>
Reasons changed(std::uint64_t k, std::size_t at, const Change& change) {
  auto windows = sample_windows();
  change(windows[k - 1].records[at]);
  SampleLake lake(windows);
  SampleLog log(lake);
  return reasons_with_log(lake, log);
}

TEST(LakeVerify, AcceptsValidLake) {
  SampleLake lake;
  const auto report = verify_lake(lake.bucket, {"default", std::nullopt, nullptr});
  ASSERT_TRUE(report) << report.error().what;
  EXPECT_EQ(reasons_of(report), Reasons());
  EXPECT_EQ(report->windows, 3U);
  EXPECT_EQ(report->records, 6U);
  EXPECT_EQ(report->begin, kHour);
  EXPECT_EQ(report->end, kHour + 3'600'001'000);
}

TEST(LakeVerify, ComparesEveryRecordThatTheLogStillHas) {
  SampleLake lake;
  SampleLog log(lake);
  log.log_start["a"] = 2;
  const auto report = verify_lake(lake.bucket, {"default", sink::Align::hour, &log});
  ASSERT_TRUE(report) << report.error().what;
  EXPECT_EQ(reasons_of(report), Reasons());
  EXPECT_EQ(report->compared, 4U);
  EXPECT_EQ(report->windows_committed, 3U);
}

TEST(LakeVerify, FetchesARecordOnceAlthoughOtherPartitionsComeBetween) {
  SampleLog log(std::vector<SampleWindow>{});
  for (const char* partition : {"a", "b"}) log.records[partition] = {{0, "t", 1, "{}"}, {1, "t", 2, "{}"}};
  LakeFindings findings;
  LakeComparator comparator(log, log.partitions().value(), {}, findings);

  for (const std::uint64_t offset : {0U, 1U})
    for (const char* partition : {"a", "b"})
      ASSERT_TRUE(comparator.add_record(offset + 1, {partition, offset, "t", offset == 0 ? 1 : 2, "{}"}));
  EXPECT_EQ(comparator.compared(), 4U);
  EXPECT_FALSE(findings.any());
  EXPECT_EQ(log.fetches, 2U);
}

TEST(LakeVerify, AcceptsValidParquetLake) {
  SampleLake lake(sample_windows(), {lake::Format::parquet, lake::Codec::zstd});
  SampleLog log(lake);
  EXPECT_EQ(reasons_with_log(lake, log), Reasons());
}

TEST(LakeVerify, ReportsPayloadMismatch) {
  EXPECT_EQ(changed(1, 0, [](auto& record) { record.payload = "{\"n\":42.0}"; }), Reasons{"payload"});
}

TEST(LakeVerify, ComparesEveryPartOfTheContent) {
  const auto agree = [](const MessageContent& mirrored, const MessageContent& logged) {
    auto windows = sample_windows();
    windows[0].records[0].payload = mirrored.encode();
    SampleLake lake(windows, {lake::Format::parquet, lake::Codec::zstd});
    SampleLog log(lake);
    log.records["a"][0].payload = logged.encode();
    return reasons_with_log(lake, log).empty();
  };
  Bytes header, replay;
  append_header(header, {"h", "1"});
  append_header(replay, {kReplayHeader, "t"});
  const MessageContent contents[] = {{},
                                     {.binary = true},
                                     {.value = "\n", .binary = true},
                                     {.value = " ", .binary = true},
                                     {.key = ""},
                                     {.timestamp_ms = 0},
                                     {.headers = {header}}};
  for (const MessageContent& mirrored : contents)
    for (const MessageContent& logged : contents) EXPECT_EQ(agree(mirrored, logged), mirrored == logged);
  EXPECT_TRUE(agree({}, {.headers = {replay}}));
}

TEST(LakeVerify, ReportsTransactionIdMismatch) {
  EXPECT_EQ(changed(1, 0, [](auto& record) { record.transaction_id = "other"; }), Reasons{"transactionId"});
}

TEST(LakeVerify, ReportsTimestampMismatch) {
  EXPECT_EQ(changed(1, 1, [](auto& record) { record.ts += 5; }), Reasons{"ts"});
  EXPECT_EQ(changed(3, 0, [](auto& record) { record.ts = kHour + 3'600'001'000; }), Reasons{"ts"});
}

TEST(LakeVerify, ReportsDuplicateRecord) {
  auto windows = sample_windows();
  windows[0].records.insert(windows[0].records.begin(), windows[0].records[0]);
  SampleLake lake(windows);
  EXPECT_EQ(reasons(lake), Reasons{"duplicate"});
}

TEST(LakeVerify, ReportsDuplicateAcrossWindows) {
  auto windows = sample_windows();
  windows[1].records.insert(windows[1].records.begin(), windows[0].records[1]);
  SampleLake lake(windows);
  EXPECT_EQ(reasons(lake), (Reasons{"duplicate", "ts"}));
}

TEST(LakeVerify, ReportsOffsetGapWithoutBroker) {
  auto windows = sample_windows();
  windows[0].records.erase(windows[0].records.begin() + 1);
  SampleLake lake(windows);
  EXPECT_EQ(reasons(lake), Reasons{"missing"});
}

TEST(LakeVerify, ReportsMissingRecords) {
  for (const auto& [window, at] : {std::pair(0, 0), std::pair(0, 2), std::pair(2, 0)}) {
    auto windows = sample_windows();
    windows[window].records.erase(windows[window].records.begin() + at);
    SampleLake lake(windows);
    SampleLog log(lake);
    EXPECT_EQ(reasons_with_log(lake, log), Reasons{"missing"}) << window << " " << at;
  }
}

TEST(LakeVerify, ReportsMissingPartition) {
  SampleLake lake;
  SampleLog log(lake);
  log.records["c"] = {
      {0, "x", kHour + 5, "1"}, {1, "y", kHour + 1500, "1"}, {2, "z", kHour + 4'000'000'000, "1"}};
  const auto report = verify_lake(lake.bucket, {"default", std::nullopt, &log});
  ASSERT_EQ(report->findings.kept().size(), 1U);
  EXPECT_EQ(report->findings.kept()[0].what, "offsets 0 to 1 are in the log but not in the lake");
}

TEST(LakeVerify, IgnoresRecordsOutsideLakeTimeRange) {
  SampleLake lake;
  SampleLog log(lake);
  log.records["c"] = {
      {0, "x", kHour - 5, "1"}, {1, "y", kHour - 1, "1"}, {2, "z", kHour + 4'000'000'000, "1"}};
  EXPECT_EQ(reasons_with_log(lake, log), Reasons());
}

TEST(LakeVerify, ReportsUnorderedRecords) {
  auto windows = sample_windows();
  std::ranges::reverse(windows[0].records);
  SampleLake lake(windows);
  SampleLog log(lake);
  EXPECT_EQ(reasons_with_log(lake, log), Reasons{"order"});
}

TEST(LakeVerify, ReportsForeignRecord) {
  auto windows = sample_windows();
  windows[2].records.push_back({"b", 3, "t9", kHour + 3'600'000'600, "1"});
  SampleLake lake(windows);
  SampleLog log(lake);
  EXPECT_EQ(reasons_with_log(lake, log), Reasons{"foreign"});
}

TEST(LakeVerify, ReportsWindowGapsAndOverlaps) {
  auto windows = sample_windows();
  windows[1].bounds.t_start = kHour + 999;
  SampleLake overlapping(windows);
  EXPECT_EQ(reasons(overlapping), Reasons{"tiling"});
  windows[1].bounds.t_start = kHour + 1001;
  windows[1].records[0].ts = kHour + 1001;
  SampleLake apart(windows);
  EXPECT_EQ(reasons(apart), Reasons{"tiling"});
}

TEST(LakeVerify, ChecksConfiguredAlignment) {
  SampleLake lake;
  EXPECT_EQ(reasons(lake, sink::Align::hour), Reasons());
  EXPECT_EQ(reasons(lake, sink::Align::none), Reasons{"tiling"});  // gaps are not allowed
  EXPECT_TRUE(reasons(lake, sink::Align::day).contains("key"));
  auto windows = sample_windows();
  windows[2].bounds.t_end = kHour + 7'200'000'001;
  SampleLake crossing(windows);
  EXPECT_EQ(reasons(crossing, sink::Align::hour), Reasons{"tiling"});
}

TEST(LakeVerify, SaysWhichFindingsAssumeTheAlignment) {
  SampleLake lake;
  const auto report = verify_lake(lake.bucket, {"default", sink::Align::day, nullptr});
  ASSERT_TRUE(report->findings.any());
  for (const LakeFinding& finding : report->findings.kept())
    EXPECT_EQ(finding.assumes_align, finding.reason == "key");
}

TEST(LakeVerify, ReportsOrphanObject) {
  SampleLake lake;
  const std::string key = lake.object_key(2);
  lake.store.insert(key.substr(0, key.rfind('/')) + "/w-0000000002-1-2.jsonl", "");
  EXPECT_EQ(reasons(lake), Reasons{"orphan"});
}

TEST(LakeVerify, ReportsChecksumMismatch) {
  SampleLake lake(sample_windows(), {lake::Format::jsonl, lake::Codec::gzip});
  EXPECT_EQ(reasons(lake), Reasons());
  const std::string key = lake.object_key(2);
  Bytes bytes = *lake.store.object(key);
  bytes[4] = 1;  // gzip MTIME; does not affect the content
  lake.store.insert(key, bytes);
  EXPECT_EQ(reasons(lake), Reasons{"bytes"});
}

TEST(LakeVerify, ReportsMissingObject) {
  SampleLake lake;
  lake.store.erase(lake.object_key(3));
  EXPECT_EQ(reasons(lake), Reasons{"object"});
}

TEST(LakeVerify, DoesNotReadOversizedObject) {
  SampleLake lake;
  const std::string key = lake.object_key(3);
  lake.store.insert(key, Bytes(2 << 20, ' '));
  EXPECT_EQ(reasons(lake), Reasons{"bytes"});
}

TEST(LakeVerify, ReportsMalformedObject) {
  SampleLake lake;
  auto manifest = lake.manifest(3);
  const Bytes bytes = "{\"partition\":\"b\",";
  lake.store.insert(manifest.objects[0].key, bytes);
  manifest.objects[0].bytes = manifest.bytes = bytes.size();
  manifest.objects[0].sha256 = s3::sha256_hex(bytes);
  lake.put(manifest);
  EXPECT_EQ(reasons(lake), Reasons{"object"});
}

TEST(LakeVerify, ReportsInconsistentManifest) {
  const auto with = [](const auto& change) {
    SampleLake lake;
    auto manifest = lake.manifest(3);
    change(manifest);
    lake.put(manifest);
    return reasons(lake);
  };
  EXPECT_EQ(with([](auto& manifest) { manifest.records = 2; }), Reasons{"sums"});
  EXPECT_EQ(with([](auto& manifest) { manifest.objects[0].records = manifest.records = 2; }),
            Reasons{"count"});
  EXPECT_EQ(with([](auto& manifest) { manifest.partitions = 2; }), Reasons{"summary"});
  EXPECT_EQ(with([](auto& manifest) { manifest.max_ts = kHour; }), Reasons{"summary"});
  EXPECT_EQ(with([](auto& manifest) { manifest.queue = "other"; }), Reasons{"names"});
  EXPECT_EQ(with([](auto& manifest) { manifest.sink = "other"; }), Reasons{"names"});
  EXPECT_EQ(with([](auto& manifest) { manifest.compression = "brotli"; }), (Reasons{"manifest"}));
  EXPECT_TRUE(with([](auto& manifest) { manifest.layout = "per-partition"; }).contains("key"));
}

TEST(LakeVerify, ReportsMalformedManifest) {
  SampleLake lake;
  lake.store.insert(sink::manifest_key(kPath, 3), "{");
  EXPECT_EQ(reasons(lake), Reasons{"manifest"});
}

TEST(LakeVerify, ReportsMissingWindow) {
  SampleLake lake;
  lake.store.erase(lake.object_key(1));
  lake.store.erase(sink::manifest_key(kPath, 1));
  EXPECT_EQ(reasons(lake), Reasons{"numbering"});
}

TEST(LakeVerify, RequiresEveryCommittedWindow) {
  SampleLake lake;
  SampleLog log(lake);
  lake.store.erase(lake.object_key(3));
  lake.store.erase(sink::manifest_key(kPath, 3));
  const auto report = verify_lake(lake.bucket, {"default", std::nullopt, &log});
  EXPECT_TRUE(reasons_of(report).contains("numbering"));
}

TEST(LakeVerify, IgnoresUncommittedWindow) {
  SampleLake lake;
  SampleLog log(lake);
  const auto second = lake.manifest(2);
  log.pointer =
      sink::Committed{2, second.bounds.t_end, sink::manifest_key(kPath, 2), second.records, second.bytes};
  const auto report = verify_lake(lake.bucket, {"default", std::nullopt, &log});
  EXPECT_EQ(reasons_of(report), Reasons());
  EXPECT_EQ(report->windows, 2U);
}

TEST(LakeVerify, ReportsPointerMismatch) {
  SampleLake lake;
  SampleLog log(lake);
  ++log.pointer->records;
  EXPECT_EQ(reasons_with_log(lake, log), Reasons{"pointer"});
}

TEST(LakeVerify, AcceptsDeclaredLoss) {
  auto windows = sample_windows();
  windows[0].records.erase(windows[0].records.begin() + 1);
  windows[1].lost = {{"a", 1, 1}};
  SampleLake lake(windows);
  EXPECT_EQ(reasons(lake), Reasons());
  SampleLog log(lake);
  log.log_start["a"] = 2;
  EXPECT_EQ(reasons_with_log(lake, log), Reasons());
}

TEST(LakeVerify, ReportsLostRecordsStillInLog) {
  auto windows = sample_windows();
  windows[0].records.erase(windows[0].records.begin() + 1);
  windows[1].lost = {{"a", 1, 1}};
  SampleLake lake(windows);
  SampleLog log(lake);
  EXPECT_EQ(reasons_with_log(lake, log), Reasons{"missing"});
}

TEST(LakeVerify, ReportsLostRecordsPresentInLake) {
  auto windows = sample_windows();
  windows[0].records.erase(windows[0].records.begin() + 1);
  windows[1].lost = {{"a", 1, 2}};
  SampleLake lake(windows);
  EXPECT_EQ(reasons(lake), Reasons{"lost"});
}

TEST(LakeVerify, HandlesRecreatedPartition) {
  auto windows = sample_windows();
  windows[2].records.insert(windows[2].records.begin(), {"a", 0, "n0", kHour + 3'600'000'001, "2"});
  SampleLake lake(windows);
  EXPECT_EQ(reasons(lake), Reasons());
  SampleLog log(lake);
  log.records["a"] = {{0, "n0", kHour + 3'600'000'001, "2"}, {1, "n1", kHour + 4'000'000'000, "3"}};
  EXPECT_EQ(reasons_with_log(lake, log), Reasons());
  log.records["a"].insert(log.records["a"].begin() + 1, {1, "nx", kHour + 3'600'000'002, "3"});
  log.records["a"][2].offset = 2;
  EXPECT_EQ(reasons_with_log(lake, log), Reasons{"missing"});
}

TEST(LakeVerify, AttributesLossesToTheRightIncarnation) {
  constexpr std::int64_t kRecreated = kHour + 3'600'000'001;
  auto windows = sample_windows();
  windows[2].records.insert(windows[2].records.begin(),
                            {{"a", 5, "n5", kRecreated + 1, "2"}, {"a", 7, "n7", kRecreated + 2, "2"}});
  windows[2].lost = {{"a", 3, 9, kHour}, {"a", 0, 4, kRecreated}};
  SampleLake with_gap(windows);
  EXPECT_EQ(reasons(with_gap), Reasons{"missing"});
  windows[2].lost.push_back({"a", 6, 6, kRecreated});
  SampleLake complete(windows);
  EXPECT_EQ(reasons(complete), Reasons());
}

// The backup ends with offset 5 in window 1, and its restore abandons window 2.
struct RestoredLake : SampleLake {
  RestoredLake(std::uint64_t abandoned_offset, std::uint64_t next_offset) {
    auto windows = sample_windows();
    windows[0].records = {{"a", 5, "t", kHour, "1"}};
    windows[1].records = {{"a", abandoned_offset, "t", kHour + 1000, "1"}};
    windows[2].records = {{"a", next_offset, "t", windows[2].bounds.t_start, "1"}};
    for (const SampleWindow& window : windows) put(window);
    sink::Manifest last = manifest(3);
    last.abandoned = {{kHour + 1, kHour + 2000}};
    put(last);
  }
};

TEST(LakeVerify, TellsARestoreFromAGapByTheSkippedWindows) {
  const LakeVerifyOptions options{"default", std::nullopt, nullptr, "", kHour + 1000};
  RestoredLake recreated(0, 6), with_gap(6, 8);
  EXPECT_EQ(reasons_of(verify_lake(recreated.bucket, options)), Reasons());
  EXPECT_EQ(reasons_of(verify_lake(with_gap.bucket, options)), Reasons{"missing"});
}

TEST(LakeVerify, TellsARestoreFromAGapByTheLog) {
  RestoredLake lake(0, 6);
  // As after expiry, the lake has no record of the first incarnation.
  lake.put(SampleWindow{lake.manifest(1).bounds, {{"b", 0, "t", kHour, "1"}}});
  const sink::Manifest last = lake.manifest(3);
  SampleLog log(lake);
  log.pointer->abandoned = last.abandoned;
  log.records.clear();
  const std::int64_t expired_ts = lake.manifest(1).bounds.t_start - 1;
  log.records["a"] = {{5, "t", expired_ts, "1"}, {6, "t", last.bounds.t_start, "1"}};
  log.log_start["a"] = 5;
  EXPECT_EQ(reasons_with_log(lake, log), Reasons());
  log.records["a"][0].ts = last.bounds.t_start;
  EXPECT_EQ(reasons_with_log(lake, log), Reasons{"missing"});
}

TEST(LakeVerify, FindsRecordsOfTheLogThatAContinuedLakeLacks) {
  RestoredLake lake(6, 7);
  const sink::Manifest last = lake.manifest(3);
  SampleLog log(lake);
  log.pointer->abandoned = last.abandoned;
  // The lake has the offsets 5 to 7, but its offset 6 is abandoned.
  log.records = {{"a", {{5, "t", kHour, "1"}, {6, "t", kHour + 1, "1"}, {7, "t", last.bounds.t_start, "1"}}}};
  log.log_start["a"] = 5;
  EXPECT_EQ(reasons_with_log(lake, log), Reasons{"missing"});

  log.records["new"] = {{0, "t", kHour + 2, "1"}};
  const auto report = verify_lake(lake.bucket, {.sink = "default", .align = std::nullopt, .log = &log});
  ASSERT_EQ(report->findings.kept().size(), 2U);
  EXPECT_EQ(report->findings.kept()[0].offset, 6U);
  EXPECT_EQ(report->findings.kept()[1].partition, "new");
}

TEST(LakeVerify, ShowsWhatTheSinkSkippedAndLost) {
  SampleLake lake;
  SampleLog log(lake);
  const LakeVerifyOptions options{.sink = "default", .align = std::nullopt, .log = &log};
  log.records["older"] = {{0, "t", lake.manifest(1).bounds.t_start - 1, "1"}};
  EXPECT_EQ(verify_lake(lake.bucket, options)->skipped, 1U);

  log.counts = {{sink::Loss::skipped, 99}, {sink::Loss::removed, 7}};
  const auto report = verify_lake(lake.bucket, options);
  EXPECT_EQ(report->counted_lost, 7U);
  EXPECT_EQ(report->skipped, 99U);
}

TEST(LakeVerify, HandlesPartitionRecreatedAfterLastWindow) {
  SampleLake lake;
  SampleLog log(lake);
  log.records["a"] = {{0, "n0", kHour + 4'000'000'000, "2"}};
  EXPECT_EQ(reasons_with_log(lake, log), Reasons());
}

TEST(LakeVerify, FailsOnEmptyOrUnreadableBucket) {
  SampleLake none(std::vector<SampleWindow>{});
  EXPECT_EQ(verify_lake(none.bucket, {"default", std::nullopt, nullptr}).error().code, Errc::not_found);
  SampleLake lake;
  s3::S3Error denied;
  denied.message = "get of x: 403 AccessDenied";
  denied.failure = s3::Failure::status;
  lake.store.fail_next(s3::MemoryObjectStore::Kind::get, 1, denied);
  const auto report = verify_lake(lake.bucket, {"default", std::nullopt, nullptr});
  EXPECT_EQ(report.error().code, Errc::unavailable);
  EXPECT_EQ(report.error().what, denied.message);
}

TEST(LakeVerify, LimitsStoredFindings) {
  LakeFindings findings;
  for (std::size_t at = 0; at < LakeFindings::kKeptMax + 3; ++at) findings.add({"ts", 1, "", "p", at, ""});
  EXPECT_EQ(findings.kept().size(), LakeFindings::kKeptMax);
  EXPECT_EQ(findings.left_out(), 3U);
}

}  // namespace
}  // namespace queen::lake_tools::verify_test
