// Verifies the checksums of the whole store, and ends the process when a row is corrupt.
#pragma once

#include "base/clock.h"
#include "base/log.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/store.h"

namespace queen::broker {

// Verifies the whole store on this thread and logs a report. Errors: corrupt, unavailable.
Status verify_store(const store::SharedStore& store, store::CheckpointFile& file, Clock& clock, Logger log);

// Poisons the store so that it serves no more reads, reports the corrupt row and ends the process.
[[noreturn]] void abort_on_corruption(const store::SharedStore& store, const Error& damage);

}  // namespace queen::broker
