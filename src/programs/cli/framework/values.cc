#include "cli/framework/values.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <ctime>
#include <ranges>

#include "base/strings.h"
#include "base/text.h"
#include "base/time_units.h"
#include "json/reader.h"
#include "machine/model/queue_options.h"

namespace queen::cli {
namespace {

constexpr std::int64_t kDurationMsMax = 365'000 * kDayUs / kMsUs;
constexpr std::int64_t kTimestampSecondsMax = 253'402'300'799;  // the end of the year 9999
// Other numbers are dates without separators, such as 20261107 or 202611070900, or Unix milliseconds.
constexpr std::int64_t kUnixSecondsMin = 1'000'000'000, kUnixSecondsAheadMax = 366 * kDayUs / kSecondUs;

struct ValueUnit {
  std::string_view suffix;
  std::int64_t factor;
};
// In milliseconds, ascending. A suffix precedes any that it starts with.
constexpr auto kDurationUnits = std::to_array<ValueUnit>({{"ms", 1},
                                                          {"s", kSecondUs / kMsUs},
                                                          {"min", kMinuteUs / kMsUs},
                                                          {"m", kMinuteUs / kMsUs},
                                                          {"h", kHourUs / kMsUs},
                                                          {"d", kDayUs / kMsUs}});
constexpr auto kSizeUnits = std::to_array<ValueUnit>({{"", 1},
                                                      {"B", 1},
                                                      {"kB", 1'000},
                                                      {"KiB", 1LL << 10},
                                                      {"MB", 1'000'000},
                                                      {"MiB", 1LL << 20},
                                                      {"GB", 1'000'000'000},
                                                      {"GiB", 1LL << 30},
                                                      {"TB", 1'000'000'000'000},
                                                      {"TiB", 1LL << 40}});

Error not_a(std::string_view text, std::string_view expected) {
  return Error{Errc::invalid, fmt::format("'{:.80}' is not {}", to_valid_utf8(text), expected)};
}

std::size_t leading_digits(std::string_view text) {
  return std::min(text.find_first_not_of("0123456789"), text.size());
}

Result<std::string> normalize_seconds(const std::string& text) {
  const auto ms = parse_duration_ms(parse_count(text) ? text + "s" : text);
  if (!ms || *ms % 1000 != 0) return not_a(text, "a duration of whole seconds, such as 30s, 5m, 2h or 7d");
  return std::to_string(*ms / 1000);
}

// People say `30` for days and `6m` for months. Read as seconds and minutes, they would delete nearly all
// data.
Result<std::string> normalize_age(const std::string& text) {
  const std::size_t digits = leading_digits(text);
  const auto count = parse_count(text.substr(0, digits));
  if (count > 0 && digits == text.size())
    return Error{Errc::invalid,
                 fmt::format("'{0}' has no unit; write {0}d for days or {0}s for seconds", *count)};
  if (count > 0 && text.substr(digits) == "m")
    return Error{
        Errc::invalid,
        fmt::format("'{0}m' could be minutes or months; write {0}min, or the months in days, such as "
                    "180d",
                    *count)};

  const auto ms = parse_duration_ms(text);
  if (!ms || *ms % 1000 != 0) return not_a(text, "an age of whole seconds, such as 30s, 5min, 2h or 7d");
  return std::to_string(*ms / 1000);
}

Result<std::string> normalize_size(std::string_view text) {
  const std::size_t digits = leading_digits(text);
  const auto count = parse_count(text.substr(0, digits));
  const auto* unit = std::ranges::find(kSizeUnits, text.substr(digits), &ValueUnit::suffix);
  if (!count || unit == kSizeUnits.end() || *count > INT64_MAX / unit->factor)
    return not_a(text, "a size such as 4096B, 500MB or 2GiB");
  return std::to_string(*count * unit->factor);
}

// A zone that is UTC only in winter does not count, or a script would stop working in spring.
bool is_local_zone_utc(std::int64_t at_us) {
  tzset();
  return std::ranges::all_of(std::array{at_us, at_us + 182 * kDayUs}, [](std::int64_t us) {
    const std::time_t time = us / kSecondUs;
    std::tm local{};
    return localtime_r(&time, &local) != nullptr && local.tm_gmtoff == 0;
  });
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

Result<std::string> normalize_type(Type type, const std::string& text, std::int64_t now_us) {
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
    case Type::age:
      return normalize_age(text);
    case Type::size:
      return normalize_size(text);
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

bool is_duration(Type type) {
  return type == Type::duration || type == Type::seconds || type == Type::age;
}

bool is_in_range(const Option& option, const std::string& normal) {
  if (option.type == Type::number) {
    const double number = *to_number<double>(normal);
    return number >= static_cast<double>(option.min) && number <= static_cast<double>(option.max);
  }
  if (option.type != Type::integer && option.type != Type::size && !is_duration(option.type)) return true;
  return parse_count(normal) >= option.min && parse_count(normal) <= option.max;
}

std::string range_text(const Option& option) {
  const std::string min = amount_text(option.type, option.min);
  if (option.max == INT64_MAX) return "at least " + min;
  return fmt::format("from {} to {}", min, amount_text(option.type, option.max));
}

}  // namespace

std::optional<std::int64_t> parse_count(std::string_view text) {
  return text.starts_with('-') ? std::nullopt : to_number<std::int64_t>(text);
}

std::optional<std::int64_t> parse_duration_ms(std::string_view text) {
  if (text == "0") return 0;
  std::int64_t total = 0;
  do {
    const std::size_t digits = leading_digits(text);
    const auto count = parse_count(text.substr(0, digits));
    text.remove_prefix(digits);
    const auto* unit = std::ranges::find_if(
        kDurationUnits, [&](const ValueUnit& candidate) { return text.starts_with(candidate.suffix); });
    if (!count || unit == kDurationUnits.end()) return std::nullopt;
    if (*count > (kDurationMsMax - total) / unit->factor) return std::nullopt;
    total += *count * unit->factor;
    text.remove_prefix(unit->suffix.size());
  } while (!text.empty());
  return total;
}

Result<std::int64_t> parse_timestamp(std::string_view text) {
  const auto us = parse_iso_micros(text);
  if (!us || *us / kSecondUs > kTimestampSecondsMax)
    return not_a(text, "a timestamp such as 2026-11-07T09:00:00Z");

  constexpr std::size_t kDateBytes = std::string_view("2026-11-07").size();
  if (text.find_first_of("Zz+-", kDateBytes) != text.npos || is_local_zone_utc(*us)) return *us;
  return Error{
      Errc::invalid,
      fmt::format("'{0}' has no offset, and the local time zone is not UTC; write '{0}{1}Z' for UTC, or "
                  "end it with an offset such as +01:00",
                  text, text.size() == kDateBytes ? "T00:00:00" : "")};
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
      seconds >= kUnixSecondsMin && seconds <= now_us / kSecondUs + kUnixSecondsAheadMax)
    return *seconds * kSecondUs;

  if (!parse_iso_micros(text))
    return not_a(text,
                 "a time such as 2026-11-07T09:00:00Z, '5m ago', now, beginning, or Unix seconds from "
                 "2001 until a year from now");
  const auto us = parse_timestamp(text);
  if (!us) return us.error();
  return std::max<std::int64_t>(*us, 0);
}

Result<std::string> normalize(const Option& option, const std::string& text, std::int64_t now_us) {
  auto normal = normalize_type(option.type, text, now_us);
  if (!normal || is_in_range(option, *normal)) return normal;
  return Error{Errc::invalid, fmt::format("'{}' is out of range; it must be {}", text, range_text(option))};
}

std::string amount_text(Type type, std::int64_t amount) {
  if (type == Type::size) return fmt::format("{}B", amount);
  if (!is_duration(type) || amount == 0) return std::to_string(amount);

  const std::int64_t ms = type == Type::duration ? amount : amount * 1000;
  const auto units = std::views::reverse(kDurationUnits);
  const auto unit = std::ranges::find_if(
      units, [ms](const ValueUnit& one) { return one.suffix != "m" && ms % one.factor == 0; });
  return fmt::format("{}{}", ms / unit->factor, unit->suffix);
}

std::string help_of(const Option& option) {
  if (option.min == 0 && option.max == INT64_MAX) return std::string(option.help);
  return fmt::format("{} ({})", option.help, range_text(option));
}

}  // namespace queen::cli
