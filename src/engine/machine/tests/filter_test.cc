// Filtered groups, with the scans of the broker played by the test.
#include <gtest/gtest.h>

#include <array>
#include <set>

#include "machine/tests/harness.h"
#include "store/typed/lookups.h"

namespace queen::machine::testing::filter_test {
namespace {

// A queue with one partition. The messages whose id starts with `m` match.
class FilteredNode : public Node {
 public:
  FilteredNode(std::vector<std::string> its_ids, std::string its_filter, std::int64_t retry_limit = 0)
      : ids(std::move(its_ids)), filter(std::move(its_filter)) {
    configure({{"retryLimit", retry_limit}, {"retryDelay", 0}, {"dedupWindowSeconds", 0}});
    for (const std::string& id : ids) pid = push("p", {id}).pid;
  }

  ScanResult scan(const ScanRequest& request) const {
    ScanResult out{request.pid, request.from, {request.filter, request.from, request.from - 1}};
    while (out.matches.last < request.to)
      out.matches.push_back(ids[static_cast<std::size_t>(out.matches.last + 1)].starts_with('m'));
    return out;
  }

  // Returns the ids that a pop delivers, each with its attempt.
  std::string take(std::uint32_t batch = 200) {
    PopCommand pop = pop_command(batch);
    pop.group = "g";
    pop.filter = filter;
    pop.subscription.mode = Subscription::Mode::all;

    auto out = one<PopOutcome>(pop);
    while (!out.scans.empty()) {
      pop.scanned = {scan(out.scans.front())};
      out = one<PopOutcome>(pop);
    }

    std::string delivered;
    for (const PopClaim& claim : out.claims)
      for (std::uint64_t offset = claim.first; offset <= claim.last; ++offset)
        if (claim.delivers(offset)) delivered += fmt::format("{}#{} ", ids[offset], claim.delivery_attempt);
    return delivered;
  }

  void acknowledge(const std::vector<std::pair<std::string, AckStatus>>& items) {
    AckCommand body;
    body.group = "g";
    for (const auto& [id, status] : items) body.items.push_back(ack_item(pid, id, status, last_lease));
    one<AckOutcome>(std::move(body));
  }

  std::multiset<std::string> dead_letter_ids() {
    std::multiset<std::string> all;
    store::kDlq.each(store, {}, [&all](const store::DeadLetterRow& row) { all.insert(row.transaction_id); });
    return all;
  }
  store::CursorRow group_cursor() { return store::cursor_of(store, pid, "g").value(); }

  std::vector<std::string> ids;
  std::string filter;
  Pid pid;
};

TEST(FilteredGroup, EveryCombinationOfAcksActsAsOnAQueueOfOnlyTheMatches) {
  constexpr std::array<std::optional<AckStatus>, 5> kStatuses{
      std::nullopt, AckStatus::completed, AckStatus::failed, AckStatus::retry, AckStatus::dlq};

  for (const std::int64_t retry_limit : {0, 1}) {
    for (std::size_t combination = 0; combination < 125; ++combination) {
      std::vector<std::pair<std::string, AckStatus>> items;
      for (std::size_t rest = combination; const char* id : {"m1", "m2", "m3"})
        if (const auto status = kStatuses.at(std::exchange(rest, rest / 5) % 5))
          items.emplace_back(id, *status);

      const auto history_of = [&items](FilteredNode& node) {
        std::string history = node.take();
        node.acknowledge(items);
        history += "| at once: " + node.take();
        node.now += 3'600 * kSecondUs;
        history += "| after the lease: " + node.take();
        return std::pair(history, node.dead_letter_ids());
      };
      FilteredNode filtered({"x0", "m1", "x1", "x2", "m2", "x3", "m3", "x4"}, "f", retry_limit);
      FilteredNode plain({"m1", "m2", "m3"}, "", retry_limit);
      EXPECT_EQ(history_of(filtered), history_of(plain)) << combination << " with retryLimit " << retry_limit;
    }
  }
}

TEST(FilteredGroup, TheBatchAndTheRateLimitCountMatches) {
  FilteredNode node({"x0", "m1", "x1", "m2", "x2", "m3", "m4"}, "f");
  node.configure({{"rateLimit.messages", 1}, {"rateLimit.seconds", 3'600'000}, {"rateLimit.burst", 3}});

  EXPECT_EQ(node.take(2), "m1#1 m2#1 ");
  node.acknowledge({{"m2", AckStatus::completed}});
  EXPECT_EQ(node.take(), "m3#1 ");
}

TEST(FilteredGroup, AnAckDoesNotResolveToAHiddenMessageWithTheSameId) {
  FilteredNode node({"m1", "m2", "m2"}, "f");
  node.ids[1] = "x";
  EXPECT_EQ(node.take(), "m1#1 m2#1 ");

  node.acknowledge({{"m1", AckStatus::completed}, {"m2", AckStatus::dlq}});
  EXPECT_EQ(node.group_cursor().committed, 2);
  EXPECT_EQ(node.take(), "");
}

TEST(FilteredGroup, PassingAMessageKeepsItsDeadLetter) {
  FilteredNode node({"m1", "m2", "m3"}, "f");
  node.take();
  node.acknowledge({{"m1", AckStatus::completed}, {"m2", AckStatus::dlq}, {"m3", AckStatus::completed}});

  node.one<SeekOutcome>(SeekCommand{.queue = "q", .group = "g", .partition = {}, .since_us = 0, .cold = {}});
  node.one<Nothing>(FilterCommand{"q", "g", node.filter = "another"});
  node.ids[1] = "x";
  EXPECT_EQ(node.take(), "m1#1 m3#1 ");

  node.acknowledge({{"m3", AckStatus::completed}});
  EXPECT_EQ(node.dead_letter_ids(), std::multiset<std::string>{"m2"});
}

TEST(FilteredGroup, AScanForAnotherFilterIsNotUsed) {
  FilteredNode node({"x0", "x1", "m1"}, "f");
  PopCommand pop = node.pop_command();
  pop.group = "g";
  pop.filter = "f";
  pop.subscription.mode = Subscription::Mode::all;
  pop.scanned = {node.scan(node.one<PopOutcome>(pop).scans.at(0))};

  node.one<Nothing>(FilterCommand{"q", "g", pop.filter = "another"});
  const auto out = node.one<PopOutcome>(pop);
  EXPECT_TRUE(out.claims.empty());
  EXPECT_EQ(out.scans.at(0).from, 0);

  node.one<SkipOutcome>(SkipCommand{"q", "g", pop.scanned});
  EXPECT_EQ(node.group_cursor().committed, -1);
}

}  // namespace
}  // namespace queen::machine::testing::filter_test
