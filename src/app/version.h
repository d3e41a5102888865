// The product version, set by the build.
#pragma once

#include <string_view>

namespace queen::app {

inline constexpr std::string_view kVersion = QUEEN_VERSION;

}  // namespace queen::app
