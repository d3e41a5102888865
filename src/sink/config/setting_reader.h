// Parses settings from the environment or a tenant document. The reader keeps the first error, so that
// callers can read every setting and check once.
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "base/text.h"
#include "sink/config/settings_table.h"

namespace queen::sink::detail {

// Provides the values of settings, and their names for error messages.
class SettingSource {
 public:
  virtual ~SettingSource() = default;
  // Returns the unparsed value. A blank value counts as unset.
  virtual std::optional<std::string> raw(const SettingRow& row) const = 0;
  // Returns the value if it was given as a list.
  virtual std::optional<std::vector<std::string>> list(const SettingRow& row) const = 0;
  virtual std::string name(const SettingRow& row) const = 0;
};

// Settings are identified by their environment variable name in settings_table.h.
class SettingReader {
 public:
  explicit SettingReader(const SettingSource& source) : source_(source) {}

  std::string name(std::string_view variable) const { return source_.name(setting_row(variable)); }
  // Returns the trimmed value, or nullopt if it is unset or blank.
  std::optional<std::string> text(std::string_view variable) const;
  std::optional<std::vector<std::string>> list(std::string_view variable) const {
    return source_.list(setting_row(variable));
  }
  std::string required(std::string_view variable);
  std::int64_t number(std::string_view variable, std::int64_t fallback);
  // Like number(), but uses one message for both syntax and range errors.
  std::int64_t plain_integer(std::string_view variable, std::int64_t fallback);
  bool boolean(std::string_view variable, bool fallback);

  template <class T>
  struct Choice {
    const char* word;
    T value;
  };
  // Parses an enumerated value. The error reads "is not <what>", lists the choices and ends with `more`.
  template <class T>
  T choice(std::string_view variable, T fallback, const char* what, std::initializer_list<Choice<T>> choices,
           std::string_view more = "") {
    const auto value = text(variable);
    if (!value) return fallback;
    const std::string word = lower_ascii(*value);
    std::string accepted;
    for (const auto& one : choices) {
      if (word == lower_ascii(one.word)) return one.value;
      accepted += fmt::format("{}{}", accepted.empty() ? "" : ", ", one.word);
    }
    fail(fmt::format("{}={} is not {}: use one of {}{}", name(variable), *value, what, accepted, more));
    return fallback;
  }

  void fail(std::string message) {
    if (!error_) error_ = std::move(message);
  }
  const std::optional<std::string>& error() const { return error_; }

 private:
  const SettingSource& source_;
  std::optional<std::string> error_;
};

}  // namespace queen::sink::detail
