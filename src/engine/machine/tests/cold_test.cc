// Tests that evicting append rows does not change any command's outcome.
#include <gtest/gtest.h>

#include <map>
#include <random>

#include "machine/model/row_lookup.h"
#include "machine/tests/harness.h"

namespace queen::machine::cold_test {
namespace {

using namespace testing;

// A node that evicts append rows and serves cold reads from a simulated log.
class ColdNode : public Node {
 public:
  std::map<ColdData::Key, ColdAppend> log;
  int resubmissions = 0;  // commands resubmitted after cold reads
  int looked_back = 0;

  // Copies all append rows into the simulated log.
  void copy_rows_to_log() {
    store.scan_stored(store::Keyspace::txns, [&](BytesView key, BytesView value) {
      const auto at = store::kAppends.parse(key);
      const auto row = *store::decode_row<store::AppendRowView>(value);
      log[{at->pid, at->base_offset}] =
          ColdAppend{row.end, row.created_at, row.retained_bytes.value_or(0), Bytes(row.hashes)};
      return true;
    });
  }
  // Evicts the rows of `pid` that end below `rows_start`.
  std::uint32_t drop_rows(Pid pid, std::int64_t rows_start) {
    copy_rows_to_log();
    RetentionMove move;
    move.pid = pid;
    move.rows_start = rows_start;
    for (const auto& [key, append] : log)
      if (key.pid == pid && append.end == rows_start - 1) move.rows_timestamp = append.created_at;
    RetentionCommand command;
    command.moves.push_back(move);
    command.txn_window_min_us = 60 * kSecond;
    return one<RetentionOutcome>(std::move(command)).moved;
  }
  store::Partition partition(Pid pid) { return store.partition(pid).value(); }

  PopOutcome execute(PopCommand pop) {
    for (int round = 0; round < 20; ++round) {
      PopOutcome out = one<PopOutcome>(pop);
      if (out.cold_reads.empty()) return out;
      EXPECT_TRUE(out.claims.empty());
      ++resubmissions;
      serve_reads(out.cold_reads, pop.cold);
    }
    ADD_FAILURE() << "a pop keeps requesting cold reads";
    return {};
  }
  SeekOutcome execute(SeekCommand seek) {
    for (int round = 0; round < 20; ++round) {
      SeekOutcome out = one<SeekOutcome>(seek);
      if (out.cold_reads.empty()) return out;
      ++resubmissions;
      serve_reads(out.cold_reads, seek.cold);
    }
    ADD_FAILURE() << "a seek keeps requesting cold reads";
    return {};
  }
  AckOutcome execute(AckCommand ack) {
    for (int round = 0; round < 20; ++round) {
      AckOutcome out = one<AckOutcome>(ack);
      if (!out.cold_reads.empty()) {
        ++resubmissions;
        serve_reads(out.cold_reads, ack.cold);
        continue;
      }
      look_back(ack, out);
      return out;
    }
    ADD_FAILURE() << "an ack keeps requesting cold reads";
    return {};
  }

