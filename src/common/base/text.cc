#include "base/text.h"

#include <fmt/format.h>
#include <openssl/evp.h>
#include <simdjson.h>

#include <algorithm>
#include <boost/algorithm/hex.hpp>
#include <boost/locale/utf.hpp>
#include <chrono>
#include <iterator>
#include <utility>

#include "base/json_escape.h"
#include "base/strings.h"
#include "base/time_units.h"

namespace queen {
namespace {

namespace chrono = std::chrono;

void put_digits(char* at, int count, std::uint64_t value) {
  for (int i = count - 1; i >= 0; --i) {
    at[i] = static_cast<char>('0' + value % 10);
    value /= 10;
  }
}

// Consumes exactly `count` digits. Returns -1 if there are fewer.
std::int64_t take_digits(std::string_view& text, std::size_t count) {
  if (text.size() < count) return -1;
  std::int64_t value = 0;
  for (std::size_t i = 0; i < count; ++i) {
    if (text[i] < '0' || text[i] > '9') return -1;
    value = value * 10 + (text[i] - '0');
  }
  text.remove_prefix(count);
  return value;
}

bool take_char(std::string_view& text, char c) {
  if (text.empty() || text.front() != c) return false;
  text.remove_prefix(1);
  return true;
}

std::optional<std::int64_t> take_date(std::string_view& text) {
  const auto year = take_digits(text, 4);
  if (year < 0 || !take_char(text, '-')) return std::nullopt;
  const auto month = take_digits(text, 2);
  if (month < 1 || month > 12 || !take_char(text, '-')) return std::nullopt;
  const auto day = take_digits(text, 2);
  if (day < 1) return std::nullopt;
  const auto date = chrono::year(static_cast<int>(year)) / static_cast<int>(month) / static_cast<int>(day);
  if (!date.ok()) return std::nullopt;
  return chrono::microseconds(chrono::sys_days(date).time_since_epoch()).count();
}

std::optional<std::int64_t> take_time(std::string_view& text, std::size_t fraction_digits_max) {
  const auto hour = take_digits(text, 2);
  if (hour < 0 || hour > 23 || !take_char(text, ':')) return std::nullopt;
  const auto minute = take_digits(text, 2);
  if (minute < 0 || minute > 59 || !take_char(text, ':')) return std::nullopt;
  const auto second = take_digits(text, 2);
  if (second < 0 || second > 59) return std::nullopt;
  std::int64_t micros = ((hour * 60 + minute) * 60 + second) * 1'000'000;
  if (take_char(text, '.')) {
    std::int64_t scale = 100'000;
    std::size_t digits = 0;
    while (!text.empty() && text.front() >= '0' && text.front() <= '9') {
      micros += (text.front() - '0') * scale;
      scale /= 10;
      text.remove_prefix(1);
      if (++digits > fraction_digits_max) return std::nullopt;
    }
    if (digits == 0) return std::nullopt;
  }
  return micros;
}

}  // namespace

[[gnu::flatten]] void append_iso_micros(std::string& out, std::int64_t us) {
  // chrono::year has 16 bits, too few for `us`. The calendar repeats every 400 years.
  constexpr std::int64_t kDaysPer400Years = 146'097;
  const std::int64_t days = us / kDayUs - (us % kDayUs < 0 ? 1 : 0);
  const chrono::year_month_day date{chrono::sys_days(chrono::days(days % kDaysPer400Years))};
  const chrono::hh_mm_ss time(chrono::microseconds((us % kDayUs + kDayUs) % kDayUs));
  char text[] = "YYYY-MM-DDThh:mm:ss.ffffffZ";
  put_digits(text, 4, int{date.year()} + days / kDaysPer400Years * 400);
  put_digits(text + 5, 2, unsigned{date.month()});
  put_digits(text + 8, 2, unsigned{date.day()});
  put_digits(text + 11, 2, time.hours().count());
  put_digits(text + 14, 2, time.minutes().count());
  put_digits(text + 17, 2, time.seconds().count());
  put_digits(text + 20, 6, time.subseconds().count());
  out.append(text, sizeof text - 1);
}

std::string iso_micros(std::int64_t us) {
  std::string out;
  append_iso_micros(out, us);
  return out;
}

std::string iso_trimmed_offset(std::int64_t us) {
  std::string out = iso_micros(us);
  out.pop_back();
  while (out.back() == '0') out.pop_back();
  if (out.back() == '.') out.pop_back();
  return out + "+00:00";
}

std::optional<std::int64_t> parse_iso_micros_strict(std::string_view text) {
  const auto date = take_date(text);
  if (!date || !take_char(text, 'T')) return std::nullopt;
  const auto time = take_time(text, 6);
  if (!time || text != "Z") return std::nullopt;
  return *date + *time;
}

std::optional<std::int64_t> parse_iso_micros(std::string_view text) {
  const auto date = take_date(text);
  if (!date) return std::nullopt;
  if (text.empty()) return date;
  if (!take_char(text, 'T') && !take_char(text, 't') && !take_char(text, ' ')) return std::nullopt;
  const auto time = take_time(text, 9);
  if (!time) return std::nullopt;
  const std::int64_t local = *date + *time;
  if (text.empty() || text == "Z" || text == "z") return local;
  const int sign = text.front() == '+' ? 1 : text.front() == '-' ? -1 : 0;
  if (sign == 0) return std::nullopt;
  text.remove_prefix(1);
  const auto hours = take_digits(text, 2);
  if (hours < 0 || hours > 23) return std::nullopt;
  take_char(text, ':');
  const auto minutes = take_digits(text, 2);
  if (minutes < 0 || minutes > 59 || !text.empty()) return std::nullopt;
  return local - sign * (hours * 60 + minutes) * 60'000'000;
}

std::string hex_lower(std::string_view bytes) {
  std::string out(bytes.size() * 2, '\0');
  boost::algorithm::hex_lower(bytes, out.begin());
  return out;
}

std::optional<std::string> hex_decode(std::string_view text) {
  if (text.size() % 2 != 0 || std::ranges::any_of(text, [](char c) { return hex_value(c) < 0; }))
    return std::nullopt;
  std::string out(text.size() / 2, '\0');
  boost::algorithm::unhex(text, out.begin());
  return out;
}

void append_base64(std::string& out, std::string_view bytes) {
  constexpr std::size_t kChunkBytes = 3 << 20;  // OpenSSL's lengths are int; a multiple of 3 needs no padding
  const std::size_t start = out.size();
  out.resize(start + (bytes.size() + 2) / 3 * 4);  // OpenSSL's trailing NUL overwrites the string's own
  auto* to = reinterpret_cast<unsigned char*>(out.data() + start);
  const auto* from = reinterpret_cast<const unsigned char*>(bytes.data());
  for (std::size_t at = 0; at < bytes.size(); at += kChunkBytes)
    to += EVP_EncodeBlock(to, from + at, static_cast<int>(std::min(kChunkBytes, bytes.size() - at)));
}

std::string base64(std::string_view bytes) {
  std::string out;
  append_base64(out, bytes);
  return out;
}

std::optional<std::string> base64_decode(std::string_view text) {
  if (text.empty()) return std::string();
  if (text.size() % 4 != 0 || !std::in_range<int>(text.size())) return std::nullopt;
  std::string out(text.size() / 4 * 3, '\0');
  const int size =
      EVP_DecodeBlock(reinterpret_cast<unsigned char*>(out.data()),
                      reinterpret_cast<const unsigned char*>(text.data()), static_cast<int>(text.size()));
  // OpenSSL tolerates surrounding whitespace, misplaced padding and nonzero unused bits. Reject all three.
  const std::size_t padding = text.size() - std::min(text.find('='), text.size());
  if (size != std::ssize(out) || padding > 2) return std::nullopt;
  out.resize(out.size() - padding);
  if (!text.ends_with(base64(out.substr(out.size() / 3 * 3)))) return std::nullopt;
  return out;
}

std::string percent_encode_name(std::string_view name) {
  std::string out;
  out.reserve(name.size());
  for (const char c : name) {
    const bool plain = is_letter(c) || is_digit(c) || c == '.' || c == '_' || c == '-';
    out.push_back(plain ? c : '%');
    if (!plain) boost::algorithm::hex(&c, &c + 1, std::back_inserter(out));
  }
  return out;
}

std::string percent_decode(std::string_view text, PlusIs plus) {
  std::string out;
  out.reserve(text.size());
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '%' && i + 2 < text.size() && hex_value(text[i + 1]) >= 0 && hex_value(text[i + 2]) >= 0) {
      out.push_back(static_cast<char>(hex_value(text[i + 1]) * 16 + hex_value(text[i + 2])));
      i += 2;
    } else {
      out.push_back(text[i] == '+' && plus == PlusIs::space ? ' ' : text[i]);
    }
  }
  return out;
}

