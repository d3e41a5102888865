// The ladder over sources of its own, in virtual time.
#include "broker/quota/tenant_limiter.h"

#include <gtest/gtest.h>

#include <map>

#include "broker/quota/quota_usage.h"
#include "support/manual_clock.h"

namespace queen::broker::tenant_limiter_test {
namespace {

using store::QuotaKind;
using store::QuotaRow;

const std::string kDefault(kDefaultTenant);
const std::string kOther = "01b7c0de-0001-7aaa-8bbb-00000000000a";
const std::string kThird = "01b7c0de-0001-7aaa-8bbb-00000000000b";

struct World {
  ManualClock clock;
  QuotaSettings settings;
  std::map<std::string, bool, std::less<>> off;
  std::map<std::pair<QuotaKind, std::string>, QuotaRow> quotas;
  TenantUse use;
  std::vector<Counted> counts;
  std::unique_ptr<TenantLimiter> made;

  TenantLimiter& limiter() {
    if (!made) made = std::make_unique<TenantLimiter>(sources(), clock, settings);
    return *made;
  }
  TenantLimiter::Sources sources() {
    return {[this](std::string_view name) { return off.find(name) == off.end(); },
            [this](QuotaKind kind, const std::string& tenant) -> std::optional<QuotaRow> {
              const auto at = quotas.find({kind, tenant});
              if (at == quotas.end()) return std::nullopt;
              return at->second;
            },
            [this] {
              std::vector<std::pair<std::string, QuotaRow>> out;
              for (const auto& [key, row] : quotas)
                if (key.first == QuotaKind::kv) out.emplace_back(key.second, row);
              return out;
            },
            [this](const std::string&, Counted what) {
              counts.push_back(what);
              return use;
            }};
  }
  void limit(const std::string& tenant, QuotaRow row) {
    row.enabled = true;
    quotas[{QuotaKind::kv, tenant}] = row;
    limiter().forget();
    limiter().count_now(tenant);
  }
  std::string kv(const std::string& tenant, bool writes, const Weight& adds = {}) {
    return verdict(limiter().kv(tenant, writes, adds));
  }
  static std::string verdict(const TenantLimiter::Pass& pass) { return pass ? "" : text(pass.error()); }
  static std::string verdict(const std::optional<Denied>& denied) { return denied ? text(*denied) : ""; }
  static std::string text(const Denied& denied) {
    constexpr std::array kKinds{"invalid", "forbidden", "rate_limited", "unavailable"};
    return std::string(kKinds.at(denied.kind)) + " " + denied.error + " " +
           std::to_string(denied.retry_after_s);
  }
};

QuotaRow rows(std::int64_t count) {
  QuotaRow row;
  row.max_rows = count;
  return row;
}

TEST(TenantLimiter, LetsABurstPassAndThenTheRate) {
  World world;
  for (int i = 0; i < 200; ++i) ASSERT_EQ(world.kv(kDefault, true), "") << i;
  EXPECT_EQ(world.kv(kDefault, true), "rate_limited rate_limited 1");
  for (int i = 0; i < 400; ++i) ASSERT_EQ(world.kv(kDefault, false), "") << i;
  EXPECT_EQ(world.kv(kDefault, false), "rate_limited rate_limited 1");
  world.clock.advance(100'000);  // ten writes, twenty reads
  for (int i = 0; i < 10; ++i) ASSERT_EQ(world.kv(kDefault, true), "") << i;
  EXPECT_EQ(world.kv(kDefault, true), "rate_limited rate_limited 1");
  EXPECT_EQ(world.kv(kOther, true), "");  // another tenant has a bucket of its own
}

TEST(TenantLimiter, TellsWhenToComeAgain) {
  World world;
  world.settings.ephemeral_messages = {10, 100};
  EXPECT_EQ(World::verdict(world.limiter().ephemeral(kDefault, 100)), "");
  EXPECT_EQ(World::verdict(world.limiter().ephemeral(kDefault, 35)), "rate_limited rate_limited 4");
  world.clock.advance(3'500'000);
  EXPECT_EQ(World::verdict(world.limiter().ephemeral(kDefault, 35)), "");
}

TEST(TenantLimiter, LetsACallAboveTheBurstPassWhenTheBucketIsFull) {
  World world;
  world.settings.ephemeral_messages = {10, 100};
  EXPECT_EQ(World::verdict(world.limiter().ephemeral(kDefault, 150)), "");
  world.clock.advance(5'000'000);  // pays the debt
  EXPECT_EQ(World::verdict(world.limiter().ephemeral(kDefault, 1)), "rate_limited rate_limited 1");
  world.clock.advance(100'000);
  EXPECT_EQ(World::verdict(world.limiter().ephemeral(kDefault, 1)), "");
}

TEST(TenantLimiter, TakesTheRatesOfTheTenant) {
  World world;
  QuotaRow row;
  row.max_writes_per_s = 3;
  world.limit(kDefault, row);
  for (int i = 0; i < 6; ++i) ASSERT_EQ(world.kv(kDefault, true), "") << i;
  EXPECT_EQ(world.kv(kDefault, true), "rate_limited rate_limited 1");
}

TEST(TenantLimiter, ClimbsPauseGrantRateOccupancyInThisOrder) {
  World world;
  world.settings.kv_writes = {1, 1};
  world.off["kv_enabled"] = true;
  QuotaRow row = rows(1);
  world.limit(kOther, row);
  world.quotas.at({QuotaKind::kv, kOther}).enabled = false;
  world.limiter().forget();
  EXPECT_EQ(world.kv(kOther, true, {5, 0, 0}), "unavailable kv_disabled 1");
  world.off.clear();
  world.limiter().forget();
  EXPECT_EQ(world.kv(kOther, true, {5, 0, 0}), "forbidden feature_gated 0");
  world.quotas.at({QuotaKind::kv, kOther}).enabled = true;
  world.limiter().forget();
  EXPECT_EQ(world.kv(kOther, true, {5, 0, 0}), "forbidden kv_quota_exceeded 0");
  EXPECT_EQ(world.kv(kOther, true, {5, 0, 0}),
            "rate_limited rate_limited 1");  // the refused call spent its token
}

TEST(TenantLimiter, AsksForAGrantWhenItMust) {
  World world;
  EXPECT_EQ(world.kv(kOther, false), "");
  World strict;
  strict.settings.kv_require_grant = strict.settings.ephemeral_require_grant = true;
  EXPECT_EQ(strict.kv(kOther, false), "forbidden feature_gated 0");
  EXPECT_EQ(World::verdict(strict.limiter().ephemeral(kOther, 0)), "forbidden feature_gated 0");
  EXPECT_EQ(World::verdict(strict.limiter().timers(kOther, {}, 0)), "forbidden feature_gated 0");
  EXPECT_EQ(strict.kv(kDefault, false), "");
  strict.limit(kOther, {});
  EXPECT_EQ(strict.kv(kOther, false), "");
  EXPECT_EQ(World::verdict(strict.limiter().ephemeral(kOther, 0)), "forbidden feature_gated 0");
}

TEST(TenantLimiter, KeepsNoMoreTenantsThanItMay) {
  World world;
  world.settings.tenants_max = 2;
  EXPECT_EQ(world.kv(kDefault, false), "");
  EXPECT_EQ(world.kv(kOther, false), "");
  EXPECT_EQ(world.kv(kThird, false), "unavailable kv_unavailable 1");
  EXPECT_EQ(World::verdict(world.limiter().ephemeral(kThird, 1)), "unavailable ephemeral_unavailable 1");
  EXPECT_EQ(world.kv(kOther, false), "");
}

TEST(TenantLimiter, SeesWhatAnOperatorSaidWithinASecond) {
  World world;
  EXPECT_EQ(world.kv(kDefault, false), "");
  world.off["kv_enabled"] = true;
  EXPECT_EQ(world.kv(kDefault, false), "");
  world.clock.advance(1'000'000);
  EXPECT_EQ(world.kv(kDefault, false), "unavailable kv_disabled 1");
  EXPECT_EQ(World::verdict(world.limiter().kv_console(kDefault)), "");  // needs no surface
  EXPECT_FALSE(world.limiter().shown().kv);
}

TEST(TenantLimiter, RefusesForGoodInsideATransaction) {
  World world;
  world.settings.kv_writes = {1, 1};
  EXPECT_EQ(world.kv(kDefault, true), "");
  EXPECT_EQ(World::verdict(world.limiter().kv_in_transaction(kDefault, {})), "");  // no rate
  world.off["kv_enabled"] = world.off["timers_schedule_enabled"] = true;
  world.limiter().forget();
  EXPECT_EQ(World::verdict(world.limiter().kv_in_transaction(kDefault, {})), "forbidden kv_disabled 0");
  EXPECT_EQ(World::verdict(world.limiter().timers_in_transaction(kDefault, {}, 0)),
            "forbidden timers_disabled 0");
}

TEST(TenantLimiter, ChargesRowsAndBytesAndGivesThemBack) {
  World world;
  world.use = {8, 100, 0};
  QuotaRow row = rows(10);
  row.max_bytes = 150;
  world.limit(kDefault, row);
  EXPECT_EQ(world.kv(kDefault, true, {1, 51, 0}), "forbidden kv_quota_exceeded 0");
  {
    auto pass = world.limiter().kv(kDefault, true, {2, 20, 0});
    ASSERT_TRUE(pass);
    EXPECT_EQ(world.kv(kDefault, true, {1, 0, 0}), "forbidden kv_quota_exceeded 0");
    EXPECT_EQ(world.kv(kDefault, true, {}), "");  // deletes add nothing
    pass->give_back();
  }
  world.limiter().count_now(kDefault);
  EXPECT_EQ(world.kv(kDefault, true, {2, 20, 0}), "");  // stays spent
  EXPECT_EQ(world.kv(kDefault, true, {1, 0, 0}), "forbidden kv_quota_exceeded 0");
}

TEST(TenantLimiter, ReleasesABlockedTenantBelowItsShare) {
  World world;
  world.use = {100, 0, 0};
  world.limit(kDefault, rows(100));
  EXPECT_EQ(world.kv(kDefault, true, {1, 0, 0}), "forbidden kv_quota_exceeded 0");
  world.use.kv_rows = 95;
  world.limiter().count_now(kDefault);
  EXPECT_EQ(world.kv(kDefault, true, {1, 0, 0}), "forbidden kv_quota_exceeded 0");
  world.use.kv_rows = 89;
  world.limiter().count_now(kDefault);
  EXPECT_EQ(world.kv(kDefault, true, {1, 0, 0}), "");
}

TEST(TenantLimiter, DoesNotBlockForOneCallThatIsTooLarge) {
  World world;
  world.use = {50, 0, 0};
  world.limit(kDefault, rows(100));
  EXPECT_EQ(world.kv(kDefault, true, {51, 0, 0}), "forbidden kv_quota_exceeded 0");
  EXPECT_EQ(world.kv(kDefault, true, {50, 0, 0}), "");
}

TEST(TenantLimiter, CountsALimitedTenantMoreOftenWhenItIsNearItsCap) {
  World world;
  world.use = {10, 0, 0};
  world.limit(kDefault, rows(100));
  EXPECT_EQ(world.counts, std::vector{Counted::kv});
  const auto counts_within = [&](std::int64_t seconds) {
    world.counts.clear();
    for (std::int64_t i = 0; i < seconds; ++i) {
      world.clock.advance(1'000'000);
      world.limiter().count_due();
    }
    return world.counts.size();
  };
  EXPECT_EQ(counts_within(20), 2U);
  EXPECT_FALSE(world.limiter().shown().quota_hot);
  world.use.kv_rows = 80;
  counts_within(10);
  EXPECT_EQ(counts_within(10), 10U);
  EXPECT_TRUE(world.limiter().shown().quota_hot);
  EXPECT_EQ(world.limiter().shown().quota_tenants, 1U);
}

TEST(TenantLimiter, RefusesUntilALimitedTenantIsCounted) {
  World world;
  QuotaRow row = rows(10);
  row.enabled = true;
  world.quotas[{QuotaKind::kv, kDefault}] = row;
  EXPECT_EQ(world.kv(kDefault, true, {1, 1, 0}), "unavailable kv_unavailable 1");
  EXPECT_EQ(world.kv(kDefault, false), "unavailable kv_unavailable 1");
  world.limiter().count_due();
  EXPECT_EQ(world.kv(kDefault, true, {1, 1, 0}), "");
}

TEST(TenantLimiter, HoldsTimersToTheirAllowanceAndHorizon) {
  World world;
  world.use.timers = 8;
  QuotaRow row;
  row.max_timers = 10;
  row.max_timer_horizon_s = 60;
  world.limit(kDefault, row);
  EXPECT_EQ(world.counts, std::vector{Counted::timers});
  EXPECT_EQ(World::verdict(world.limiter().timers(kDefault, {0, 0, 1}, 60'000'001)),
            "invalid timer_horizon_exceeded 0");
  EXPECT_EQ(World::verdict(world.limiter().timers(kDefault, {0, 0, 3}, 60'000'000)),
            "forbidden timers_quota_exceeded 0");
  EXPECT_EQ(World::verdict(world.limiter().timers(kDefault, {0, 0, 1}, -5)), "");
  EXPECT_EQ(world.kv(kDefault, true, {7, 7, 0}), "");  // KV has no cap
}

TEST(TenantLimiter, SpendsTheWriteRateOfKvOnSchedules) {
  World world;
  world.settings.kv_writes = {1, 1};
  EXPECT_EQ(World::verdict(world.limiter().timers(kDefault, {0, 0, 1}, 0)), "");
  EXPECT_EQ(world.kv(kDefault, true), "rate_limited rate_limited 1");
}

TEST(QuotaUsage, CountsWhatIsInFlightThroughACount) {
  QuotaUsage usage;
  usage.count_begins();
  usage.count_ends(0, 10, 90);
  usage.take(3);
  usage.count_begins();
  usage.settle(3, true);
  usage.count_ends(3, 10, 90);
  EXPECT_EQ(usage.held(), 6);  // the count may not have met it: never too little
  usage.count_begins();
  usage.count_ends(3, 10, 90);
  EXPECT_EQ(usage.held(), 3);
}

}  // namespace
}  // namespace queen::broker::tenant_limiter_test
