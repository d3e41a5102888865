// Tests the switch and quota routes, and their effect on KV requests.
#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"
#include "store/schema/tables.h"

namespace queen::api::switches_test {
namespace {

TEST(KvTimersSwitches, NeedOneBooleanAtLeast) {
  for (const auto* body : {"", "[]", "{}", R"({"kvEnabled":true})", R"({"kv":null})", R"({"kv":1})",
                           R"({"kv":true,"timersFire":"no"})"}) {
    ApiHarness harness;
    EXPECT_EQ(response_of(harness.post("/api/v1/system/kv-timers", body)).substr(0, 13), R"(400 {"error":)")
        << body;
    EXPECT_TRUE(harness.broker.commands.empty());
  }
}

TEST(KvTimersSwitches, SetFlagsSequentially) {
  ApiHarness harness;
  const auto sent = harness.post("/api/v1/system/kv-timers", R"({"kv":false,"timersFire":true})");
  ASSERT_EQ(harness.broker.commands.size(), 1U);
  const auto& first = std::get<machine::FlagCommand>(harness.broker.commands[0].body);
  EXPECT_EQ(first.name + "=" + first.value.value_or("unset"), "kv_enabled=0");
  harness.broker.outcomes.at(0)(machine::Outcome{});
  const auto& second = std::get<machine::FlagCommand>(harness.broker.commands.at(1).body);
  EXPECT_EQ(second.name + "=" + second.value.value_or("unset"), "timers_fire_enabled=unset");
  EXPECT_TRUE(sent->responses.empty());
  harness.broker.outcomes.at(1)(machine::Outcome{});
  EXPECT_EQ(response_of(sent),
            R"(200 {"kvEnabled":true,"timersScheduleEnabled":true,"timersFireEnabled":true,)"
            R"("quotaTenants":0,"quotaAgeMs":0,"quotaHot":false})");
  EXPECT_EQ(harness.context->deadlines.waiting(), 0U);
}

TEST(KvTimersSwitches, ForwardBrokerErrors) {
  ApiHarness harness;
  const auto sent = harness.post("/api/v1/system/kv-timers", R"({"kv":false,"timersFire":false})");
  harness.broker.outcomes.at(0)(RequestError{ErrorCode::no_leader, "x"});
  EXPECT_EQ(response_of(sent), R"(503 {"error":"x","code":"no_leader"})");
  EXPECT_EQ(harness.broker.commands.size(), 1U);
}

void store_flag(ApiHarness& harness, std::string_view name, std::string_view value) {
  const auto store_lock = harness.broker.store.write_lock();
  harness.broker.store.put(store::Keyspace::flags, store::kFlags.key(name), store::encode_row(Bytes(value)));
}

TEST(KvTimersSwitches, ReportStoredFlags) {
  ApiHarness harness;
  store_flag(harness, query::kTimersFireSwitch, "0");
  EXPECT_EQ(response_of(harness.get("/api/v1/system/kv-timers")),
            R"(200 {"kvEnabled":true,"timersScheduleEnabled":true,"timersFireEnabled":false,)"
            R"("quotaTenants":0,"quotaAgeMs":0,"quotaHot":false})");
}

TEST(KvTimersSwitches, PausedKvIs503) {
  ApiHarness harness;
  store_flag(harness, query::kKvSwitch, "0");
  const auto sent = harness.post("/api/v1/kv", R"([{"op":"nothing"}])");  // the switch is checked first
  EXPECT_EQ(response_of(sent),
            R"(503 {"error":"kv_disabled","detail":"an operator has paused this feature"})");
  EXPECT_EQ(header_of(sent->responses[0], "Retry-After"), "1");
  EXPECT_EQ(response_of(harness.post("/api/v1/kv", "{")).substr(0, 3), "400");
}

TEST(EphemeralSwitch, SetsItsFlag) {
  ApiHarness harness;
  EXPECT_EQ(response_of(harness.post("/api/v1/system/ephemeral", R"({"enabled":0})")),
            R"(400 {"error":"enabled must be true or false"})");
  EXPECT_EQ(response_of(harness.post("/api/v1/system/ephemeral", "{}")),
            R"(400 {"error":"at least one of enabled is required"})");
  EXPECT_EQ(response_of(harness.get("/api/v1/system/ephemeral")), R"(200 {"ephemeralEnabled":true})");
  const auto sent = harness.post("/api/v1/system/ephemeral", R"({"enabled":false})");
  store_flag(harness, query::kEphemeralSwitch, "0");
  harness.broker.outcomes.at(0)(machine::Outcome{});
  EXPECT_EQ(response_of(sent), R"(200 {"ephemeralEnabled":false,"mirrored":true})");
  EXPECT_EQ(response_of(harness.get("/api/v1/system/ephemeral")), R"(200 {"ephemeralEnabled":false})");
}

TEST(Quota, StoresEachLimitInItsPlace) {
  const auto command = command_for<machine::QuotaCommand>(
      Method::post, "/api/v1/system/quota",
      R"({"kind":"kv","enabled":false,"max_rows":1,"maxBytes":2,"max_timers":3,"max_timer_horizon_seconds":4,
          "maxReadsPerSecond":5,"max_writes_per_second":6,"max_queues":7,"max_messages_per_second":8,"max_queries":9})");
  ASSERT_TRUE(command);
  EXPECT_EQ(command->row, (store::QuotaRow{false, 1, 2, 3, 4, 5, 6, 7, 8, 9}));
}

TEST(Quota, IsStoredForTheTenantOfTheRequestByDefault) {
  ApiHarness harness;
  const auto sent = harness.post("/api/v1/system/quota", R"({"kind":"kv","maxRows":5})");
  const auto& command = std::get<machine::QuotaCommand>(harness.broker.commands.at(0).body);
  EXPECT_EQ(command.tenant, kDefaultTenant);
  EXPECT_TRUE(command.row && command.row->enabled && command.row->max_rows == 5);
  harness.broker.outcomes.at(0)(machine::Outcome{});
  EXPECT_EQ(response_of(sent).substr(0, 22), R"(200 {"success":true,"t)");
}

void store_quota(ApiHarness& harness, const store::QuotaRow& row) {
  const auto store_lock = harness.broker.store.write_lock();
  harness.broker.store.put(store::Keyspace::quotas, store::kQuotas.key(store::QuotaKind::kv, kDefaultTenant),
                           store::encode_row(row));
}

constexpr const char* kPut = R"([{"op":"put","ns":"n","key":"k","value":1,"forever":true}])";

TEST(KvOccupancy, IsChargedBeforeTheCallAndReleasedWhenItWroteNothing) {
  ApiHarness harness;
  store::QuotaRow row;
  row.max_rows = 1;
  store_quota(harness, row);
  harness.context->limiter.count_due();
  const auto first = harness.post("/api/v1/kv", kPut);
  EXPECT_EQ(response_of(harness.post("/api/v1/kv", kPut)),
            R"(403 {"error":"kv_quota_exceeded","detail":"the tenant's quota of rows is exhausted"})");
  machine::Outcome lost;
  lost.body = machine::KvOutcome{{machine::KvOpOutcome{}}, {}, {}, {}};
  harness.broker.outcomes.at(0)(std::move(lost));
  EXPECT_EQ(response_of(first).substr(0, 3), "200");
  harness.context->limiter.count_now(std::string(kDefaultTenant));
  harness.post("/api/v1/kv", kPut);  // the first request's charge was released
  ASSERT_EQ(harness.broker.outcomes.size(), 2U);
  harness.broker.outcomes.at(1)(RequestError{ErrorCode::retry, "unknown"});
  EXPECT_EQ(response_of(harness.post("/api/v1/kv", kPut)).substr(0, 3), "403");  // the second charge was kept
}

TEST(KvOccupancy, IsReleasedWhenValidationFails) {
  ApiHarness harness;
  store::QuotaRow row;
  row.max_rows = 1;
  store_quota(harness, row);
  harness.context->limiter.count_due();
  EXPECT_EQ(
      response_of(harness.post("/api/v1/kv", R"([{"op":"put","ns":"N","key":"k","value":1,"forever":true}])"))
          .substr(0, 3),
      "400");
  harness.post("/api/v1/kv", kPut);
  EXPECT_EQ(harness.broker.commands.size(), 1U);
}

TEST(UsageRefresh, EndsWithItsContext) {
  ApiHarness harness;
  store_quota(harness, {.max_rows = 5});
  harness.broker.lane = &harness.timers;
  add_usage_job(harness.context);
  harness.timers.run_ready();
  harness.timers.run_for(3'500'000);
  EXPECT_EQ(harness.context->limiter.snapshot().quota_tenants, 1U);
  EXPECT_EQ(harness.context->limiter.snapshot().quota_age_us, 3'500'000);
  harness.context.reset();
  harness.timers.run_for(2'000'000);
  EXPECT_TRUE(harness.timers.idle());
}

}  // namespace
}  // namespace queen::api::switches_test