// Out of line, so that the common case needs no stack frame for the builder.
[[gnu::noinline]] static void append_escaped(std::string& out, std::string_view text) {
  simdjson::builder::string_builder escaped;
  escaped.escape_and_append(text);
  out += escaped.view().value();
}

[[gnu::flatten]] void append_json_string(std::string& out, std::string_view text) {
  out += '"';
  const char* end = text.data() + text.size();
  if (find_json_escape(text.data(), end) == end) {
    out += text;  // the common case, which avoids the builder's allocation
  } else {
    append_escaped(out, text);
  }
  out += '"';
}

std::string json_string(std::string_view text) {
  std::string out;
  append_json_string(out, text);
  return out;
}

bool is_utf8(std::string_view bytes) {
  return simdjson::validate_utf8(bytes);
}

std::string to_valid_utf8(std::string_view bytes) {
  namespace utf = boost::locale::utf;
  std::string out;
  for (auto at = bytes.begin(); at != bytes.end();) {
    auto next = at;
    const bool valid = utf::is_valid_codepoint(utf::utf_traits<char>::decode(next, bytes.end()));
    out += valid ? std::string_view(at, next) : "\xEF\xBF\xBD";
    at = valid ? next : at + 1;
  }
  return out;
}

std::string redact_urls(std::string_view text) {
  constexpr std::string_view kAfterScheme = "://", kMasked = "<masked>";
  std::string out;
  for (auto at = text.find(kAfterScheme); at != text.npos; at = text.find(kAfterScheme)) {
    out += text.substr(0, at + kAfterScheme.size());
    text.remove_prefix(at + kAfterScheme.size());
    const std::string_view url = text.substr(0, text.find_first_of(" \t\r\n\""));
    text.remove_prefix(url.size());

    // The URL may be malformed, with a `/` or `?` in its password, so everything before an `@` is masked.
    const std::size_t user_end = url.rfind('@'), query = url.find('?');
    const bool has_user = user_end != url.npos, has_query = query != url.npos;
    if (has_user) out += kMasked;
    if (has_user && query < user_end) continue;  // what follows the `@` may be part of a query

    const std::size_t begin = has_user ? user_end : 0;
    out += has_query ? url.substr(begin, query + 1 - begin) : url.substr(begin);
    if (has_query) out += kMasked;
  }
  out += text;
  return out;
}

std::string trim(std::string_view text) {
  const auto first = text.find_first_not_of(" \t\r\n");
  if (first == std::string_view::npos) return {};
  return std::string(text.substr(first, text.find_last_not_of(" \t\r\n") - first + 1));
}

std::string lower_ascii(std::string_view text) {
  std::string out(text);
  for (char& c : out) {
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  }
  return out;
}

std::string human_duration(double seconds) {
  if (seconds > 0 && seconds < 1) return fmt::format("{:.3g}ms", std::min(seconds * 1000, 999.0));
  const auto whole = static_cast<std::int64_t>(std::clamp(seconds, 0.0, 1e15));
  if (whole < 60) return fmt::format("{}s", whole);
  if (whole < 3600) return fmt::format("{}m {}s", whole / 60, whole % 60);
  if (whole < 86400) return fmt::format("{}h {}m", whole / 3600, whole / 60 % 60);
  return fmt::format("{}d {}h", whole / 86400, whole / 3600 % 24);
}

}  // namespace queen
