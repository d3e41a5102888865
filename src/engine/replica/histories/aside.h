// The copies that a node has set aside, in aside/ of its data directory. Each is the complete directory of a
// group, and has a file copy.json that describes it. Bytes: docs/formats/raft.md.
//
// In the functions of this file, `root` is the node's data directory, and `directory` that of one group.
// Unless stated otherwise, their errors are full, busy and unavailable.
#pragma once

#include <string>
#include <vector>

#include "base/async/task.h"
#include "base/clock.h"
#include "disk/disk.h"
#include "replica/histories/histories.h"

namespace queen::replica {

struct AsideCopy {
  std::string name{};  // of its directory in aside/
  std::uint32_t group = 0;
  Copy copy{};  // empty if copy.json is missing or damaged, as while the copy is written or deleted
  bool operator==(const AsideCopy&) const = default;
};
BOOST_DESCRIBE_STRUCT(AsideCopy, (), (name, group, copy))

// Returns a name that no other copy in the cluster has.
std::string make_aside_name(std::size_t group, HistoryId history, Random& random);
std::string aside_directory(const std::string& root, const std::string& name);

// Returns the copies by name.
Result<std::vector<AsideCopy>> list_aside_copies(disk::Disk& disk, const std::string& root);

// Writes copy.json, which offers the files in aside_directory() to plans. They must be durable. Durable on
// return.
Status describe_aside_copy(disk::Disk& disk, const std::string& root, const AsideCopy& aside);

// Moves the data in `directory` to the place of `aside`, and describes it. Durable on return. After an error
// or a crash, call it again before `directory` is used.
Status move_aside(disk::Disk& disk, const std::string& root, const std::string& directory,
                  const AsideCopy& aside);

// Returns false if `directory` is certain to hold no entry of any history.
bool may_hold_entries(disk::Disk& disk, const std::string& directory);
// Returns true until move_back() has begun to move the copy's files.
Result<bool> is_described(disk::Disk& disk, const std::string& root, const std::string& name);
// Moves the copy `name` into `directory`. If the copy is_described(), it first deletes what is there, so the
// caller must have moved any entries aside. Durable on return. After an error or a crash, call it again
// before `directory` is used. Does nothing if the copy is gone.
Status move_back(disk::Disk& disk, const std::string& root, const std::string& directory,
                 const std::string& name);

// Deletes a copy, in short tasks on `executor`. Durable on return. A crash leaves a copy without a
// description.
Task<Status> delete_aside_copy(disk::Disk& disk, Executor& executor, std::string root, std::string name);

}  // namespace queen::replica
