// The places that the values of settings come from.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/result.h"

namespace queen::config {

using Variables = std::map<std::string, std::string, std::less<>>;  // unparsed values by name

enum class Origin : std::uint8_t { flag, environment, file, unset };

// In the order of precedence. A blank value does not hide that of a later source.
struct Sources {
  Variables flags{}, environment{}, file{};
};

// Copies the environment, which no other thread may be changing.
Variables process_environment();

// Reads a YAML mapping of at most 1 MiB from names to scalars, or to lists of scalars, which are joined with
// commas. Errors: invalid, with the path and the line but never a value.
Result<Variables> read_config_file(const std::string& path);

// Reads a file into `text`, which is allocated once so that no copy of a secret stays in freed memory.
// Errors: invalid, as the end of a sentence about the file.
Status read_small_file(const std::string& path, std::size_t bytes_max, std::string& text);

}  // namespace queen::config
