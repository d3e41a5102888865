#include "machine/model/queue_options.h"

#include <fmt/format.h>

#include <boost/describe/enum_to_string.hpp>

#include "base/strings.h"

namespace queen::machine {
namespace {

constexpr auto kPeriodUnits = std::to_array<std::pair<std::string_view, std::int32_t>>(
    {{"d", 86'400'000}, {"h", 3'600'000}, {"m", 60'000}, {"s", 1000}, {"ms", 1}});

}  // namespace

std::optional<store::RateLimit> parse_rate_limit(std::string_view text) {
  if (text == "0") return store::RateLimit{};

  const std::size_t slash = text.find('/'), colon = std::min(text.find(':'), text.size());
  if (slash > colon) return std::nullopt;
  const std::string_view period = text.substr(slash + 1, colon - slash - 1);
  const std::size_t digits = std::min(period.find_first_not_of("0123456789"), period.size());

  const auto number = [](std::string_view part) { return to_number<std::int32_t>(part).value_or(0); };
  const std::int32_t count = digits == 0 ? 1 : number(period.substr(0, digits));
  store::RateLimit limit{number(text.substr(0, slash)), 0,
                         colon == text.size() ? 1 : number(text.substr(colon + 1))};
  for (const auto& [unit, ms] : kPeriodUnits)
    if (unit == period.substr(digits) && count <= INT32_MAX / ms) limit.period_ms = count * ms;
  return limit.on() && limit.valid() ? std::optional(limit) : std::nullopt;
}

std::string rate_limit_text(const store::RateLimit& limit) {
  if (!limit.on()) return "0";
  const auto& [unit, ms] =
      *std::ranges::find_if(kPeriodUnits, [&](const auto& one) { return limit.period_ms % one.second == 0; });
  const std::string rate = fmt::format("{}/{}{}", limit.messages, limit.period_ms / ms, unit);
  return limit.burst == 1 ? rate : fmt::format("{}:{}", rate, limit.burst);
}

std::string QueueOption::text_in(const Row& row) const {
  const auto text = [&]<class Value>(Value Row::* pointer) -> std::string {
    if constexpr (std::is_same_v<Value, store::RateLimit>)
      return rate_limit_text(row.*pointer);
    else if constexpr (std::is_enum_v<Value>)
      return boost::describe::enum_to_string(row.*pointer, "");
    else if constexpr (std::is_same_v<Value, Label>)
      return (row.*pointer).value_or("");
    else
      return fmt::to_string(row.*pointer);
  };
  return std::visit(text, member);
}

}  // namespace queen::machine