 private:
  void serve_reads(const std::vector<ColdRead>& reads, ColdData& cold_data) {
    for (const ColdRead& cold_read : reads) {
      if (cold_read.kind == ColdRead::Kind::appends)
        read_appends(cold_read, cold_data);
      else
        read_start(cold_read, cold_data);
    }
  }
  void read_start(const ColdRead& cold_read, ColdData& cold_data) {
    ColdStart start{cold_read, cold_read.to + 1, 0};
    for (const auto& [key, append] : log) {
      if (key.pid != cold_read.pid || append.end < cold_read.from || append.created_at < cold_read.since_us)
        continue;
      if (std::max(key.base, cold_read.from) <= cold_read.to)
        start = {cold_read, std::max(key.base, cold_read.from), append.created_at};
      break;
    }
    cold_data.starts.push_back(start);
  }
  void read_appends(const ColdRead& cold_read, ColdData& cold_data) {
    std::uint64_t bytes = 0;
    std::int64_t next = cold_read.from;
    for (const auto& [key, append] : log) {
      if (key.pid != cold_read.pid || append.end < cold_read.from || key.base > cold_read.to) continue;
      if (cold_read.bytes_max > 0 && bytes >= cold_read.bytes_max) break;
      cold_data.appends[key] = append;
      if (cold_read.bytes_max > 0) cold_data.appends[key].hashes.clear();
      bytes += append.raw_bytes;
      next = append.end + 1;
    }
    const bool whole = cold_read.bytes_max == 0 || bytes < cold_read.bytes_max;
    cold_data.covered.push_back(
        {cold_read.pid, cold_read.from, whole ? cold_read.to : std::min(cold_read.to, next - 1)});
  }
  void look_back(const AckCommand& ack, AckOutcome& out) {
    for (auto& back : out.look_back) {
      ++looked_back;
      ColdData cold_data;
      read_appends(back.range, cold_data);
      resolve_duplicate_acks(ack, back.range, cold_data, back.items, out);
    }
  }
};

class Cold : public ::testing::Test {
 protected:
  void SetUp() override { node.configure({{"dedupWindowSeconds", 60}}); }
  PopCommand named(const std::string& group, Subscription::Mode mode = Subscription::Mode::all) {
    PopCommand pop = node.pop_command();
    pop.group = group;
    pop.subscription.mode = mode;
    return pop;
  }
  // Pushes ten messages ten seconds apart and evicts the rows of the first `dropped`.
  Pid push_ten_and_evict(std::int64_t dropped) {
    Pid pid;
    for (int i = 0; i < 10; ++i) {
      timestamps.push_back(node.now);
      pid = node.push("p", {std::to_string(i)}).pid;
      node.now += 10 * kSecond;
    }
    node.now += 3'600 * kSecond;
    EXPECT_EQ(node.drop_rows(pid, dropped), 1U);
    EXPECT_EQ(node.partition(pid).rows_start, dropped);
    EXPECT_EQ(node.partition(pid).log_start, 0);
    EXPECT_EQ(node.store.rows(store::Keyspace::txns), static_cast<std::size_t>(10 - dropped));
    return pid;
  }
  AckCommand ack_of(Pid pid, const std::string& id, AckStatus status, const std::string& lease,
                    const std::string& group) {
    AckCommand ack;
    ack.group = group;
    ack.items.push_back(node.ack_item(pid, id, status, lease));
    return ack;
  }
  ColdNode node;
  std::vector<std::int64_t> timestamps;
};

TEST_F(Cold, PopClaimsAndFlagsColdMessages) {
  push_ten_and_evict(6);
  const auto out = node.execute(named("g"));
  ASSERT_EQ(out.claims.size(), 1U);
  EXPECT_EQ(out.claims[0].first, 0U);
  EXPECT_EQ(out.claims[0].last, 9U);
  EXPECT_TRUE(out.claims[0].cold);
}

TEST_F(Cold, APopReadsNoMoreThanItsLimitsLetItClaim) {
  std::vector<Pid> pids;
  for (int i = 0; i < 8; ++i) pids.push_back(node.push(std::to_string(i), {"a", "b"}).pid);
  node.now += 3'600 * kSecond;
  for (const Pid pid : pids) ASSERT_EQ(node.drop_rows(pid, 2), 1U);
  const auto wide = [&](const std::string& group, bool conflation = false) {
    PopCommand pop = named(group);
    pop.partitions_max = 64;
    pop.conflation = conflation;
    return pop;
  };
  node.configure({{"maxConcurrency", 3}});
  EXPECT_EQ(node.one<PopOutcome>(wide("a")).cold_reads.size(), 3U);
  EXPECT_EQ(node.one<PopOutcome>(wide("latest", true)).cold_reads.size(), 3U);
  EXPECT_EQ(node.execute(wide("a")).claims.size(), 3U);

  node.configure({{"rateLimit.messages", 1}, {"rateLimit.seconds", 1000}, {"rateLimit.burst", 4}});
  EXPECT_EQ(node.one<PopOutcome>(wide("b")).cold_reads.size(), 2U);
  EXPECT_EQ(node.execute(wide("b")).claims.size(), 2U);
  node.now += kSecond * 3 / 2;
  EXPECT_EQ(node.one<PopOutcome>(wide("b")).claims.size(), 1U);  // the size of one message does not matter
}

TEST_F(Cold, TimestampSubscriptionFindsColdMessage) {
  push_ten_and_evict(6);
  for (const std::int64_t wanted : {0, 3, 5, 6, 8}) {
    PopCommand pop = named("g" + std::to_string(wanted), Subscription::Mode::timestamp);
    pop.subscription.from_us = timestamps[static_cast<std::size_t>(wanted)];
    const auto out = node.execute(pop);
    ASSERT_EQ(out.claims.size(), 1U) << wanted;
    EXPECT_EQ(out.claims[0].first, static_cast<std::uint64_t>(wanted));
  }
  EXPECT_GT(node.resubmissions, 0);
}

// The cursor must not move until the cold read has completed.
TEST_F(Cold, SeekFindsColdMessage) {
  const Pid pid = push_ten_and_evict(6);
  SeekCommand seek;
  seek.queue = "q";
  seek.group = "g";
  for (const std::int64_t wanted : {3, 0, 5, 6, 8}) {
    seek.since_us = timestamps[static_cast<std::size_t>(wanted)];
    const auto before = node.cursor(pid, "g");
    const bool reads = !node.one<SeekOutcome>(seek).cold_reads.empty();
    EXPECT_TRUE(!reads || node.cursor(pid, "g") == before);
    EXPECT_EQ(node.execute(seek).partitions, 1U);
    EXPECT_EQ(node.cursor(pid, "g")->committed, wanted - 1);
  }
  EXPECT_GT(node.resubmissions, 0);
}

TEST_F(Cold, TimestampSubscriptionWorksWithAllRowsEvicted) {
  push_ten_and_evict(10);
  PopCommand pop = named("g", Subscription::Mode::timestamp);
  pop.subscription.from_us = timestamps[9];
  EXPECT_EQ(node.execute(pop).claims.at(0).first, 9U);
  pop = named("late", Subscription::Mode::timestamp);
  pop.subscription.from_us = timestamps[9] + kSecond;
  EXPECT_TRUE(node.execute(pop).claims.empty());
}

TEST_F(Cold, AckResolvesColdMessages) {
  const Pid pid = push_ten_and_evict(10);
  node.execute(named("g"));
  const auto out = node.execute(ack_of(pid, "4", AckStatus::completed, node.last_lease, "g"));
  EXPECT_TRUE(out.items[0].success);
  EXPECT_EQ(node.cursor(pid, "g")->committed, 4);
  EXPECT_GT(node.resubmissions, 0);
}

TEST_F(Cold, AckAwaitingColdReadChangesNothing) {
  const Pid pid = push_ten_and_evict(10);
  node.execute(named("g"));
  const auto before = node.cursor(pid, "g");
  const auto index = node.next_index;
  const auto out = node.one<AckOutcome>(ack_of(pid, "4", AckStatus::completed, node.last_lease, "g"));
  EXPECT_FALSE(out.cold_reads.empty());
  EXPECT_EQ(node.next_index, index);
  EXPECT_EQ(node.cursor(pid, "g"), before);
}

TEST_F(Cold, RecognisesDuplicateAckAfterEviction) {
  const Pid pid = push_ten_and_evict(10);
  node.execute(named("g"));
  ASSERT_TRUE(node.execute(ack_of(pid, "9", AckStatus::completed, node.last_lease, "g")).items[0].success);
  const auto again = node.execute(ack_of(pid, "3", AckStatus::completed, "", "g"));
  EXPECT_TRUE(again.items[0].success && again.items[0].noop);
  EXPECT_GT(node.looked_back, 0);
  EXPECT_FALSE(node.execute(ack_of(pid, "never", AckStatus::completed, "", "g")).items[0].success);
  EXPECT_FALSE(node.execute(ack_of(pid, "3", AckStatus::failed, "", "g")).items[0].success);
}

// Rows are kept for the configured delay, so only a raised delay needs a cold read.
TEST_F(Cold, DelayRaisedAfterEvictionApplies) {
  push_ten_and_evict(10);
  const std::int64_t age = (node.now - timestamps[9]) / kSecond;
  node.configure({{"dedupWindowSeconds", 60}, {"delayedProcessing", age + 15}});
  const auto out = node.execute(named("g"));
  ASSERT_EQ(out.claims.size(), 1U);
  EXPECT_EQ(out.claims[0].last, 8U - 1U);
}

// The pop must load the hash of the delivered message for the later ack.
TEST_F(Cold, AConflatedLeaseWithoutARowCanBeAcked) {
  const Pid pid = push_ten_and_evict(10);
  PopCommand pop = named("latest");
  pop.conflation = true;
  const auto out = node.execute(pop);
  ASSERT_EQ(out.claims.size(), 1U);
  EXPECT_EQ(out.claims[0].deliver_from, 9U);
  EXPECT_TRUE(
      node.execute(ack_of(pid, "9", AckStatus::completed, node.last_lease, "latest")).items[0].success);
  EXPECT_EQ(node.cursor(pid, "latest")->committed, 9);
}

// The 32 MiB limit applies to cold messages too.
TEST_F(Cold, PopRespectsByteLimit) {
  const Pid pid = push_ten_and_evict(10);
  for (auto& [key, append] : node.log) append.raw_bytes = 12U << 20;
  auto out = node.execute(named("g"));
  ASSERT_EQ(out.claims.size(), 1U);
  EXPECT_EQ(out.claims[0].last, 1U);
  for (auto& [key, append] : node.log) append.raw_bytes = 40U << 20;
  EXPECT_EQ(node.execute(named("h")).claims.at(0).last, 0U);
  EXPECT_EQ(pid.value, 1U);
}

// Runs the same random commands on two nodes, only one of which evicts rows.
class TwoNodes {
 public:
  explicit TwoNodes(unsigned seed) : random_(seed), began_(warm_.now) {
    both([](ColdNode& node) { node.configure({{"dedupWindowSeconds", 60}, {"retryLimit", 1}}); });
  }
  void step() {
    const std::int64_t pause = below(3) == 0 ? below(40) * kSecond : kSecond;
    both([&](ColdNode& node) { node.now += pause; });
    const std::string group = std::vector<std::string>{"all", "time", "latest", "q"}[index_below(4)];
    switch (below(5)) {
      case 0:
      case 1:
        return push();
      case 2:
        return pop(group);
      case 3:
        return ack(group);
      default:
        return drop_rows();
    }
  }
  void compare_state() {
    for (const Pid pid : {Pid{1}, Pid{2}})
      for (const char* name : {"all", "time", "latest", "__QUEUE_MODE__"}) compare_cursors(pid, name);
    ASSERT_EQ(warm_.dead_letters(), cold_.dead_letters());
  }
  int resubmissions() const { return cold_.resubmissions + cold_.looked_back; }
  int warm_resubmissions() const { return warm_.resubmissions; }

