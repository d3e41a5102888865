#include "replica/histories/histories.h"

#include <gmock/gmock.h>

namespace queen::replica::histories_test {
namespace {

using testing::ElementsAre;

constexpr HistoryId kFirst{1}, kSecond{3}, kThird{5};

// The second history has entries 1 to 20 of the first, and the third has entries 1 to 30 of the second.
Histories recovered_twice() {
  const Fork at_20{.parent = kFirst, .last = {20}, .terms = {{2, {5}}, {4, {15}}}, .committed = {17}};
  const Fork at_30{.parent = kSecond, .last = {30}, .terms = {{5, {21}}}};
  return {{{.id = kFirst, .given_up = true},
           {.id = kSecond, .given_up = true, .fork = at_20},
           {.id = kThird, .fork = at_30}}};
}

Copy copy_of(HistoryId history, std::uint64_t term, std::uint64_t index) {
  return {.history = history, .last = {term, {index}}};
}

TEST(Histories, TheOrderOfMergesDoesNotMatter) {
  const Histories stale{{{.id = kFirst}, {.id = kSecond}}};
  Histories one = stale, other = recovered_twice();
  one.merge(recovered_twice());
  other.merge(stale);

  EXPECT_EQ(one, recovered_twice());
  EXPECT_EQ(other, recovered_twice());
}

TEST(Histories, TwoRecoveriesThatDidNotKnowEachOtherBothStayLive) {
  Histories one_side{{{.id = kFirst, .given_up = true}, {.id = kSecond}}};
  one_side.merge(Histories{{{.id = kFirst, .given_up = true}, {.id = kThird}}});
  EXPECT_THAT(one_side.live(), ElementsAre(kSecond, kThird));
}

TEST(Histories, ContainsACopyThatEndsAtOrBeforeTheForkWithTheSameTerm) {
  const Histories histories = recovered_twice();
  EXPECT_TRUE(histories.contains(kThird, copy_of(kFirst, 4, 20)));
  EXPECT_TRUE(histories.contains(kThird, copy_of(kFirst, 2, 14)));
  EXPECT_TRUE(histories.contains(kThird, copy_of(kSecond, 5, 30)));
}

TEST(Histories, DoesNotContainACopyThatIsLongerOrDiffersOrIsUnknown) {
  const Histories histories = recovered_twice();
  EXPECT_FALSE(histories.contains(kThird, copy_of(kFirst, 4, 21)));
  EXPECT_FALSE(histories.contains(kThird, copy_of(kFirst, 3, 16)));
  EXPECT_FALSE(histories.contains(kThird, copy_of(kFirst, 1, 3)));  // before the recorded terms
  EXPECT_FALSE(histories.contains(kThird, copy_of(kFirst, 0, 0)));
  EXPECT_FALSE(histories.contains(kThird, copy_of(HistoryId{7}, 4, 20)));
  EXPECT_FALSE(histories.contains(kFirst, copy_of(kSecond, 5, 21)));
}

TEST(Histories, CopiesShareTheEntriesUpToTheirFork) {
  const Histories histories = recovered_twice();
  const Copy serving = copy_of(kThird, 6, 99);
  EXPECT_EQ(histories.last_shared_entry(serving, copy_of(kFirst, 4, 50)).value, 20U);
  EXPECT_EQ(histories.last_shared_entry(serving, copy_of(kSecond, 5, 25)).value, 25U);
  EXPECT_EQ(histories.last_shared_entry(serving, copy_of(HistoryId{7}, 1, 9)).value, 0U);
}

TEST(Histories, ALaterLeaderMayHaveReplacedWhatTheKeptCopyHadNotCommitted) {
  EXPECT_EQ(recovered_twice().last_shared_entry(copy_of(kThird, 6, 99), copy_of(kFirst, 7, 50)).value, 17U);
}

TEST(Histories, ACycleOfForksEnds) {
  const Histories cycle{
      {{.id = kFirst, .fork = {.parent = kSecond}}, {.id = kSecond, .fork = {.parent = kFirst}}}};
  EXPECT_FALSE(cycle.contains(kFirst, copy_of(kThird, 1, 1)));
}

}  // namespace
}  // namespace queen::replica::histories_test
