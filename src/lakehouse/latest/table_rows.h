// Makes the next files of a version: those that something touches are written again, and the others stay.
//
// Memory holds one old file, its delta and one new file. A file that outgrows its size by half is split, and
// neighbours that together have half of it are joined.
#pragma once

#include "latest/file_merge.h"

namespace queen::latest {

struct RowEdits {
  SortedChanges& changes;
  std::function<bool(const Change&)> is_removed = {};  // see FileMerge; if set, every file is read
  NextShape next;
};

// Returns the files with the shape of `edits`. Those of `version` stay in the bucket.
Task<Outcome<std::vector<RowFile>>> edit_rows(Workspace& work, const Version& version, const RowEdits& edits);

// Returns about how much memory that takes with a backlog of this size.
std::uint64_t edit_memory_bytes(const Workspace& work, const Version& version, std::uint64_t backlog_bytes);

}  // namespace queen::latest
