// Keeps effects that apply would reject out of the log. Such an entry would stop every node that applies it,
// and stop it again in every replay.
#pragma once

#include <optional>
#include <string>

#include "machine/model/coalescing_view.h"
#include "machine/model/effects.h"

namespace queen::machine::detail {

// The error code and text that the command's client gets.
struct Rejection {
  std::string code, error;
};

// Checks an effect that has just been run on `view` with the result `ran`. Codes: name_too_long, or internal
// for a bug in the planner.
std::optional<Rejection> check_effect(const Effect& effect, const Status& ran, CoalescingView& view);

}  // namespace queen::machine::detail