 private:
  int below(unsigned n) { return static_cast<int>(random_() % n); }
  std::size_t index_below(std::size_t n) { return random_() % n; }
  template <class Act>
  void both(Act&& act) {
    act(warm_);
    act(cold_);
  }

  void push() {
    const std::string partition = "p" + std::to_string(below(2));
    std::vector<std::string> ids;
    for (int i = below(3); i >= 0; --i) ids.push_back("id" + std::to_string(below(30)));
    const auto a = warm_.push(partition, ids);
    const auto b = cold_.push(partition, ids);
    ASSERT_EQ(a.pid, b.pid);
    for (std::size_t i = 0; i < ids.size(); ++i) {
      ASSERT_EQ(a.items[i].offset, b.items[i].offset);
      known_.emplace_back(a.pid, ids[i]);
    }
  }
  void pop(const std::string& group) {
    PopCommand pop = warm_.pop_command(static_cast<std::uint32_t>(1 + below(8)));
    pop.group = group == "q" ? std::string(kQueueMode) : group;
    pop.subscription.mode = group == "time" ? Subscription::Mode::timestamp : Subscription::Mode::all;
    pop.subscription.from_us = began_ + 120 * kSecond;
    if (group == "latest") pop.conflation = true;
    pop.commit_on_delivery = group == "q" && below(4) == 0;
    pop.lease_seconds = 20;
    lease_ = pop.lease_id.str();
    const auto a = warm_.execute(pop);
    const auto b = cold_.execute(pop);
    ASSERT_EQ(a.claims.size(), b.claims.size());
    std::map<Pid, PopClaim> by_pid;
    for (const auto& claim : a.claims) by_pid[claim.pid] = claim;
    for (const auto& claim : b.claims) {
      ASSERT_TRUE(by_pid.contains(claim.pid));
      ASSERT_EQ(by_pid[claim.pid].first, claim.first);
      ASSERT_EQ(by_pid[claim.pid].last, claim.last);
      ASSERT_EQ(by_pid[claim.pid].delivery_attempt, claim.delivery_attempt);
    }
    if (!pop.commit_on_delivery) return;
    warm_.settle(pop, a);
    cold_.settle(pop, b);
  }
  void ack(const std::string& group) {
    if (known_.empty()) return;
    AckCommand ack;
    ack.group = group == "q" ? std::string(kQueueMode) : group;
    for (int i = below(3); i >= 0; --i) {
      const auto& [pid, id] = known_[index_below(known_.size())];
      const auto status = std::vector<AckStatus>{AckStatus::completed, AckStatus::completed,
                                                 AckStatus::failed, AckStatus::dlq}[index_below(4)];
      ack.items.push_back(warm_.ack_item(pid, id, status, below(2) == 0 ? lease_ : ""));
    }
    const auto a = warm_.execute(ack);
    const auto b = cold_.execute(ack);
    for (std::size_t i = 0; i < ack.items.size(); ++i) {
      ASSERT_EQ(a.items[i].success, b.items[i].success);
      ASSERT_EQ(a.items[i].noop, b.items[i].noop);
      ASSERT_EQ(a.items[i].dlq, b.items[i].dlq);
      ASSERT_EQ(a.items[i].error, b.items[i].error);
    }
  }
  void drop_rows() {
    cold_.copy_rows_to_log();
    std::map<Pid, std::int64_t> rows_start;
    for (const auto& [key, append] : cold_.log)
      if (append.created_at < cold_.now - 61 * kSecond) rows_start[key.pid] = append.end + 1;
    for (const auto& [pid, start] : rows_start) cold_.drop_rows(pid, start);
  }
  void compare_cursors(Pid pid, const std::string& name) {
    const auto a = warm_.cursor(pid, name);
    const auto b = cold_.cursor(pid, name);
    ASSERT_EQ(a.has_value(), b.has_value()) << name;
    if (!a) return;
    ASSERT_EQ(a->committed, b->committed) << name;
    ASSERT_EQ(a->batch_end, b->batch_end) << name;
    ASSERT_EQ(a->delivered, b->delivered) << name;
  }

  ColdNode warm_, cold_;
  std::mt19937 random_;
  const std::int64_t began_;
  std::vector<std::pair<Pid, std::string>> known_;
  std::string lease_;
};

TEST(ColdEquivalence, EvictionDoesNotChangeOutcomes) {
  int resubmissions = 0;
  for (unsigned seed = 1; seed <= 40 && !HasFailure(); ++seed) {
    TwoNodes nodes(seed);
    for (int step = 0; step < 150 && !HasFailure(); ++step) {
      SCOPED_TRACE("seed " + std::to_string(seed) + " step " + std::to_string(step));
      nodes.step();
      nodes.compare_state();
    }
    resubmissions += nodes.resubmissions();
    EXPECT_EQ(nodes.warm_resubmissions(), 0);
  }
  EXPECT_GT(resubmissions, 100);
}

}  // namespace
}  // namespace queen::machine::cold_test
