#include "machine/model/control_entry.h"

#include <gmock/gmock.h>

#include "machine/tests/harness.h"
#include "machine/verify/check_state.h"

namespace queen::machine::control_entry_test {
namespace {

using namespace testing;
using store::Keyspace;

Result<Applied> apply_next(store::Store& store, std::uint64_t term, BytesView entry = encode_blank_entry()) {
  return apply_entry(store, EntryIndex{applied_index(store).value + 1}, term, decode_entry(entry).value());
}

std::vector<std::pair<std::uint64_t, std::uint64_t>> starts_of(const store::Store& store) {
  std::vector<std::pair<std::uint64_t, std::uint64_t>> out;
  const auto starts = applied_terms(store);
  for (const TermStart& start : starts.value()) out.emplace_back(start.first.value, start.term);
  return out;
}

TEST(ControlEntry, OnlyAMembershipEntryHasAMembership) {
  const Bytes entry = encode_membership_entry("members", 7);
  EXPECT_EQ(membership_in(entry), "members");
  for (std::size_t size = 0; size < entry.size(); ++size)
    EXPECT_EQ(membership_in(BytesView(entry).substr(0, size)), std::nullopt);
  EXPECT_EQ(membership_in(encode_blank_entry()), std::nullopt);
  Node node;
  node.push("p", {"a"});
  EXPECT_EQ(membership_in(encode_entry(node.entries[0])), std::nullopt);
  EXPECT_EQ(membership_in(encode_entry({0, 0, 0, {}, {Noop{}}})), std::nullopt);
}

TEST(ControlEntry, AMembershipMustBeAloneInItsEntry) {
  const MembershipSet set{"members", 7};
  EXPECT_TRUE(validate_entry({0, 0, 0, {}, {set}}));
  EXPECT_FALSE(validate_entry({0, 0, 0, {}, {set, Noop{}}}));
  EXPECT_FALSE(validate_entry({0, 0, 0, {{numbered_uuid(1), 0, 1}}, {set}}));
  EXPECT_FALSE(validate_entry({0, 0, 0, {}, {MembershipSet{"", 7}}}));
  EXPECT_FALSE(validate_entry({0, 0, 0, {}, {MembershipSet{"members", 0}}}));
}

// The second push is planned before the control entries that precede it are applied.
TEST(ControlEntry, StoresTheMembershipAndLeavesTheClockAndIdsAlone) {
  Node node;
  node.push("p1", {"a"});
  EXPECT_EQ(applied_membership(node.store), std::nullopt);
  const std::int64_t safe_time = safe_time_us(node.store);
  const std::uint64_t chain = digest_chain(node.store);
  node.next_index += 2;
  const auto planned = node.plan({node.command(PushCommand{{batch_of("q", "p2", {"b"})}})});

  ASSERT_TRUE(apply_next(node.store, 1));
  ASSERT_TRUE(apply_next(node.store, 1, encode_membership_entry("members", 7)));
  EXPECT_EQ(applied_membership(node.store), "members");
  EXPECT_EQ(node.store.get(Keyspace::meta, store::kMetaClusterVersion), store::encode_meta_u64(7));
  EXPECT_EQ(safe_time_us(node.store), safe_time);
  EXPECT_NE(digest_chain(node.store), chain);
  EXPECT_TRUE(apply_next(node.store, 1, encode_entry(*planned.entry)));
}

// The second push was planned on top of the first, or by a node that applied the first.
TEST(SkipMarker, AdvancesTheClockAndIdsAndRejectsAnEntryThatFollowsTheOriginal) {
  Node node;
  node.push("p1", {"a"});
  node.push("p2", {"b"});
  store::Store skipping;
  ASSERT_TRUE(apply_next(skipping, 4, encode_skip_marker(node.entries[0])));
  EXPECT_EQ(safe_time_us(skipping), node.entries[0].now_us);
  EXPECT_EQ(skipping.get(Keyspace::meta, store::kMetaNextPid),
            store::encode_meta_u64(node.entries[1].pid_base));
  EXPECT_FALSE(skipping.partition(Pid{1}));
  const auto next = apply_next(skipping, 4, encode_entry(node.entries[1]));
  ASSERT_FALSE(next);
  EXPECT_THAT(next.error().what, ::testing::HasSubstr("KV version base"));
}

TEST(SkipMarker, IsListedInIndexOrder) {
  store::Store store;
  for (int index = 1; index <= 10; ++index)
    ASSERT_TRUE(apply_next(store, 3, index < 9 ? encode_blank_entry() : encode_skip_marker(Entry{})));
  const auto skips = applied_skips(store);
  ASSERT_EQ(skips.size(), 2U);
  EXPECT_EQ(skips[0].index, EntryIndex{9});
  EXPECT_EQ(skips[1].index, EntryIndex{10});
  EXPECT_EQ(skips[1].term, 3U);
}

TEST(TermStarts, RecordsTheFirstEntryOfEachTermExceptZero) {
  store::Store store;
  ASSERT_TRUE(apply_next(store, 0));
  EXPECT_FALSE(store.get(Keyspace::meta, store::kMetaTermStarts));
  for (const std::uint64_t term : {1, 1, 4, 5, 5}) ASSERT_TRUE(apply_next(store, term));
  EXPECT_EQ(starts_of(store), (decltype(starts_of(store)){{2, 1}, {4, 4}, {5, 5}}));
  EXPECT_FALSE(apply_next(store, 4));
}

TEST(TermStarts, KeepsOnlyTheLastTerms) {
  store::Store store;
  for (std::uint64_t term = 1; term <= kTermStartsMax + 2; ++term) ASSERT_TRUE(apply_next(store, term));
  const auto starts = starts_of(store);
  ASSERT_EQ(starts.size(), kTermStartsMax);
  EXPECT_EQ(starts.front().second, 3U);
  EXPECT_EQ(starts.back().second, kTermStartsMax + 2);
}

TEST(TermStarts, ADamagedRowIsAnError) {
  using Numbers = std::vector<std::uint64_t>;
  store::Store store;
  for (const Numbers& numbers : {Numbers{1}, Numbers{1, 0}, Numbers{2, 1, 2, 2}, Numbers{1, 2, 2, 1}}) {
    store.put(Keyspace::meta, store::kMetaTermStarts, store::encode_meta_u64_list(numbers));
    EXPECT_FALSE(applied_terms(store));
  }
}

TEST(TermStarts, VerificationComparesThemWithTheAppliedEntry) {
  store::Store store;
  ASSERT_TRUE(apply_next(store, 3));
  const auto findings = [&] {
    FindingList found;
    check_state(store, "store", found);
    return found.all.size();
  };
  EXPECT_EQ(findings(), 0U);
  store.put(Keyspace::meta, store::kMetaTermStarts, store::encode_meta_u64_list({1, 2}));
  EXPECT_EQ(findings(), 1U);
  store.put(Keyspace::meta, store::kMetaTermStarts, store::encode_meta_u64_list({2, 3}));
  EXPECT_EQ(findings(), 1U);
}

}  // namespace
}  // namespace queen::machine::control_entry_test
