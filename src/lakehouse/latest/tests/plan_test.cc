#include "latest/plan.h"

#include <gmock/gmock.h>

#include "latest_format/shapes.h"

namespace queen::latest::plan_test {
namespace {

using sink::LatestPhase;
using testing::HasSubstr;

constexpr std::int64_t kBegan = 100 * kSecondUs, kThrough = 200 * kSecondUs;

// A table that is published through the end of its history.
struct CurrentTable : testing::Test {
  void begin(const Definition& definition) {
    in.history.pointer.k = 1;
    in.history.pointer.t_end = in.history.complete_through = in.history.now = kThrough;
    const ShapeOrigin origin{.source = in.sources.empty() ? nullptr : &in.sources.front(),
                             .history = &in.history.pointer};
    table.pointer = Pointer{
        .queue = "q", .state = "state", .began_at = kBegan, .definition = definition, .table = "table"};
    table.state =
        State{.working = {.definition = definition, .through = kThrough, .shape_basis = basis_of(origin)},
              .is_published = true};
  }

  Plan plan() const { return plan_for(in, table); }
  std::pair<LatestPhase, bool> phase_and_health() const {
    return {plan().status->phase, plan().status->healthy};
  }
  Version& working() { return table.state->working; }

  Situation in;
  Table table;
};

struct PlanOfASource : CurrentTable {
  PlanOfASource() {
    in.sources = {{.connector = "shop",
                   .table = "public.orders",
                   .copied_from = kBegan,
                   .checked_before = kThrough,
                   .periods = {{.from = kBegan, .to = kThrough, .copied_from = kBegan}}}};
    begin({.table = "public.orders", .from = kBegan});
  }
};

TEST_F(PlanOfASource, WaitsOnceItsChecksEndAndThenNeedsAnOperator) {
  in.history.now = kThrough + 10 * kSecondUs;
  EXPECT_EQ(phase_and_health(), std::pair(LatestPhase::current, true));
  in.history.now = kThrough + 20 * kSecondUs;
  EXPECT_EQ(phase_and_health(), std::pair(LatestPhase::waiting, true));

  in.history.now = kThrough + 60 * kSecondUs;
  for (const bool is_in_doubt : {false, true}) {
    in.sources.front().is_in_doubt = is_in_doubt;
    EXPECT_EQ(phase_and_health(), std::pair(LatestPhase::waiting, false));
    EXPECT_THAT(plan().status->reason, HasSubstr("queenctl connector describe shop"));
  }
}

struct PlanOfMessages : CurrentTable {
  PlanOfMessages() {
    in.request = Request{.queue = "q", .key = KeyKind::key, .requested_at = kBegan};
    begin({.key = KeyKind::key, .requested_at = kBegan});
  }
};

TEST_F(PlanOfMessages, GoesOnlyAsFarAsLossesAreCounted) {
  table.pointer->through = kThrough;
  in.history.pointer.t_end = kThrough + 10;
  in.history.complete_through = kThrough + 5;
  EXPECT_EQ(std::pair(plan().to, plan().publishes), std::pair(kThrough + 5, true));

  in.request->requested_at = kThrough + 7;
  EXPECT_TRUE(plan().begins_anew && !plan().publishes);
}

TEST_F(PlanOfMessages, RebuildsOutdatedRowsOnlyIfThatLosesNothing) {
  working().outdated = Gap{.noticed_at = kThrough, .reason = "why"};
  EXPECT_TRUE(plan().begins_anew && plan().publishes && plan().status->healthy);

  Situation expired = in, repaired = in, erased = in;
  expired.history.pointer.expired_before = 1;
  repaired.policy.repair_at = table.pointer->repair_at = kBegan + 1;
  erased.has_erasures = true;
  for (const Situation& lossy : {expired, repaired, erased}) {
    in = lossy;
    EXPECT_FALSE(plan().begins_anew || plan().publishes || plan().status->healthy);
    EXPECT_THAT(plan().status->reason, HasSubstr("why, and a rebuild"));

    in.request->acknowledged_at = kThrough;
    EXPECT_TRUE(!plan().begins_anew && plan().publishes && plan().status->healthy);
  }
}

TEST_F(PlanOfMessages, KeepsADamagedTableWhoseHistoryWasRepaired) {
  table.damage = "an object is missing";
  EXPECT_EQ(plan().action, Plan::Action::refresh);
  in.policy.repair_at = kBegan + 1;
  EXPECT_EQ(plan().action, Plan::Action::none);
  EXPECT_EQ(phase_and_health(), std::pair(LatestPhase::failed, false));
}

TEST_F(PlanOfMessages, IsNotCurrentBetweenTheRefreshesOfARebuild) {
  table.state->held = working();
  table.state->is_published = false;
  EXPECT_EQ(phase_and_health(), std::pair(LatestPhase::waiting, true));
}

TEST_F(PlanOfMessages, ChecksDecodingsAfterMaintenanceIfTheyMayHaveChanged) {
  in.decodes = true;
  in.history.pointer.maintained_k = 1;
  working().spans = {{.from = kBegan, .to = kThrough, .values = {.messages = 1, .decoded = 1}}};
  EXPECT_EQ(plan().action, Plan::Action::none);

  in.policy.decode_at = kThrough;
  EXPECT_TRUE(plan().checks_decodings && plan().action == Plan::Action::refresh);
  working().maintained_k = 1;
  EXPECT_EQ(plan().action, Plan::Action::none);
}

TEST_F(PlanOfMessages, AcceptsNoFindingBecauseTheOwnersTimeIsBehindTheRequest) {
  in.request->requested_at = kThrough + 5;
  EXPECT_GT(plan().noticed_at, in.request->requested_at);
}

}  // namespace
}  // namespace queen::latest::plan_test
