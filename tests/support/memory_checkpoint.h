// A checkpoint file that keeps its rows in memory.
#pragma once

#include "store/checkpoint/checkpoint_file.h"

namespace queen::store {

std::unique_ptr<CheckpointFile> make_memory_checkpoint();

}  // namespace queen::store
