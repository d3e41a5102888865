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

// Copies the environment, which no other thread may be changing. Omits the variables that Kubernetes and
// Docker add for each service, such as QUEEN_KAFKA_PORT=tcp://10.0.0.7:9092 for one named queen-kafka.
Variables process_environment();

// Reads a YAML mapping of at most 1 MiB from names to scalars, or to lists of scalars, which are joined with
// commas. Errors: invalid, with the path and the line but never a value.
Result<Variables> read_config_file(const std::string& path);

}  // namespace queen::config
