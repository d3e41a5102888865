// The console's view of a cluster's plan and usage.
#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "base/text.h"
#include "proxy/json_body.h"
#include "proxy/users/handlers.h"

namespace queen::proxy {
namespace {

constexpr int kUsageHoursMax = 168;

boost::json::object feature_flags(const Plan& plan) {
  boost::json::object flags;
  boost::mp11::mp_for_each<boost::describe::describe_enumerators<Feature>>(
      [&](auto feature) { flags[feature.name] = std::ranges::count(plan.features, feature.value) > 0; });
  return flags;
}

boost::json::value push_block_reason(const QuotaStatus& quota) {
  if (quota.over_storage) return "storage";
  if (quota.over_monthly) return "monthly_quota";
  return nullptr;
}

}  // namespace

Task<http::Response> get_console_overview(UserRoutes& routes, http::Request request) {
  using boost::json::value_from;
  const Account& account = *signed_in(request).account;
  const QuotaStatus quota = routes.quotas.status(account);
  boost::json::object body{{"slug", account.cluster->slug},
                           {"status", name_of(account.status)},
                           {"role", name_of(signed_in(request).role)}};
  body["plan"] = {{"code", account.plan->code},
                  {"monthly_msgs_quota", value_from(account.limits.monthly_msgs_quota)}};
  body["usage"] = {{"month", iso_micros(routes.context.clock.wall_us()).substr(0, 7)},
                   {"msgs", routes.meter.messages_this_month(account.cluster->id)}};
  body["push_block"] = push_block_reason(quota);
  body["storage"] = {{"max_retained_bytes", value_from(account.limits.max_retained_bytes)},
                     {"retained_bytes", value_from(quota.retained_bytes)},
                     {"over_quota", quota.over_storage}};
  body["memory"] = {{"used_bytes", quota.memory_bytes}, {"limit_bytes", value_from(quota.memory_bytes_max)}};
  body["limits"] = value_from(account.limits);
  body["features"] = feature_flags(*account.plan);
  co_return json_response(200, body);
}

Task<http::Response> get_console_usage(UserRoutes& routes, http::Request request) {
  const std::string text = request.query_value("hours").value_or("24");
  int hours = 0;
  const char* end = std::from_chars(text.data(), text.data() + text.size(), hours).ptr;
  if (end != text.data() + text.size() || hours < 1 || hours > kUsageHoursMax)
    co_return invalid_request(fmt::format("hours must be a number from 1 to {}", kUsageHoursMax));
  constexpr int kHoursPerRequest = 4;  // the work grows with the hours, so they count against the rate
  if (auto limited = check_request_rate(routes, request, hours / kHoursPerRequest))
    co_return std::move(*limited);
  const std::int64_t since_us = routes.context.clock.wall_us() - hours * kHourUs;
  const auto minutes = co_await routes.meter.minutes(signed_in(request).account->cluster->id, since_us);
  if (!minutes) co_return unavailable_response(minutes.error());
  co_return json_response(200, json_usage(*minutes));
}

}  // namespace queen::proxy
