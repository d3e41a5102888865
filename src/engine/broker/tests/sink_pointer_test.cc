#include <gtest/gtest.h>

#include "broker/jobs/retention_scanner.h"
#include "machine/model/sink_keys.h"
#include "query/history/history.h"
#include "store/schema/tables.h"
#include "store/store.h"

namespace queen::broker {

TEST(SinkEnd, IsReadFromAShortenedKey) {
  store::Store rows;
  store::QueueRow row;
  row.retention_sink_hold = "lake";
  const std::string queue(200, ' ');
  store::KvRow kv;
  kv.value = R"({"tEnd": "2026-11-07T09:04:51.004417Z"})";
  kv.version = 1;
  rows.put(store::Keyspace::kv,
           store::kKv.key("t", "queen-s3", machine::sink_document_key("lake", queue, "committed")),
           store::encode_row(kv));
  EXPECT_EQ(sink_end_us(rows, "t", queue, row, 0), 1'794'042'291'004'000);
}

TEST(SinkEnd, IsReadFromTheQueuesCommitPointerToTheMillisecond) {
  store::Store rows;
  store::QueueRow row;
  const auto end = [&] { return sink_end_us(rows, "t", "a b/ü:c", row, 0); };
  const auto pointer = [&](const std::string& value) {
    store::KvRow kv;
    kv.value = value;
    kv.version = 1;
    rows.put(store::Keyspace::kv, store::kKv.key("t", "queen-s3", "s3:lake:a%20b%2F%C3%BC%3Ac:committed"),
             store::encode_row(kv));
  };
  pointer(R"({"k": 57, "tEnd": "2026-11-07T09:04:51.004417Z", "manifest": "m"})");
  EXPECT_FALSE(end());  // the queue has no hold
  row.retention_sink_hold = "lake";
  EXPECT_EQ(end(), 1'794'042'291'004'000);
  row.retention_sink_hold = "other";
  EXPECT_FALSE(end());
  row.retention_sink_hold = "lake";
  for (const char* bad : {"7", "{", R"({"k":1})", R"({"tEnd": 1794042291004417})", R"({"tEnd": "soon"})"}) {
    pointer(bad);
    EXPECT_FALSE(end()) << bad;
  }
}

// No lake is attached, so a search that asks it fails.
TEST(History, DoesNotAskTheLakeForATimeThatItHasNotCommitted) {
  constexpr std::int64_t kCommittedUs = 1'794'042'291'004'417;
  store::Store rows;
  store::KvRow kv;
  kv.value = R"({"tEnd": "2026-11-07T09:04:51.004417Z"})";
  kv.version = 1;
  rows.put(store::Keyspace::kv,
           store::kKv.key("t", "queen-s3", machine::sink_document_key("lake", "q", "committed")),
           store::encode_row(kv));
  query::PartitionHistory partition;
  partition.tenant = "t";
  partition.queue = "q";
  partition.sink = "lake";
  partition.range.times.from = 0;
  partition.range.end = 7;
  partition.newest_us = kCommittedUs + kHourUs;
  const query::History history(rows);
  const auto find = [&](std::int64_t since_us) {
    RequestResult<query::LakeOffset> found;
    start(history.find(partition, since_us),
          [&](RequestResult<query::LakeOffset> result) { found = std::move(result); });
    return found;
  };

  const auto uncommitted = find(kCommittedUs);
  ASSERT_TRUE(uncommitted);
  EXPECT_EQ(uncommitted->offset, 7U);
  const auto committed = find(kCommittedUs - 1);
  ASSERT_FALSE(committed);
  EXPECT_EQ(committed.error().code, ErrorCode::lake_unavailable);
}

}  // namespace queen::broker
