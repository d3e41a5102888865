// Formats the errors that stop a boot: the damage, followed by the remedy.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>

#include "base/ids.h"
#include "base/result.h"

namespace queen::qlog::detail {

inline constexpr std::string_view kRepair =
    "restore a backup of the data directory, or, in a cluster, empty this node's directory and start it "
    "again";

template <class... Values>
Error boot_error(fmt::format_string<Values...> format, Values&&... values) {
  return {Errc::corrupt,
          fmt::format("{}; {}", fmt::format(format, std::forward<Values>(values)...), kRepair)};
}

}  // namespace queen::qlog::detail
