// Commands that apply or the log would reject are undone by the planner.
#include <gmock/gmock.h>

#include "machine/tests/harness.h"
#include "machine/verify/check_state.h"

namespace queen::machine::rejection_test {
namespace {

using namespace testing;
using ::testing::AllOf;
using ::testing::HasSubstr;

PushCommand push_of(std::vector<PushBatch> batches) {
  PushCommand push;
  push.batches = std::move(batches);
  return push;
}

TEST(Rejection, AKeyOneByteOverTheLimitIsNotLogged) {
  Node node;
  const auto outcomes = node.run({node.command(EphemeralConfigureCommand{std::string(472, 'a'), {}})});
  EXPECT_EQ(outcomes[0].code, ErrorCode::name_too_long);
  EXPECT_THAT(outcomes[0].error, AllOf(HasSubstr("queue"), HasSubstr("512"), HasSubstr("511")));
  EXPECT_TRUE(node.entries.empty());
  node.one<EphemeralConfigureOutcome>(EphemeralConfigureCommand{std::string(471, 'a'), {}});
}

TEST(Rejection, TheOtherCommandsOfTheEntryAreUnaffected) {
  Node with, without;
  const Command before = with.command(push_of({batch_of("q", "p", {"a"})}));
  const Command rejected = with.command(push_of(
      {batch_of("q", "p", {"b"}), batch_of("new", "p", {"c"}), batch_of("q", std::string(500, 'p'), {"d"})}));
  const Command after = with.command(push_of({batch_of("q", "p", {"b"}), batch_of("new", "p", {"c"})}));
  EXPECT_EQ(with.run({before, rejected, after})[1].code, ErrorCode::name_too_long);
  without.run({before, after});
  EXPECT_EQ(encode_entry(with.entries.at(0)), encode_entry(without.entries.at(0)));
  FindingList findings;
  check_state(with.store, "", findings);
  EXPECT_TRUE(findings.all.empty());
}

TEST(Rejection, AGroupIsNotRegisteredIfLaterPushesCouldNotBeApplied) {
  Node node;
  PopCommand pop = node.pop_command();
  pop.group = std::string(465, 'g');
  ASSERT_LE(store::kGroups.key(kTenant, "q", pop.group).size(), store::kKeyBytesMax);
  EXPECT_EQ(node.run({node.command(pop)})[0].code, ErrorCode::name_too_long);
  EXPECT_EQ(node.push("p", {"a"}).items[0].status, PushItemOutcome::Status::queued);
}

TEST(Rejection, AMalformedEffectIsNotLogged) {
  Node node;
  EXPECT_EQ(node.run({node.command(push_of({batch_of("q", "", {"a"})}))})[0].code, ErrorCode::internal);
  EXPECT_TRUE(node.entries.empty());
}

TEST(Rejection, AnEntryStaysWithinItsSizeLimit) {
  Node node;
  Planner planner(node.store, kDefaultBounds, 1000);
  const Command large = node.command(FlagCommand{"a", Bytes(1000, 'x')});
  const Command first = node.command(FlagCommand{"b", Bytes(600, 'x')});
  const Command second = node.command(FlagCommand{"c", Bytes(600, 'x')});
  const PlannedCycle cycle = planner.plan(std::vector{&large, &first, &second}, EntryIndex{1}, node.now);
  EXPECT_EQ(cycle.outcomes[0].code, ErrorCode::too_large);
  EXPECT_EQ(cycle.outcomes[1].code, ErrorCode::none);
  EXPECT_EQ(cycle.outcomes[2].code, ErrorCode::retry);
  EXPECT_EQ(cycle.entry->effects.size(), 1U);
}

TEST(Rejection, ApplyReportsAnOversizedKey) {
  Node node;
  Entry entry = *node.plan({node.command(push_of({batch_of("q", "p", {"a"})}))}).entry;
  std::get<QueueUpsert>(entry.effects[0]).queue = std::string(472, 'a');
  const auto applied = apply_entry(node.store, EntryIndex{1}, 0, entry);
  ASSERT_FALSE(applied);
  EXPECT_THAT(applied.error().what, HasSubstr("key of 512 bytes in queues"));
}

}  // namespace
}  // namespace queen::machine::rejection_test
