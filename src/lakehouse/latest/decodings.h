// Finds out whether the history table has decoded messages anew since a version took them.
//
// Maintenance does that on request, and also whenever it rewrites a file after a missing schema has come
// back. It leaves no record of whether a value has changed. So a version keeps a digest of what was decoded
// in each *span* of its messages, and reads a span again if its files are new and may differ.
#pragma once

#include "latest/situation.h"
#include "latest/workspace.h"

namespace queen::latest {

// Records `values`, which are those of the messages from `version.through` until before `to`.
void add_decodings(Version& version, const SchemaValues& values, std::int64_t to);

// Returns whether some span differs, and updates it. `erasures` were read with `history`.
Task<Outcome<bool>> check_decodings(Workspace& work, std::vector<DecodedSpan>& spans,
                                    const sink::Committed& history, OpenErasures& erasures);

}  // namespace queen::latest
