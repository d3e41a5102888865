// Loads the rows that a command is likely to read into the processor's cache. No outcome depends on it.
#pragma once

#include "machine/plan/cycle.h"

namespace queen::machine::detail {

void prefetch_for(const Command& command, const store::Store& store, const Cycle& cycle);

}  // namespace queen::machine::detail
