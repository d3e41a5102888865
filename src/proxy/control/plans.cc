#include "proxy/control/plans.h"

namespace queen::proxy {

std::vector<Plan> initial_plans() {
  constexpr std::int64_t kib = 1 << 10, mib = 1 << 20, gib = 1 << 30, day = 86'400;
  const std::vector basic{Feature::kv, Feature::timers, Feature::ephemeral};
  const std::vector all{Feature::kv, Feature::timers, Feature::ephemeral, Feature::streams, Feature::traces};
  // The columns are the members of Limits, in order.
  // clang-format off
  return {
      {"free",        {  5,  25,  20,  100,   20,  8,   50, 256 * kib,  1000,   1 * gib,  7 * day, {}}, basic},
      {"dev",         { 10,  50,  40,  200,   50, 16,  150, 512 * kib,  2000,   3 * gib, 14 * day, {}}, basic},
      {"pro",         { 50, 200, 200,  800,  200, 32, 1000,   1 * mib,  5000,  20 * gib, 30 * day, {}}, all},
      {"dedicated-s", {200, 800, 600, 2000, 1000, 64, 5000,   4 * mib, 10000, 200 * gib, 90 * day, {}}, all},
  };
  // clang-format on
}

std::string initial_plan_codes() {
  std::string codes;
  for (const Plan& plan : initial_plans()) codes.append(codes.empty() ? "" : ", ").append(plan.code);
  return codes;
}

}  // namespace queen::proxy
