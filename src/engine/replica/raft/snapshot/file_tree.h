// Walks a directory tree, either at once or in short tasks on an executor.
#pragma once

#include <array>
#include <functional>
#include <string>

#include "base/async/executor.h"
#include "disk/disk.h"

namespace queen::replica {

// The parts of a data directory that a snapshot replaces.
inline constexpr std::array kDataTrees = {"/store", "/qlog", "/dedup"};

struct TreeEntry {
  // A directory is visited before and after its contents.
  enum class Kind : std::uint8_t { file, directory_begin, directory_end };
  Kind kind = Kind::file;
  std::string path;      // the full path, which begins with the root directory of the walk
  std::string relative;  // the path relative to the root directory of the walk
};
// Called for each file and directory of a tree walk; an error ends the walk. It may remove the file that it
// is given, or a directory at `directory_end`.
using TreeVisitor = std::function<Status(const TreeEntry&)>;

// Visits everything below `root`, depth first and by name. A missing root counts as empty. Errors: those of
// the disk and of `visit`.
Status walk_tree(disk::Disk& disk, const std::string& root, const TreeVisitor& visit);
// Visits everything below `root`, depth first and by name, in short tasks on `executor`. `done` then runs
// there with the result.
void walk_tree(disk::Disk& disk, Executor& executor, const std::string& root, TreeVisitor visit,
               UniqueFunction<void(Status)> done);

// Removes everything below `root`. Not durable.
Status clear_tree(disk::Disk& disk, const std::string& root);
// Removes `root`, if it exists, and everything below it, in tasks on `executor`. Not durable.
void remove_tree(disk::Disk& disk, Executor& executor, const std::string& root,
                 UniqueFunction<void(Status)> done);

Result<std::uint64_t> file_bytes(disk::Disk& disk, const std::string& path);

}  // namespace queen::replica
