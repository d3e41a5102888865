#include "proxy/directory/model.h"

#include <algorithm>

#include "base/text.h"
#include "wire/json.h"

namespace queen::proxy {

bool StoredGrants::read(const JsonValue& json) {
  parsed = auth::Grants::parse(json.text).value_or(StoredGrants().parsed);
  return true;
}

void StoredGrants::write(JsonWriter& out) const {
  wire::write(out, parsed->list());
}

std::vector<Plan> initial_plans() {
  constexpr std::int64_t kKiB = 1 << 10, kMiB = 1 << 20, kGiB = 1 << 30, kDay = 86'400;
  const std::vector basic{Feature::kv, Feature::timers, Feature::ephemeral};
  const std::vector all{Feature::kv, Feature::timers, Feature::ephemeral, Feature::streams, Feature::traces};
  // The columns are the members of Limits, in order.
  // clang-format off
  return {
      {"free",        {  5,  25,  20,  100,   20,  8,   50, 256 * kKiB,  1000,   1 * kGiB,  7 * kDay, {}}, basic},
      {"dev",         { 10,  50,  40,  200,   50, 16,  150, 512 * kKiB,  2000,   3 * kGiB, 14 * kDay, {}}, basic},
      {"pro",         { 50, 200, 200,  800,  200, 32, 1000,   1 * kMiB,  5000,  20 * kGiB, 30 * kDay, {}}, all},
      {"dedicated-s", {200, 800, 600, 2000, 1000, 64, 5000,   4 * kMiB, 10000, 200 * kGiB, 90 * kDay, {}}, all},
  };
  // clang-format on
}

std::string initial_plan_codes() {
  std::string codes;
  for (const Plan& plan : initial_plans()) codes.append(codes.empty() ? "" : ", ").append(plan.code);
  return codes;
}

bool is_slug(std::string_view text) {
  if (text.empty() || text.size() > 63 || text.front() == '-' || text.back() == '-') return false;
  return std::ranges::all_of(text, [](char c) { return (c >= 'a' && c <= 'z') || is_digit(c) || c == '-'; });
}

std::optional<std::string> parse_email(std::string_view text) {
  if (text.size() > 254 || std::ranges::count(text, '@') != 1 || text.front() == '@' || text.back() == '@')
    return std::nullopt;
  if (!std::ranges::all_of(text, [](char c) { return c > ' ' && c <= '~'; })) return std::nullopt;
  return lower_ascii(text);
}

}  // namespace queen::proxy
