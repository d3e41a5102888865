#include "base/log.h"

#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/spdlog.h>

#include <array>
#include <functional>
#include <map>
#include <optional>

#include "base/clock.h"
#include "base/text.h"

namespace queen {
namespace {

constexpr std::array<std::string_view, 5> kLevelNames = {"TRACE", "DEBUG", "INFO", "WARN", "ERROR"};

std::optional<LogLevel> parse_level(std::string_view name) {
  const std::string lower = lower_ascii(name);
  if (lower == "trace") return LogLevel::trace;
  if (lower == "debug") return LogLevel::debug;
  if (lower == "info") return LogLevel::info;
  if (lower == "warn") return LogLevel::warn;
  if (lower == "error") return LogLevel::error;
  return std::nullopt;
}

struct Filter {
  LogLevel all = LogLevel::info;
  std::map<std::string, LogLevel, std::less<>> per_target;
};

std::optional<Filter> parse_filter(std::string_view text) {
  Filter filter;
  // The audit log is a record and no diagnostic, so only an item that names it changes its level.
  filter.per_target["audit"] = LogLevel::info;

  while (!text.empty()) {
    const auto comma = text.find(',');
    const std::string item = trim(text.substr(0, comma));
    text = comma == std::string_view::npos ? std::string_view{} : text.substr(comma + 1);
    if (item.empty()) continue;
    const auto equals = item.find('=');
    const auto level = parse_level(trim(equals == std::string::npos ? item : item.substr(equals + 1)));
    if (!level) return std::nullopt;
    if (equals == std::string::npos) {
      filter.all = *level;
    } else {
      filter.per_target[trim(item.substr(0, equals))] = *level;
    }
  }
  return filter;
}

// An audit line has the whole target of a request, which the limit on headers keeps below its bound.
constexpr std::size_t kLoggedBytesMax = 16 << 10, kAuditedBytesMax = 64 << 10;

// Cuts the middle out of a longer text, between two UTF-8 characters. The end of an error has its remedy.
std::string cut_to(std::size_t bytes_max, std::string_view text) {
  if (text.size() <= bytes_max) return std::string(text);
  const auto continues = [text](std::size_t at) { return (static_cast<unsigned char>(text[at]) >> 6) == 2; };
  std::size_t head_end = bytes_max / 4 * 3, tail_begin = text.size() - bytes_max / 4;
  for (int i = 0; i < 3 && continues(head_end); ++i) --head_end;
  for (int i = 0; i < 3 && continues(tail_begin); ++i) ++tail_begin;
  return fmt::format("{}[cut:{}_bytes]{}", text.substr(0, head_end), tail_begin - head_end,
                     text.substr(tail_begin));
}

// Replaces the characters that end a line or control a terminal, to prevent log injection.
std::string as_one_line(std::string_view text) {
  std::string out(text);
  for (char& c : out) {
    if (static_cast<unsigned char>(c) < 0x20 || c == 0x7f) c = ' ';
  }
  for (const std::string_view line_end : {"\xC2\x85", "\xE2\x80\xA8", "\xE2\x80\xA9"}) {
    for (auto at = out.find(line_end); at != std::string::npos; at = out.find(line_end, at))
      out.replace(at, line_end.size(), line_end.size(), ' ');
  }
  return out;
}

// Percent-encodes a value of an audit line, so that no part of it can be read as another field.
std::string as_one_field(std::string_view text) {
  std::string out;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte > ' ' && byte < 0x7f && std::string_view(R"(%="'\)").find(c) == std::string_view::npos) {
      out += c;
    } else {
      out += fmt::format("%{:02X}", byte);
    }
  }
  return out;
}

class StdoutLog final : public LogSink {
 public:
  StdoutLog(Filter filter, bool json)
      : filter_(std::move(filter)),
        json_(json),
        out_("queen", std::make_shared<spdlog::sinks::stdout_sink_mt>()) {
    out_.set_pattern("%v");
    out_.set_level(spdlog::level::trace);
    out_.flush_on(spdlog::level::trace);
  }

  bool enabled(LogLevel level, std::string_view target) const override {
    const auto found = filter_.per_target.find(target);
    return level >= (found == filter_.per_target.end() ? filter_.all : found->second);
  }

  void write(LogLevel level, std::string_view target, std::string_view event,
             std::span<const LogField> fields) override {
    const std::string now = iso_micros(clock_.wall_us());
    const std::string_view name = kLevelNames[static_cast<std::size_t>(level)];
    const bool audit = target == "audit";
    // An audit line has no configured URL, and a client must not be able to hide a part of its request.
    const auto shown = [audit](std::string_view text) {
      return audit ? cut_to(kAuditedBytesMax, text) : cut_to(kLoggedBytesMax, redact_urls(text));
    };
    std::string line;
    if (json_) {
      line = fmt::format(R"({{"timestamp":"{}","level":"{}","target":{},"message":{})", now, name,
                         json_string(target), json_string(to_valid_utf8(shown(event))));
      for (const LogField& field : fields) {
        line += fmt::format(",{}:{}", json_string(field.key),
                            field.quoted ? json_string(to_valid_utf8(shown(field.text))) : field.text);
      }
      line += '}';
    } else {
      line = fmt::format("{} {} {}: {}", now, name, target, as_one_line(shown(event)));
      const auto encode = audit ? as_one_field : as_one_line;
      for (const LogField& field : fields)
        line += fmt::format(" {}={}", field.key, encode(shown(field.text)));
    }
    out_.log(spdlog::level::info, line);
  }

 private:
  SystemClock clock_;
  Filter filter_;
  bool json_;
  spdlog::logger out_;
};

class NullLog final : public LogSink {
 public:
  bool enabled(LogLevel, std::string_view) const override { return false; }
  void write(LogLevel, std::string_view, std::string_view, std::span<const LogField>) override {}
};

}  // namespace

bool is_log_filter(std::string_view filter) {
  return parse_filter(filter).has_value();
}

std::unique_ptr<LogSink> make_stdout_log(std::string_view filter, bool json) {
  return std::make_unique<StdoutLog>(parse_filter(filter).value_or(Filter{}), json);
}

LogSink& null_log() {
  static NullLog log;
  return log;
}

}  // namespace queen
