// What `cg seek`, `partition seek` and `replay` share.
#pragma once

#include <functional>
#include <string_view>

#include "cli/framework/command.h"

namespace queen::cli {

inline constexpr Option kSeekGroupOption{"--cg!", Type::text, "The consumer group"};
inline constexpr Option kSeekToOption{"--to!", Type::text,
                                      "now, beginning, '5m ago', RFC 3339 with an offset, or Unix seconds"};
inline constexpr Option kSeekCreateOption{"--create", Type::flag,
                                          "Create the group if it does not consume the queue yet"};

// Returns a Command::run for a seek route. Both arguments are templates of an ApiCall.
std::function<Outcome(Invocation&)> seeks(std::string_view path, std::string_view question);

}  // namespace queen::cli
