// The configuration file, which holds named servers and their credentials.
#pragma once

#include <array>
#include <map>
#include <string>
#include <string_view>

#include "cli/framework/outcome.h"

namespace queen::cli {

// A global option that a context can store, and the environment variable that overrides it.
struct ContextField {
  std::string_view key, variable;
  bool secret = false;
};
inline constexpr std::array<ContextField, 6> kContextFields = {{{"server", "QUEEN_SERVER"},
                                                                {"token", "QUEEN_TOKEN", true},
                                                                {"cp-token", "QUEEN_PROXY_CP_TOKEN", true},
                                                                {"tenant", "QUEEN_TENANT"},
                                                                {"ca-file", "QUEEN_CA_FILE"},
                                                                {"insecure", ""}}};

// Values by ContextField::key.
using ContextValues = std::map<std::string, std::string, std::less<>>;

// Replaces a file atomically and durably, with mode 0600. Creates its directory with mode 0700. Errors:
// invalid.
Status write_private_file(const std::string& path, const std::string& text);

struct Contexts {
  std::string current;  // empty: none
  std::map<std::string, ContextValues, std::less<>> by_name;

  // A missing file has no contexts. Errors: Exit::user (unreadable or malformed).
  static Expected<Contexts> load(const std::string& path);
  // See write_private_file().
  Status save(const std::string& path) const;

  // Errors: not_found, listing the names.
  Result<ContextValues> find(std::string_view name) const;

  enum class Secrets : bool { hidden, shown };
  std::string to_json(Secrets secrets) const;
};

}  // namespace queen::cli
