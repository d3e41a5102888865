// Setting definitions. One table drives parsing, `queen --help`, the startup log and
// docs/reference/configuration.md. An invalid value always causes a warning or an error.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace queen::config {

enum class Kind : std::uint8_t {
  boolean,     // true/1/yes/on or false/0/no/off, in any case; other values are fatal
  on_switch,   // on unless 0, false, off, no
  off_switch,  // off unless 1, true, on, yes
  integer,     // warns and uses the default if malformed; warns and clamps if out of range
  percent,     // 1..100, fractions allowed; otherwise warns and uses the default
  text,        // not validated
  choice,      // one of `choices`; otherwise warns and uses the default
  custom,      // parsed by the module that uses it
};

struct Row {
  const char* name;
  Kind kind;
  const char* default_value;      // the default, as text; "" = unset
  std::int64_t min = 0, max = 0;  // inclusive range of an integer
  const char* unit = "";
  const char* section = "";  // heading in the documentation
  const char* help = "";
  const char* choices = "";  // comma separated
  bool secret = false;       // shown as <unset> or <set:N chars>
};

// The section of the settings that only a cluster node uses.
inline constexpr const char* kClusterSection = "Cluster";

// Returns all settings except the S3 sink's, which are in sink/config/settings_table.h.
std::span<const Row> engine_rows();

using Lookup = std::function<std::optional<std::string>(std::string_view name)>;

struct Warning {
  std::string name, value, text;  // `value` is empty for secrets
};

class Values {
 public:
  // Parses all rows except Kind::custom. Fails with Errc::invalid, naming the variable and its value.
  static Result<Values> read(std::span<const Row> rows, const Lookup& lookup);

  bool flag(std::string_view name) const;
  std::int64_t integer(std::string_view name) const;
  double percent(std::string_view name) const;
  const std::string& text(std::string_view name) const;
  // Returns true if the variable has a non-blank value.
  bool is_set(std::string_view name) const;
  const std::vector<Warning>& warnings() const { return warnings_; }

 private:
  struct Value {
    std::int64_t integer = 0;
    double percent = 0;
    std::string text;
    bool set = false;
  };
  const Value& at(std::string_view name) const;
  std::map<std::string, Value, std::less<>> values_;
  std::vector<Warning> warnings_;
};

// Accepts true/1/yes/on and false/0/no/off, ignoring case and surrounding whitespace.
std::optional<bool> parse_boolean(std::string_view text);

// Returns a warning for each unknown `QUEEN_*` or `JWT_*` variable, suggesting the closest known name.
std::vector<Warning> unknown_names(std::span<const std::string> environment,
                                   std::span<const std::string> known);

// These generate docs/reference/configuration.md and the settings section of --help.
std::string as_markdown(std::span<const Row> rows);
std::string as_help(std::span<const Row> rows);
// Returns `<unset>` or `<set:N chars>` for a secret, and `value` otherwise.
std::string masked(const Row& row, const std::string& value);

}  // namespace queen::config
