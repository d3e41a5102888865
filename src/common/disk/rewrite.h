// Makes bytes durable that a failed sync may have left only in the page cache.
//
// When Linux cannot write a page, it reports the error to one sync and marks the page clean. Reads still see
// the page, also in a later process, and later syncs succeed without writing it. So a process cannot make the
// writes of an earlier one durable by syncing them. It has to write them again.
#pragma once

#include "disk/disk.h"

namespace queen::disk {

// Writes the bytes from `begin` to `end` over themselves, so that the next sync covers them. Nothing else may
// write to the file meanwhile. Errors: full, unavailable.
Status rewrite(File& file, std::uint64_t begin, std::uint64_t end);

}  // namespace queen::disk
