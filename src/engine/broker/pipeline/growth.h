// Identifies the commands that are subject to the memory watermark. Command::grows() does so for the disk
// watermark and admission control.
#pragma once

#include "machine/model/commands.h"

namespace queen::broker {

bool grows_memory(const machine::Command& command);

}  // namespace queen::broker
