#include "sim/checkers/linearizable.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <vector>

namespace queen::sim::linearizable_test {
namespace {

using History = std::vector<KvCall>;

KvRow row(std::string value, std::uint64_t version) {
  return {std::move(value), version};
}
const KvRow kNone{};

struct Time {
  std::int64_t called = 0;
  std::optional<std::int64_t> returned;
};

KvCall put(Time at, std::string value, std::uint64_t version) {
  KvCall call;
  call.kind = KvKind::put;
  call.value = value;
  call.called = at.called;
  call.returned = at.returned;
  if (at.returned) call.response = {true, row(std::move(value), version)};
  return call;
}
KvCall put_expecting(Time at, std::string value, std::uint64_t expect, KvResponse response) {
  KvCall call = put(at, std::move(value), 0);
  call.expect = expect;
  call.response = std::move(response);
  return call;
}
KvCall get(Time at, KvRow found) {
  KvCall call;
  call.called = at.called;
  call.returned = at.returned;
  call.response.row = std::move(found);
  return call;
}
KvCall del(Time at, KvResponse response) {
  KvCall call;
  call.kind = KvKind::del;
  call.called = at.called;
  call.returned = at.returned;
  call.response = std::move(response);
  return call;
}
KvCall incr(Time at, std::int64_t delta, KvResponse response) {
  KvCall call = del(at, std::move(response));
  call.kind = KvKind::incr;
  call.delta = delta;
  return call;
}

Linearizability verdict(const History& history) {
  return check_linearizable(history).linearizable;
}

TEST(Linearizable, AcceptsEmptyAndPendingHistories) {
  EXPECT_EQ(verdict({}), Linearizability::yes);
  EXPECT_EQ(verdict({put({1, {}}, "a", 0)}), Linearizability::yes);
}

TEST(Linearizable, ConcurrentReadSeesOldOrNewValue) {
  EXPECT_EQ(verdict({put({1, 9}, "a", 7), get({2, 3}, kNone)}), Linearizability::yes);
  EXPECT_EQ(verdict({put({1, 9}, "a", 7), get({2, 3}, row("a", 7))}), Linearizability::yes);
}

TEST(Linearizable, RejectsStaleRead) {
  const auto found = check_linearizable(History{put({1, 2}, "a", 7), get({3, 4}, kNone)});
  EXPECT_EQ(found.linearizable, Linearizability::no);
  EXPECT_EQ(found.responses, 2u);
  EXPECT_EQ(found.text, "[1, 2] put a: done, a (version 7)\n[3, 4] get: no row <- not linearizable\n");
}

TEST(Linearizable, RejectsNonMonotonicReads) {
  EXPECT_EQ(verdict({put({1, 2}, "a", 7), put({3, 20}, "b", 8), get({4, 5}, row("b", 8)),
                     get({6, 7}, row("a", 7))}),
            Linearizability::no);
}

TEST(Linearizable, ReportsShortestFailingPrefix) {
  const auto found = check_linearizable(
      History{put({1, 2}, "a", 7), get({3, 4}, row("b", 8)), put({5, 6}, "c", 9), get({7, 8}, kNone)});
  EXPECT_EQ(found.linearizable, Linearizability::no);
  EXPECT_EQ(found.responses, 2u);
  EXPECT_EQ(found.text.find("put c"), std::string::npos);
}

TEST(Linearizable, PendingWriteMayApplyLateOrNever) {
  EXPECT_EQ(verdict({put({1, {}}, "a", 0), get({5, 6}, kNone), get({7, 8}, row("a", 3))}),
            Linearizability::yes);
  EXPECT_EQ(verdict({put({1, {}}, "a", 0), get({5, 6}, kNone)}), Linearizability::yes);
}

TEST(Linearizable, PendingWriteAppliesAtMostOnce) {
  EXPECT_EQ(verdict({put({1, {}}, "a", 0), get({5, 6}, row("a", 3)), put({7, 8}, "b", 4),
                     get({9, 10}, row("a", 3))}),
            Linearizability::no);
}

TEST(Linearizable, PendingWriteHasOneVersion) {
  EXPECT_EQ(verdict({put({1, {}}, "a", 0), get({5, 6}, row("a", 3)), get({7, 8}, row("a", 4))}),
            Linearizability::no);
  // It cannot share a version with another write.
  EXPECT_EQ(verdict({put({1, {}}, "a", 0), get({5, 6}, row("a", 3)), put({7, 8}, "b", 3)}),
            Linearizability::no);
}

TEST(Linearizable, RejectsDuplicateVersions) {
  EXPECT_EQ(verdict({put({1, 2}, "a", 7), put({3, 4}, "b", 7)}), Linearizability::no);
}

TEST(Linearizable, EnforcesExpectedVersion) {
  const KvCall first = put({1, 2}, "a", 7);
  EXPECT_EQ(verdict({first, put_expecting({3, 4}, "b", 7, {true, row("b", 8)})}), Linearizability::yes);
  EXPECT_EQ(verdict({first, put_expecting({3, 4}, "b", 6, {true, row("b", 8)})}), Linearizability::no);
  EXPECT_EQ(verdict({first, put_expecting({3, 4}, "b", 6, {false, row("a", 7)})}), Linearizability::yes);
  EXPECT_EQ(verdict({first, put_expecting({3, 4}, "b", 7, {false, row("a", 7)})}), Linearizability::no);
  EXPECT_EQ(verdict({first, put_expecting({3, 4}, "b", 0, {true, row("b", 8)})}), Linearizability::no);
}

TEST(Linearizable, CompareAndSetHasOneWinner) {
  const KvCall first = put({1, 2}, "a", 7);
  const KvCall winner = put_expecting({3, 9}, "b", 7, {true, row("b", 8)});
  EXPECT_EQ(verdict({first, winner, put_expecting({4, 10}, "c", 7, {false, row("b", 8)})}),
            Linearizability::yes);
  EXPECT_EQ(verdict({first, winner, put_expecting({4, 10}, "c", 7, {true, row("c", 9)})}),
            Linearizability::no);
}

TEST(Linearizable, PendingWriteRequiresExpectedVersion) {
  KvCall late = put_expecting({3, {}}, "b", 6, {});
  EXPECT_EQ(verdict({put({1, 2}, "a", 7), late, get({5, 6}, row("b", 8))}), Linearizability::no);
  late.expect = 7;
  EXPECT_EQ(verdict({put({1, 2}, "a", 7), late, get({5, 6}, row("b", 8))}), Linearizability::yes);
}

TEST(Linearizable, PutIfAbsentHasOneWinner) {
  KvCall won = put({1, 5}, "a", 7), lost = put({2, 6}, "b", 0);
  won.kind = lost.kind = KvKind::put_if_absent;
  lost.response = {false, row("a", 7)};
  EXPECT_EQ(verdict({won, lost}), Linearizability::yes);
  lost.response = {true, row("b", 8)};
  EXPECT_EQ(verdict({won, lost}), Linearizability::no);
  lost.response = {false, kNone};
  EXPECT_EQ(verdict({won, lost}), Linearizability::no);
}

TEST(Linearizable, DeleteRemovesExistingRow) {
  const KvCall first = put({1, 2}, "a", 7);
  EXPECT_EQ(verdict({first, del({3, 4}, {true, row("a", 7)}), get({5, 6}, kNone)}), Linearizability::yes);
  EXPECT_EQ(verdict({first, del({3, 4}, {true, {}}), get({5, 6}, row("a", 7))}), Linearizability::no);
  EXPECT_EQ(verdict({first, del({3, 4}, {false, kNone})}), Linearizability::no);
  EXPECT_EQ(verdict({del({3, 4}, {false, kNone})}), Linearizability::yes);
  EXPECT_EQ(verdict({del({3, 4}, {true, {}})}), Linearizability::no);
  KvCall other = del({3, 4}, {true, {}});
  other.expect = 6;
  EXPECT_EQ(verdict({first, other}), Linearizability::no);
  other.expect = 7;
  EXPECT_EQ(verdict({first, other}), Linearizability::yes);
  // Deleting an absent key with expected version 0 succeeds.
  other.expect = 0;
  EXPECT_EQ(verdict({other}), Linearizability::yes);
}

TEST(Linearizable, CountsEveryIncrementOnce) {
  const KvCall one = incr({1, 9}, 2, {true, row("2", 7)});
  EXPECT_EQ(verdict({one, incr({2, 8}, 3, {true, row("5", 8)})}), Linearizability::yes);
  EXPECT_EQ(verdict({one, incr({2, 8}, 3, {true, row("3", 8)})}), Linearizability::no);
  EXPECT_EQ(verdict({one, incr({2, {}}, 3, {}), get({10, 11}, row("2", 7)), get({12, 13}, row("5", 8))}),
            Linearizability::yes);
  EXPECT_EQ(verdict({one, incr({2, {}}, 3, {}), get({10, 11}, row("8", 8))}), Linearizability::no);
}

TEST(Linearizable, RejectsIncrementOfNonNumber) {
  const KvCall text = put({1, 2}, "a", 7);
  EXPECT_EQ(verdict({text, incr({3, 4}, 1, {false, row("a", 7)})}), Linearizability::yes);
  EXPECT_EQ(verdict({text, incr({3, 4}, 1, {true, row("1", 8)})}), Linearizability::no);
  EXPECT_EQ(verdict({put({1, 2}, "4", 7), incr({3, 4}, 1, {false, row("4", 7)})}), Linearizability::no);
}

TEST(Linearizable, RowExpiresWithinItsInterval) {
  KvCall leased = put({1, 2}, "a", 7);
  leased.lifetime = KvLifetime{101, 102};
  EXPECT_EQ(verdict({leased, get({99, 100}, kNone)}), Linearizability::no);
  EXPECT_EQ(verdict({leased, get({99, 100}, row("a", 7))}), Linearizability::yes);
  EXPECT_EQ(verdict({leased, get({99, 101}, kNone)}), Linearizability::yes);
  EXPECT_EQ(verdict({leased, get({102, 104}, row("a", 7))}), Linearizability::yes);
  EXPECT_EQ(verdict({leased, get({103, 104}, row("a", 7))}), Linearizability::no);
  EXPECT_EQ(verdict({leased, get({101, 101}, kNone), get({102, 102}, row("a", 7))}), Linearizability::no);
}

TEST(Linearizable, ExpiredRowReappearsOnlyAfterClockReset) {
  KvCall leased = put({1, 2}, "a", 7);
  leased.lifetime = KvLifetime{101, 300, 150};
  const KvCall back = get({160, 161}, row("a", 7));
  EXPECT_EQ(verdict({leased, get({110, 111}, kNone), back}), Linearizability::yes);
  EXPECT_EQ(verdict({leased, get({90, 91}, kNone), back}), Linearizability::no);
  EXPECT_EQ(verdict({leased, get({151, 152}, kNone), back}), Linearizability::no);
  leased.lifetime->set_back_by.reset();
  EXPECT_EQ(verdict({leased, get({110, 111}, kNone), back}), Linearizability::no);
}

TEST(Linearizable, ExpiryAffectsOnlyItsOwnRow) {
  KvCall leased = put({1, 2}, "4", 7);
  leased.lifetime = KvLifetime{101, 102};
  EXPECT_EQ(verdict({leased, put({50, 51}, "b", 8), get({200, 201}, row("b", 8))}), Linearizability::yes);
  EXPECT_EQ(verdict({leased, put({50, 51}, "b", 8), get({200, 201}, kNone)}), Linearizability::no);
  // An increment keeps the row's lifetime, whatever its own would be.
  KvCall more = incr({50, 51}, 1, {true, row("5", 8)});
  more.lifetime = KvLifetime{1000, 1001};
  EXPECT_EQ(verdict({leased, more, get({200, 201}, kNone)}), Linearizability::yes);
  EXPECT_EQ(verdict({leased, more, get({200, 201}, row("5", 8))}), Linearizability::no);
}

TEST(Linearizable, IgnoresExpiryOfUnappliedWrite) {
  KvCall leased = put({1, {}}, "a", 0);
  leased.lifetime = KvLifetime{101, INT64_MAX};
  EXPECT_EQ(verdict({leased, get({200, 201}, kNone)}), Linearizability::yes);
  EXPECT_EQ(verdict({leased, get({200, 201}, row("a", 3)), get({300, 301}, kNone)}), Linearizability::yes);
}

TEST(Linearizable, StopsAtStepLimit) {
  const History history{put({1, 9}, "a", 7), put({1, 9}, "b", 8), get({10, 11}, row("c", 9))};
  EXPECT_EQ(check_linearizable(history, 1).linearizable, Linearizability::undecided);
  EXPECT_EQ(check_linearizable(history, 100).linearizable, Linearizability::no);
}

// Generates concurrent calls to a correct register and drops some responses.
History random_history(std::uint32_t seed, int calls) {
  std::mt19937 random(seed);
  const auto below = [&](int end) { return static_cast<int>(random() % static_cast<unsigned>(end)); };
  KvRow now;
  std::uint64_t next_version = 1;
  std::int64_t clients[4] = {1, 1, 1, 1};
  History history;
  for (int i = 0; i < calls; ++i) {
    std::int64_t& free = *std::ranges::min_element(clients);
    // The linearization point, which lies between the call and its response.
    const std::int64_t effect = (i + 1) * 10;
    KvCall call;
    call.called = std::min(std::max(free, effect - below(40)), effect);
    call.returned = effect + below(40);
    free = *call.returned + 1;
    const int kind = below(5);
    const bool there = now.version != 0;
    const std::string value = fmt::format("{}", below(50));
    bool applied = true;
    call.kind = static_cast<KvKind>(kind);
    if (call.kind == KvKind::put) call.value = value;
    if (call.kind == KvKind::put_if_absent) call.value = value;
    if (call.kind == KvKind::put && below(2) == 0) call.expect = below(2) == 0 ? now.version : 999'999u;
    if (call.kind == KvKind::put && call.expect) applied = *call.expect == now.version;
    if (call.kind == KvKind::put_if_absent) applied = !there;
    if (call.kind == KvKind::del) applied = there;
    if (call.kind == KvKind::incr) call.delta = below(9);
    if (call.kind == KvKind::incr)
      call.value = fmt::format("{}", (there ? std::stoi(now.value) : 0) + call.delta);
    if (call.kind == KvKind::del && applied) {
      call.response = {true, now};
      now = {};
    } else if (call.kind != KvKind::get && applied) {
      now = {call.value, next_version++};
      call.response = {true, now};
    } else {
      call.response = {false, now};
    }
    if (call.kind == KvKind::incr) call.value.clear();
    if (below(12) == 0) {
      call.returned.reset();
      call.response = {};
    }
    history.push_back(std::move(call));
  }
  return history;
}

TEST(Linearizable, AcceptsRandomCorrectHistories) {
  for (std::uint32_t seed = 1; seed <= 200; ++seed) {
    const auto found = check_linearizable(random_history(seed, 60));
    ASSERT_EQ(found.linearizable, Linearizability::yes) << "seed " << seed << "\n" << found.text;
  }
}

// Changes the version of one read to a version that was never issued.
TEST(Linearizable, RejectsRandomHistoriesWithCorruptRead) {
  int changed = 0;
  for (std::uint32_t seed = 1; seed <= 60; ++seed) {
    History history = random_history(seed, 60);
    // A write without a response could explain the changed read, so remove such writes.
    for (KvCall& call : history)
      if (!call.returned) call.kind = KvKind::get;
    if (check_linearizable(history).linearizable != Linearizability::yes) continue;
    const auto read = std::ranges::find_if(history, [](const KvCall& call) {
      return call.kind == KvKind::get && call.returned && call.response.row->version != 0;
    });
    if (read == history.end()) continue;
    read->response.row->version += 1'000'000;
    ++changed;
    const auto found = check_linearizable(history);
    ASSERT_EQ(found.linearizable, Linearizability::no) << "seed " << seed;
    EXPECT_NE(found.text.find("not linearizable"), std::string::npos);
  }
  EXPECT_GT(changed, 5);
}

}  // namespace
}  // namespace queen::sim::linearizable_test
