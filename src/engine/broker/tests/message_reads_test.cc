// Tests message browsing and single-message lookup.
#include <fmt/format.h>

#include "broker/tests/test_broker.h"

namespace queen::broker::message_reads_test {
namespace {

using machine::AckStatus;
using testing::kOther;
using testing::kSecond;
using testing::kTenant;
using testing::TestBroker;

const std::string kQueueMode{machine::kQueueMode};

TEST(MessageReads, NewestComeFirstOverAllPartitions) {
  TestBroker node;
  node.push("q", "a", {"1", "2"});
  node.shift(1);
  node.push("r", "b", {"3"});
  node.shift(1);
  node.push("q", "a", {"4"});
  EXPECT_EQ(node.browse(node.everything()), "4 3 2 1 ");
  query::MessageQuery query = node.everything();
  query.queue = "q";
  EXPECT_EQ(node.browse(query), "4 2 1 ");
  query.partition = "b";
  EXPECT_EQ(node.browse(query), "");
  query.queue.reset();
  EXPECT_EQ(node.browse(query), "3 ");
  query.queue = "none";
  EXPECT_EQ(node.browse(query), "");
  EXPECT_EQ(node.browse(node.everything(), kOther), "");
}

TEST(MessageReads, APageEndsWhereItsIdsStopFitting) {
  TestBroker node;
  for (const std::string id : {"1", "2", "3", "4", "5"}) {
    node.push("q", id == "2" || id == "4" ? "a" : "b", {id});
    node.shift(1);
  }
  query::MessageQuery query = node.everything();

  query.id_bytes_max = 3;
  EXPECT_EQ(node.browse(query), "5 4 3 ");
  EXPECT_TRUE(node.messages(kTenant, query)->ended_early);

  query.id_bytes_max = 0;
  EXPECT_EQ(node.browse(query), "5 ");

  query.id_bytes_max = 5;
  EXPECT_FALSE(node.messages(kTenant, query)->ended_early);
}

TEST(MessageReads, PagesFollowEachOther) {
  TestBroker node;
  for (int i = 0; i < 20; ++i) {
    node.push("q", i % 2 == 0 ? "a" : "b", {fmt::format("{}x", i), fmt::format("{}y", i)});
    node.shift(1);
  }
  const std::string all = node.browse(node.everything());
  EXPECT_TRUE(all.starts_with("19y 19x 18y 18x ")) << all;
  std::string joined;
  query::MessageQuery query = node.everything();
  query.limit = 7;
  for (query.offset = 0; query.offset <= 40; query.offset += 7) joined += node.browse(query);
  EXPECT_EQ(joined, all);
}

TEST(MessageReads, TimeRangeExcludesItsEnd) {
  TestBroker node;
  std::vector<std::int64_t> timestamps;
  for (int i = 0; i < 5; ++i) {
    node.push("q", "a", {std::to_string(i)});
    node.shift(10);
  }
  const auto view = node.messages(kTenant, node.everything());
  for (const auto& message : view->messages) timestamps.push_back(message.created_at);
  query::MessageQuery query = node.everything();
  query.from_us = timestamps[3];
  query.to_us = timestamps[1];
  EXPECT_EQ(node.browse(query), "2 1 ");
  query.to_us = timestamps[1] + 1;
  EXPECT_EQ(node.browse(query), "3 2 1 ");
  query.from_us = query.to_us;
  query.to_us = query.from_us - 5;
  EXPECT_EQ(node.browse(query), "");
}

TEST(MessageReads, LabelsNarrowTheQueues) {
  TestBroker node;
  node.configure("x", {}, {{"namespace", "acme"}, {"task", "read"}});
  node.configure("y", {}, {{"namespace", "acme"}, {"task", "write"}});
  node.push("x", "a", {"1"});
  node.push("y", "a", {"2"});
  query::MessageQuery query = node.everything();
  query.namespace_name = "acme";
  EXPECT_EQ(node.browse(query), "2 1 ");
  query.task = "read";
  EXPECT_EQ(node.browse(query), "1 ");
  query.namespace_name = "other";
  EXPECT_EQ(node.browse(query), "");
}

// Also checks that the filter is applied before pagination.
TEST(MessageReads, StatusFollowsTheSlowestNamedGroup) {
  TestBroker node;
  node.push("q", "a", {"1", "2", "3", "4", "5"});
  const auto by = [&](query::MessageStatus status, std::uint64_t limit = 200) {
    query::MessageQuery query = node.everything();
    query.status = status;
    query.limit = limit;
    return node.browse(query);
  };
  EXPECT_EQ(by(query::MessageStatus::pending), "5 4 3 2 1 ");
  node.ack(kQueueMode, node.pop("q", kQueueMode, 3));
  EXPECT_EQ(by(query::MessageStatus::completed), "3 2 1 ");
  EXPECT_EQ(by(query::MessageStatus::pending), "5 4 ");
  node.ack("g", node.pop("q", "g", 1), AckStatus::dlq);
  node.ack("g", node.pop("q", "g", 1));
  EXPECT_EQ(by(query::MessageStatus::dead_letter), "1 ");
  EXPECT_EQ(by(query::MessageStatus::completed), "2 ");
  EXPECT_EQ(by(query::MessageStatus::pending), "5 4 3 ");
  node.pop("q", "g", 1);
  EXPECT_EQ(by(query::MessageStatus::pending), "5 4 ");
  EXPECT_EQ(by(query::MessageStatus::processing), "3 ");
  EXPECT_EQ(by(query::MessageStatus::completed, 1), "2 ");
  const auto view = node.messages(kTenant, node.everything());
  std::string seen;
  for (const auto& message : view->messages)
    seen += fmt::format("{}{}{}/{} ", static_cast<int>(message.status),
                        static_cast<int>(*message.queue_status), message.consumed_by, message.groups);
  EXPECT_EQ(seen, "000/1 000/1 120/1 221/1 321/1 ");
  EXPECT_FALSE(view->messages[0].lease_expires_at);
  EXPECT_TRUE(view->messages[2].lease_expires_at);
  EXPECT_FALSE(view->messages[3].lease_expires_at);
  EXPECT_TRUE(view->mode.queue_mode);
  EXPECT_EQ(view->mode.groups, 1U);
  node.shift(61);
  EXPECT_EQ(by(query::MessageStatus::pending), "5 4 3 ");
}

TEST(MessageReads, StatusFilterHandlesRunsThatOverlap) {
  TestBroker node;
  node.push("q", "a", {"1", "2", "3", "4", "5", "6"});
  for (const AckStatus status : {AckStatus::completed, AckStatus::dlq, AckStatus::completed, AckStatus::dlq})
    node.ack("g", node.pop("q", "g", 1), status);
  node.ack("h", node.pop("q", "h", 1));
  node.pop("q", "h", 4);
  std::string pages;
  for (const auto status : {query::MessageStatus::pending, query::MessageStatus::processing,
                            query::MessageStatus::completed, query::MessageStatus::dead_letter}) {
    query::MessageQuery query = node.everything();
    query.status = status;
    pages += node.browse(query) + "| ";
  }
  EXPECT_EQ(pages, "6 | 5 3 | 1 | 4 2 | ");
}

TEST(MessageReads, PageIncludesPayloadAndPosition) {
  TestBroker node;
  node.push("q", "a", {"1"});
  node.push("q", "a", {"2", "3"});
  const auto view = node.messages(kTenant, node.everything());
  ASSERT_EQ(view->messages.size(), 3U);
  const query::MessageView& row = view->messages[0];
  EXPECT_EQ(row.payload, R"({"id":"3"})");
  EXPECT_TRUE(row.id && row.payload_available);
  EXPECT_EQ(fmt::format("{} {} {} {}", row.offset, row.append_base, row.partition, row.queue->name),
            "2 1 a q");
  EXPECT_EQ(row.partition_id, node.resources().queue(kTenant, "q", 1)->partitions[0].id);
}

// Covers pages that are partly and wholly evicted.
TEST(MessageReads, RowEvictionDoesNotChangeResults) {
  const auto script = [](bool rows_window) {
    TestBroker node(rows_window);
    node.configure("q", {{"dedupWindowSeconds", 1'000}});
    for (int i = 0; i < 40; ++i) {
      node.push("q", i % 3 == 0 ? "a" : "b", {fmt::format("m{}", i), fmt::format("n{}", i)});
      node.shift(1);
    }
    node.ack("g", node.pop("q", "g", 5), AckStatus::dlq);
    node.ack("g", node.pop("q", "g", 8));
    node.run_retention(2'000);
    node.push("q", "a", {"young"});
    std::string out = node.browse(node.everything()) + "| ";
    query::MessageQuery query = node.everything();
    query.from_us = node.timestamp_of("m11");
    query.to_us = node.timestamp_of("m21");
    out += node.browse(query) + "| ";
    for (const auto status : {query::MessageStatus::pending, query::MessageStatus::completed,
                              query::MessageStatus::dead_letter}) {
      query = node.everything();
      query.status = status;
      query.limit = 9;
      query.offset = 2;
      out += node.browse(query) + "| ";
    }
    for (const char* id : {"m0", "n39", "m22", "young", "never"}) {
      for (const char* partition : {"1", "2"}) {
        const auto found = node.message(kTenant, partition, id, node.soon());
        EXPECT_TRUE(found);
        out += *found ? fmt::format("{}@{} ", (*found)->message.payload, (*found)->message.offset) : "- ";
      }
    }
    return out;
  };
  const std::string with_rows = script(false);
  EXPECT_EQ(script(true), with_rows);
  EXPECT_NE(with_rows.find("| n20 m20 n19"), std::string::npos) << with_rows;
  EXPECT_NE(with_rows.find(R"({"id":"n39"}@)"), std::string::npos) << with_rows;
}

TEST(MessageReads, DetailFindsAMessageByNumberAndByUuid) {
  TestBroker node;
  node.push("q", "a", {"1", "2"});
  const Uuid id = node.resources().queue(kTenant, "q", 1)->partitions[0].id;
  for (const std::string& name : {std::string("1"), id.str()}) {
    const auto found = node.message(kTenant, name, "2", node.soon());
    ASSERT_TRUE(found && *found) << name;
    EXPECT_EQ((*found)->message.offset, 1U);
    EXPECT_EQ((*found)->message.payload, R"({"id":"2"})");
    EXPECT_FALSE(*node.message(kOther, name, "2", node.soon()));
    EXPECT_FALSE(*node.message(kTenant, name, "3", node.soon()));
  }
  for (const char* name :
       {"2", "", "x", "-1", "99999999999999999999999", "01b7c0de-0001-7aaa-8bbb-000000000001"})
    EXPECT_FALSE(*node.message(kTenant, name, "2", node.soon())) << name;
}

TEST(MessageReads, DetailReportsGroupsAndFailures) {
  TestBroker node;
  node.push("q", "a", {"1", "2"});
  node.configure("q", {{"retryDelay", 0}});
  node.ack("g", node.pop("q", "g", 1), AckStatus::failed);
  auto found = node.message(kTenant, "1", "1", node.soon());
  EXPECT_EQ((*found)->retry_count, 1U);
  EXPECT_EQ((*found)->error, "because");
  node.ack("g", node.pop("q", "g", 1), AckStatus::dlq);
  node.pop("q", "g", 1);
  found = node.message(kTenant, "1", "1", node.soon());
  EXPECT_EQ((*found)->message.status, query::MessageStatus::dead_letter);
  EXPECT_EQ((*found)->error, "because");
  ASSERT_EQ((*found)->groups.size(), 1U);
  const auto& group = (*found)->groups[0];
  EXPECT_EQ(fmt::format("{} {} {}", group.name, group.committed, group.consumed), "g 0 true");
  EXPECT_TRUE(group.lease_expires_at);
  EXPECT_EQ((*node.message(kTenant, "1", "2", node.soon()))->message.status,
            query::MessageStatus::processing);
}

// A message below log_start is not returned, although its id is still kept for deduplication.
TEST(MessageReads, OmitsMessagesRemovedByRetention) {
  TestBroker node;
  node.configure("q", {{"dedupWindowSeconds", 10'000}, {"retentionEnabled", 1}, {"retentionSeconds", 100}});
  node.push("q", "a", {"old"});
  node.shift(60);
  node.push("q", "a", {"young"});
  node.run_retention(50);
  EXPECT_EQ(node.browse(node.everything()), "young ");
  EXPECT_FALSE(*node.message(kTenant, "1", "old", node.soon()));
  EXPECT_TRUE(*node.message(kTenant, "1", "young", node.soon()));
}

TEST(MessageReads, DetailTimesOutAtDeadline) {
  TestBroker node;
  node.configure("q", {{"dedupWindowSeconds", 1'000}});
  node.push("q", "a", {"old"});
  node.run_retention(2'000);
  const auto late = node.message(kTenant, "1", "old", 0);
  ASSERT_FALSE(late);
  EXPECT_EQ(late.error().code, ErrorCode::timeout);
}

}  // namespace
}  // namespace queen::broker::message_reads_test
