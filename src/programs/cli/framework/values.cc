#include "cli/framework/values.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "base/strings.h"
#include "base/text.h"
#include "base/time_units.h"
#include "json/reader.h"
#include "machine/model/queue_options.h"

namespace queen::cli {
namespace {

constexpr std::int64_t kDurationMsMax = 365'000 * kDayUs / kMsUs;
constexpr std::int64_t kUnixSecondsMin = 1'000'000'000;    // 2026 or 20261107 is a date, not a time in 1970
constexpr std::int64_t kUnixSecondsMax = 253'402'300'799;  // the end of the year 9999

struct DurationUnit {
  std::string_view suffix;
  std::int64_t us;
};
constexpr std::array<DurationUnit, 5> kDurationUnits = {
    {{"ms", kMsUs}, {"s", kSecondUs}, {"m", kMinuteUs}, {"h", kHourUs}, {"d", kDayUs}}};

Error not_a(std::string_view text, std::string_view expected) {
  return Error{Errc::invalid, fmt::format("'{:.80}' is not {}", to_valid_utf8(text), expected)};
}

Result<std::string> normalize_seconds(const std::string& text) {
  if (const auto seconds = parse_count(text)) return std::to_string(*seconds);
  const auto ms = parse_duration_ms(text);
  if (!ms || *ms % 1000 != 0) return not_a(text, "a duration of whole seconds, such as 30s, 5m, 2h or 7d");
  return std::to_string(*ms / 1000);
}

Result<std::string> normalize_time(const std::string& text, std::int64_t now_us) {
  const auto us = parse_time(text, now_us);
  if (!us) return us.error();
  return iso_micros(*us);
}

Result<std::string> normalize_rate(const std::string& text) {
  const auto rate = machine::parse_rate_limit(text);
  if (!rate) return not_a(text, machine::kRateLimitSyntax);
  return fmt::format(R"({{"messages":{},"seconds":{},"burst":{}}})", rate->messages, rate->period_ms / 1000.0,
                     rate->burst);
}

}  // namespace

std::optional<std::int64_t> parse_count(std::string_view text) {
  return text.starts_with('-') ? std::nullopt : to_number<std::int64_t>(text);
}

std::optional<std::int64_t> parse_duration_ms(std::string_view text) {
  if (text == "0") return 0;
  std::int64_t total = 0;
  do {
    const std::size_t digits = std::min(text.find_first_not_of("0123456789"), text.size());
    const auto count = parse_count(text.substr(0, digits));
    text.remove_prefix(digits);
    const auto* unit = std::ranges::find_if(
        kDurationUnits, [&](const DurationUnit& candidate) { return text.starts_with(candidate.suffix); });
    if (!count || unit == kDurationUnits.end()) return std::nullopt;
    if (*count > (kDurationMsMax - total) / (unit->us / kMsUs)) return std::nullopt;
    total += *count * (unit->us / kMsUs);
    text.remove_prefix(unit->suffix.size());
  } while (!text.empty());
  return total;
}

Result<std::int64_t> parse_time(std::string_view text, std::int64_t now_us) {
  constexpr std::string_view kAgo = " ago";
  if (text == "now") return now_us;
  if (text == "beginning" || text == "0") return 0;
  if (text.ends_with(kAgo)) {
    if (const auto ms = parse_duration_ms(text.substr(0, text.size() - kAgo.size())))
      return std::max<std::int64_t>(now_us - *ms * kMsUs, 0);
  }
  if (const auto seconds = parse_count(text);
      seconds && *seconds >= kUnixSecondsMin && *seconds <= kUnixSecondsMax)
    return *seconds * kSecondUs;
  if (const auto us = parse_iso_micros(text); us && *us / kSecondUs <= kUnixSecondsMax)
    return std::max<std::int64_t>(*us, 0);
  return not_a(text,
               "a time such as 2026-11-07T09:00:00Z, 2026-11-07, 1794042000, '5m ago', now or beginning");
}

Result<std::string> normalize(Type type, const std::string& text, std::int64_t now_us) {
  switch (type) {
    case Type::integer:
      if (const auto count = parse_count(text)) return std::to_string(*count);
      return not_a(text, "a non-negative integer");
    case Type::flag:
      if (text == "true" || text == "false") return text;
      return not_a(text, "true or false");
    case Type::duration:
      if (const auto ms = parse_duration_ms(text)) return std::to_string(*ms);
      return not_a(text, "a duration such as 500ms, 10s, 5m, 2h or 7d");
    case Type::seconds:
      return normalize_seconds(text);
    case Type::time:
      return normalize_time(text, now_us);
    case Type::json:
      if (is_utf8(text) && is_json(text)) return text;
      return not_a(text, R"(JSON; a string needs its own quotes, as in '"text"')");
    case Type::number:
      if (is_json(text) && to_number<double>(text)) return text;
      return not_a(text, "a number");
    case Type::rate:
      return normalize_rate(text);
    case Type::text:
    case Type::file:
    case Type::list:
      break;
  }
  return text;
}

}  // namespace queen::cli
