// Tests the limiter with fake sources, in virtual time.
#include "broker/quota/tenant_limiter.h"

#include <gtest/gtest.h>

#include <map>

#include "broker/quota/tenant_limiter.h"
#include "support/manual_clock.h"

namespace queen::broker::tenant_limiter_test {
namespace {

using store::QuotaKind;
using store::QuotaRow;

const std::string kDefault(kDefaultTenant);
const std::string kOther = "01b7c0de-0001-7aaa-8bbb-00000000000a";
const std::string kThird = "01b7c0de-0001-7aaa-8bbb-00000000000b";

struct Fixture {
  ManualClock clock;
  QuotaSettings settings;
  std::map<std::string, bool, std::less<>> off;
  std::map<std::pair<QuotaKind, std::string>, QuotaRow> quotas;
  TenantUsage use;
  std::vector<UsageKind> counts;
  std::unique_ptr<TenantLimiter> instance;

  TenantLimiter& limiter() {
    if (!instance) instance = std::make_unique<TenantLimiter>(sources(), clock, settings);
    return *instance;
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
            [this](const std::string&, UsageKind what) {
              counts.push_back(what);
              return use;
            }};
  }
  void limit(const std::string& tenant, QuotaRow row) {
    row.enabled = true;
    quotas[{QuotaKind::kv, tenant}] = row;
    limiter().invalidate_cache();
    limiter().count_now(tenant);
  }
  std::string kv(const std::string& tenant, bool writes, const UsageDelta& adds = {}) {
    return verdict(limiter().kv(tenant, writes, adds));
  }
  static std::string verdict(const TenantLimiter::ChargeResult& charge) {
    return charge ? "" : text(charge.error());
  }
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

TEST(TenantLimiter, AllowsBurstThenLimitsRate) {
  Fixture fixture;
  for (int i = 0; i < 200; ++i) ASSERT_EQ(fixture.kv(kDefault, true), "") << i;
  EXPECT_EQ(fixture.kv(kDefault, true), "rate_limited rate_limited 1");
  for (int i = 0; i < 400; ++i) ASSERT_EQ(fixture.kv(kDefault, false), "") << i;
  EXPECT_EQ(fixture.kv(kDefault, false), "rate_limited rate_limited 1");
  fixture.clock.advance(100'000);  // ten writes, twenty reads
  for (int i = 0; i < 10; ++i) ASSERT_EQ(fixture.kv(kDefault, true), "") << i;
  EXPECT_EQ(fixture.kv(kDefault, true), "rate_limited rate_limited 1");
  EXPECT_EQ(fixture.kv(kOther, true), "");  // another tenant has a bucket of its own
}

TEST(TenantLimiter, ReportsRetryAfter) {
  Fixture fixture;
  fixture.settings.ephemeral_messages = {10, 100};
  EXPECT_EQ(Fixture::verdict(fixture.limiter().ephemeral(kDefault, 100)), "");
  EXPECT_EQ(Fixture::verdict(fixture.limiter().ephemeral(kDefault, 35)), "rate_limited rate_limited 4");
  fixture.clock.advance(3'500'000);
  EXPECT_EQ(Fixture::verdict(fixture.limiter().ephemeral(kDefault, 35)), "");
}

TEST(TenantLimiter, AllowsOversizedRequestWhenBucketIsFull) {
  Fixture fixture;
  fixture.settings.ephemeral_messages = {10, 100};
  EXPECT_EQ(Fixture::verdict(fixture.limiter().ephemeral(kDefault, 150)), "");
  fixture.clock.advance(5'000'000);  // pays the debt
  EXPECT_EQ(Fixture::verdict(fixture.limiter().ephemeral(kDefault, 1)), "rate_limited rate_limited 1");
  fixture.clock.advance(100'000);
  EXPECT_EQ(Fixture::verdict(fixture.limiter().ephemeral(kDefault, 1)), "");
}

TEST(TenantLimiter, TenantRateOverridesDefault) {
  Fixture fixture;
  QuotaRow row;
  row.max_writes_per_s = 3;
  fixture.limit(kDefault, row);
  for (int i = 0; i < 6; ++i) ASSERT_EQ(fixture.kv(kDefault, true), "") << i;
  EXPECT_EQ(fixture.kv(kDefault, true), "rate_limited rate_limited 1");
}

TEST(TenantLimiter, ChecksSwitchGrantRateAndQuotaInOrder) {
  Fixture fixture;
  fixture.settings.kv_writes = {1, 1};
  fixture.off["kv_enabled"] = true;
  QuotaRow row = rows(1);
  fixture.limit(kOther, row);
  fixture.quotas.at({QuotaKind::kv, kOther}).enabled = false;
  fixture.limiter().invalidate_cache();
  EXPECT_EQ(fixture.kv(kOther, true, {5, 0, 0}), "unavailable kv_disabled 1");
  fixture.off.clear();
  fixture.limiter().invalidate_cache();
  EXPECT_EQ(fixture.kv(kOther, true, {5, 0, 0}), "forbidden feature_gated 0");
  fixture.quotas.at({QuotaKind::kv, kOther}).enabled = true;
  fixture.limiter().invalidate_cache();
  EXPECT_EQ(fixture.kv(kOther, true, {5, 0, 0}), "forbidden kv_quota_exceeded 0");
  EXPECT_EQ(fixture.kv(kOther, true, {5, 0, 0}),
            "rate_limited rate_limited 1");  // the rejected request used the token
}

TEST(TenantLimiter, RequiresGrantWhenConfigured) {
  Fixture fixture;
  EXPECT_EQ(fixture.kv(kOther, false), "");
  Fixture strict;
  strict.settings.kv_require_grant = strict.settings.ephemeral_require_grant = true;
  EXPECT_EQ(strict.kv(kOther, false), "forbidden feature_gated 0");
  EXPECT_EQ(Fixture::verdict(strict.limiter().ephemeral(kOther, 0)), "forbidden feature_gated 0");
  EXPECT_EQ(Fixture::verdict(strict.limiter().timers(kOther, {}, 0)), "forbidden feature_gated 0");
  EXPECT_EQ(strict.kv(kDefault, false), "");
  strict.limit(kOther, {});
  EXPECT_EQ(strict.kv(kOther, false), "");
  EXPECT_EQ(Fixture::verdict(strict.limiter().ephemeral(kOther, 0)), "forbidden feature_gated 0");
}

TEST(TenantLimiter, LimitsTrackedTenants) {
  Fixture fixture;
  fixture.settings.tenants_max = 2;
  EXPECT_EQ(fixture.kv(kDefault, false), "");
  EXPECT_EQ(fixture.kv(kOther, false), "");
  EXPECT_EQ(fixture.kv(kThird, false), "unavailable kv_unavailable 1");
  EXPECT_EQ(Fixture::verdict(fixture.limiter().ephemeral(kThird, 1)), "unavailable ephemeral_unavailable 1");
  EXPECT_EQ(fixture.kv(kOther, false), "");
}

TEST(TenantLimiter, SwitchTakesEffectWithinASecond) {
  Fixture fixture;
  EXPECT_EQ(fixture.kv(kDefault, false), "");
  fixture.off["kv_enabled"] = true;
  EXPECT_EQ(fixture.kv(kDefault, false), "");
  fixture.clock.advance(1'000'000);
  EXPECT_EQ(fixture.kv(kDefault, false), "unavailable kv_disabled 1");
  EXPECT_EQ(Fixture::verdict(fixture.limiter().kv_console(kDefault)), "");  // ignores the switch
  EXPECT_FALSE(fixture.limiter().snapshot().kv);
}

TEST(TenantLimiter, PauseIsForbiddenInTransaction) {
  Fixture fixture;
  fixture.settings.kv_writes = {1, 1};
  EXPECT_EQ(fixture.kv(kDefault, true), "");
  EXPECT_EQ(Fixture::verdict(fixture.limiter().kv_in_transaction(kDefault, {})), "");  // no rate
  fixture.off["kv_enabled"] = fixture.off["timers_schedule_enabled"] = true;
  fixture.limiter().invalidate_cache();
  EXPECT_EQ(Fixture::verdict(fixture.limiter().kv_in_transaction(kDefault, {})), "forbidden kv_disabled 0");
  EXPECT_EQ(Fixture::verdict(fixture.limiter().timers_in_transaction(kDefault, {}, 0)),
            "forbidden timers_disabled 0");
}

TEST(TenantLimiter, ChargesAndRefundsRowsAndBytes) {
  Fixture fixture;
  fixture.use = {8, 100, 0};
  QuotaRow row = rows(10);
  row.max_bytes = 150;
  fixture.limit(kDefault, row);
  EXPECT_EQ(fixture.kv(kDefault, true, {1, 51, 0}), "forbidden kv_quota_exceeded 0");
  {
    auto charge = fixture.limiter().kv(kDefault, true, {2, 20, 0});
    ASSERT_TRUE(charge);
    EXPECT_EQ(fixture.kv(kDefault, true, {1, 0, 0}), "forbidden kv_quota_exceeded 0");
    EXPECT_EQ(fixture.kv(kDefault, true, {}), "");  // deletes add nothing
    charge->refund();
  }
  fixture.limiter().count_now(kDefault);
  EXPECT_EQ(fixture.kv(kDefault, true, {2, 20, 0}), "");  // stays spent
  EXPECT_EQ(fixture.kv(kDefault, true, {1, 0, 0}), "forbidden kv_quota_exceeded 0");
}

TEST(TenantLimiter, UnblocksTenantBelowReleaseThreshold) {
  Fixture fixture;
  fixture.use = {100, 0, 0};
  fixture.limit(kDefault, rows(100));
  EXPECT_EQ(fixture.kv(kDefault, true, {1, 0, 0}), "forbidden kv_quota_exceeded 0");
  fixture.use.kv_rows = 95;
  fixture.limiter().count_now(kDefault);
  EXPECT_EQ(fixture.kv(kDefault, true, {1, 0, 0}), "forbidden kv_quota_exceeded 0");
  fixture.use.kv_rows = 89;
  fixture.limiter().count_now(kDefault);
  EXPECT_EQ(fixture.kv(kDefault, true, {1, 0, 0}), "");
}

TEST(TenantLimiter, DoesNotBlockForOneCallThatIsTooLarge) {
  Fixture fixture;
  fixture.use = {50, 0, 0};
  fixture.limit(kDefault, rows(100));
  EXPECT_EQ(fixture.kv(kDefault, true, {51, 0, 0}), "forbidden kv_quota_exceeded 0");
  EXPECT_EQ(fixture.kv(kDefault, true, {50, 0, 0}), "");
}

TEST(TenantLimiter, CountsALimitedTenantMoreOftenWhenItIsNearItsCap) {
  Fixture fixture;
  fixture.use = {10, 0, 0};
  fixture.limit(kDefault, rows(100));
  EXPECT_EQ(fixture.counts, std::vector{UsageKind::kv});
  const auto counts_within = [&](std::int64_t seconds) {
    fixture.counts.clear();
    for (std::int64_t i = 0; i < seconds; ++i) {
      fixture.clock.advance(1'000'000);
      fixture.limiter().count_due();
    }
    return fixture.counts.size();
  };
  EXPECT_EQ(counts_within(20), 2U);
  EXPECT_FALSE(fixture.limiter().snapshot().quota_hot);
  fixture.use.kv_rows = 80;
  counts_within(10);
  EXPECT_EQ(counts_within(10), 10U);
  EXPECT_TRUE(fixture.limiter().snapshot().quota_hot);
  EXPECT_EQ(fixture.limiter().snapshot().quota_tenants, 1U);
}

TEST(TenantLimiter, RejectsUntilUsageIsCounted) {
  Fixture fixture;
  QuotaRow row = rows(10);
  row.enabled = true;
  fixture.quotas[{QuotaKind::kv, kDefault}] = row;
  EXPECT_EQ(fixture.kv(kDefault, true, {1, 1, 0}), "unavailable kv_unavailable 1");
  EXPECT_EQ(fixture.kv(kDefault, false), "unavailable kv_unavailable 1");
  fixture.limiter().count_due();
  EXPECT_EQ(fixture.kv(kDefault, true, {1, 1, 0}), "");
}

TEST(TenantLimiter, EnforcesTimerQuotaAndHorizon) {
  Fixture fixture;
  fixture.use.timers = 8;
  QuotaRow row;
  row.max_timers = 10;
  row.max_timer_horizon_s = 60;
  fixture.limit(kDefault, row);
  EXPECT_EQ(fixture.counts, std::vector{UsageKind::timers});
  EXPECT_EQ(Fixture::verdict(fixture.limiter().timers(kDefault, {0, 0, 1}, 60'000'001)),
            "invalid timer_horizon_exceeded 0");
  EXPECT_EQ(Fixture::verdict(fixture.limiter().timers(kDefault, {0, 0, 3}, 60'000'000)),
            "forbidden timers_quota_exceeded 0");
  EXPECT_EQ(Fixture::verdict(fixture.limiter().timers(kDefault, {0, 0, 1}, -5)), "");
  EXPECT_EQ(fixture.kv(kDefault, true, {7, 7, 0}), "");  // KV has no cap
}

TEST(TenantLimiter, SpendsTheWriteRateOfKvOnSchedules) {
  Fixture fixture;
  fixture.settings.kv_writes = {1, 1};
  EXPECT_EQ(Fixture::verdict(fixture.limiter().timers(kDefault, {0, 0, 1}, 0)), "");
  EXPECT_EQ(fixture.kv(kDefault, true), "rate_limited rate_limited 1");
}

TEST(QuotaUsage, KeepsChargesSettledDuringCount) {
  QuotaUsage usage;
  usage.begin_count();
  usage.end_count(0, 10, 90);
  usage.take(3);
  usage.begin_count();
  usage.settle(3, true);
  usage.end_count(3, 10, 90);
  EXPECT_EQ(usage.used(), 6);  // counted twice, as the count may have missed it
  usage.begin_count();
  usage.end_count(3, 10, 90);
  EXPECT_EQ(usage.used(), 3);
}

}  // namespace
}  // namespace queen::broker::tenant_limiter_test
