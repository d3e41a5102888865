// Identifies the commands that are subject to the memory limit. Command::grows() does so for the disk
// limit and admission control.
#pragma once

#include "machine/model/commands.h"

namespace queen::broker {

bool grows_memory(const machine::Command& command);

}  // namespace queen::broker
