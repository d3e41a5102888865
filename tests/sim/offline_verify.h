// Runs `queenctl data verify` on a stopped node, as an oracle in addition to the models.
#pragma once

#include <optional>
#include <string_view>

#include "cli/data/verify.h"
#include "sim/runtime/lmdb_directory.h"
#include "sim/runtime/trace.h"
#include "support/ram_disk.h"

namespace queen::sim {

// Verifies the logs on `disk` and the store in `home`. Returns nullopt if there is no store yet.
std::optional<cli::VerifyReport> verify_offline(const disk::RamDisk& disk, const LmdbDirectory& home,
                                                Clock& clock);
// Reports a violation if the data is damaged or would not boot. `when` labels the trace event.
void expect_undamaged(Trace& trace, const disk::RamDisk& disk, const LmdbDirectory& home, Clock& clock,
                      std::string_view when);

}  // namespace queen::sim
