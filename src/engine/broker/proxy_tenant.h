// The reserved tenant in whose KV the embedded proxy keeps its state. No route acts on it.
#pragma once

#include <string_view>

namespace queen::broker {

inline constexpr std::string_view kProxyTenant = "00000000-0000-0000-0000-00000000fffe";

}  // namespace queen::broker
