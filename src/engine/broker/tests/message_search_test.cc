#include "query/browse/message_search.h"

#include "broker/tests/test_broker.h"

namespace queen::broker::message_search_test {
namespace {

// Matches every message, and has time for only one read in each step.
query::SearchQuery short_steps() {
  query::SearchQuery query;
  query.tenant = testing::kTenant;
  query.queue = "q";
  query.step_us = 0;
  return query;
}

// Returns the transaction ids, with a bar after each step.
std::string steps_of(testing::TestBroker& node, query::SearchQuery query) {
  std::string out;
  do {
    const query::SearchPage page = result_of(node.resources().search(query, {})).value();
    for (const query::MessageView& message : page.messages) out += message.transaction_id;
    out += '|';
    query.cursor = page.next;
  } while (query.cursor);
  return out;
}

TEST(MessageSearch, AStepEndsAtItsTimeLimitOrSize) {
  testing::TestBroker node;
  node.push("q", "a", {"1", "2", "3"});
  node.push("r", "a", {"x"});
  node.push("q", "b", {"4"});
  query::SearchQuery query = short_steps();
  EXPECT_EQ(steps_of(node, query), "123|4|");
  query.step_us = kHourUs;
  query.limit = 2;
  EXPECT_EQ(steps_of(node, query), "12|34|");
  query.payload_bytes_max = 0;
  EXPECT_EQ(steps_of(node, query), "1|2|3|4|");
}

TEST(MessageSearch, ContinuesWithoutWhatWasPushedAfterItBegan) {
  testing::TestBroker node;
  node.push("q", "a", {"1"});
  node.push("q", "b", {"2"});
  query::SearchQuery query = short_steps();
  const query::SearchPage first = result_of(node.resources().search(query, {})).value();
  EXPECT_DOUBLE_EQ(first.progress, 0.5);
  node.shift(1);
  node.push("q", "b", {"3"});
  query.cursor = query::SearchCursor::parse(first.next.value().text());
  EXPECT_EQ(steps_of(node, query), "2|");
}

TEST(MessageSearch, ACursorOfAnotherTenantShowsNothingOfIt) {
  testing::TestBroker node;
  node.push("q", "a", {"1", "2"});
  node.push("q", "a", {"x"}, testing::kOther);
  query::SearchQuery query = short_steps();
  query.limit = 1;
  query.cursor = result_of(node.resources().search(query, {})).value().next.value();
  query.tenant = testing::kOther;
  EXPECT_EQ(steps_of(node, query), "x|");
}

}  // namespace
}  // namespace queen::broker::message_search_test
