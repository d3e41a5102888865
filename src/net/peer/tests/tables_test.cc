// Addresses, queues, reconnect delays and the log's rate limit, on a manual clock.
#include "peer/detail/connection.h"
#include "peer/detail/peer_table.h"
#include "peer/tests/support.h"
#include "support/manual_clock.h"

namespace queen::peer::test {
namespace {

using detail::AddressBook;
using detail::Failure;
using detail::FailureLog;
using detail::PeerTable;
using Pushed = PeerTable::Pushed;
using Source = detail::AddressSource;

class PeerTableTest : public testing::Test {
 protected:
  static constexpr NodeId kPeer{2};
  PeerTableTest() { addresses.set(kPeer, "a:1", Source::first_group); }
  Pushed push(Bytes message = "m") { return table.push(kPeer, Channel::log, std::move(message)); }

  // Fails the connection, and returns for how long messages are dropped.
  int delay_ms_after_failure(std::int64_t backoff_us_max = detail::kBackoffUsMax) {
    push();
    table.failed(kPeer, Channel::log, backoff_us_max);
    int ms = 0;
    for (; push() == Pushed::dropped && ms < 5000; ++ms) clock.advance(1000);
    return ms;
  }

  ManualClock clock;
  AddressBook addresses{NodeId{1}};
  PeerTable table{addresses, 1000, clock};
};

TEST_F(PeerTableTest, ABurstCostsOneWakeUpAndOneBatch) {
  EXPECT_EQ(push("a"), Pushed::wake);
  EXPECT_EQ(push("b"), Pushed::queued);
  EXPECT_EQ(table.take(kPeer, Channel::log, 1000), (std::vector<Bytes>{"a", "b"}));
  EXPECT_EQ(push("c"), Pushed::queued);
  EXPECT_EQ(table.take(kPeer, Channel::log, 1).size(), 1u);
  EXPECT_TRUE(table.take(kPeer, Channel::log, 1).empty());
  EXPECT_EQ(push("d"), Pushed::wake);
}

TEST_F(PeerTableTest, AFullQueueDropsOnItsOwnChannelOnly) {
  EXPECT_EQ(push(Bytes(5000, 'x')), Pushed::wake);
  EXPECT_EQ(push(), Pushed::dropped);
  EXPECT_EQ(table.push(kPeer, Channel::control, "m"), Pushed::wake);
  table.take(kPeer, Channel::log, 1);
  EXPECT_EQ(push(), Pushed::queued);
}

TEST_F(PeerTableTest, EmptyMessagesFillTheQueueToo) {
  for (int i = 0; i < 1000; ++i) push("");
  EXPECT_EQ(push(""), Pushed::dropped);
}

TEST_F(PeerTableTest, TheDelayDoublesFrom50To500Ms) {
  for (const int ms : {50, 100, 200, 400, 500, 500}) EXPECT_EQ(delay_ms_after_failure(), ms);
}

TEST_F(PeerTableTest, AClosedLaneShortensTheDelay) {
  for (int failures = 0; failures < 5; ++failures) delay_ms_after_failure();
  EXPECT_EQ(delay_ms_after_failure(detail::kClosedLaneBackoffUsMax), 250);
}

TEST_F(PeerTableTest, OnlyAConnectionThatLastedResetsTheDelay) {
  EXPECT_EQ(delay_ms_after_failure(), 50);
  table.connected(kPeer, Channel::log);
  EXPECT_EQ(delay_ms_after_failure(), 100);
  table.connected(kPeer, Channel::log);
  clock.advance(1'000'000);
  EXPECT_EQ(delay_ms_after_failure(), 50);
}

TEST_F(PeerTableTest, ANewAddressEndsTheDelay) {
  push();
  table.failed(kPeer, Channel::log, detail::kBackoffUsMax);
  ASSERT_EQ(addresses.set(kPeer, "b:1", Source::first_group), kPeer);
  table.on_address_changed(kPeer);
  EXPECT_EQ(push(), Pushed::wake);
  EXPECT_EQ(table.address_to_dial(kPeer, Channel::log), "b:1");
}

TEST_F(PeerTableTest, AnnouncedNodesDisplaceOnlyEachOther) {
  for (std::uint64_t node = 10; node < 10 + 2 * detail::kPeersMax; ++node) {
    if (const auto dropped = addresses.set(NodeId{node}, "b:1", Source::announced))
      table.on_address_changed(*dropped);
    ASSERT_EQ(table.push(NodeId{node}, Channel::log, "m"), Pushed::wake);
  }
  EXPECT_EQ(table.push(NodeId{10}, Channel::log, "m"), Pushed::dropped);
  EXPECT_EQ(push(), Pushed::wake);
}

TEST(PeerAddressBook, TheMoreReliableSourceWinsInEitherOrder) {
  const NodeId self{1}, other{2};
  const std::vector<Source> ascending = {detail::address_source_of(5), detail::address_source_of(kNodeLane),
                                         Source::announced, detail::address_source_of(0)};
  AddressBook book(self);
  for (std::size_t rank = 1; rank < ascending.size(); ++rank) {
    const std::string reliable = "reliable:" + std::to_string(rank);
    for (const NodeId node : {self, other}) {
      book.set(node, "earlier:1", ascending[rank - 1]);
      book.set(node, reliable, ascending[rank]);
      EXPECT_FALSE(book.set(node, "later:1", ascending[rank - 1]));
    }
    EXPECT_EQ(book.address_of(other), reliable);
    EXPECT_EQ(book.own_address(), reliable);
  }
}

TEST(PeerAddressBook, OnlyAChangeOutdatesConnections) {
  const NodeId other{2};
  AddressBook book(NodeId{1});
  EXPECT_FALSE(book.set(other, "a:1", Source::announced));
  EXPECT_FALSE(book.set(other, "a:1", Source::first_group));
  EXPECT_EQ(book.set(other, "b:1", Source::first_group), other);
}

TEST(PeerFailureLog, WritesOncePer10SecondsForEachPeerAndReason) {
  ManualClock clock;
  RecordedLog lines;
  FailureLog log(Logger(lines, "peer"), clock);
  const Failure token{Failure::Kind::refused, {detail::Reason::bad_token, "text"}};
  log.write(NodeId{2}, "a", token);
  log.write(NodeId{3}, "a", token);
  log.write(NodeId{2}, "a", {Failure::Kind::refused, {detail::Reason::tls, "text"}});
  clock.advance(9'999'999);
  log.write(NodeId{2}, "a", token);
  EXPECT_EQ(lines.count("WARN"), 3u);
  clock.advance(1);
  log.write(NodeId{2}, "a", token);
  EXPECT_EQ(lines.count("WARN"), 4u);
}

TEST(PeerFailureLog, InventedNodeIdsCannotFloodTheLog) {
  ManualClock clock;
  RecordedLog lines;
  FailureLog log(Logger(lines, "peer"), clock);
  for (std::uint64_t node = 1; node < 1000; ++node) log.write(NodeId{node}, "a", Failure::lost("text"));
  EXPECT_EQ(lines.count("WARN"), FailureLog::kEntriesMax);
}

}  // namespace
}  // namespace queen::peer::test
