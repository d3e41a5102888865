// An ObjectStore in a local directory. The object with the key K is the file DIRECTORY/K, which other
// programs can read.
#pragma once

#include "disk/disk.h"
#include "s3/object_store.h"

namespace queen::s3 {

// Prepares the absolute path `directory` for writing: creates and locks it, removes the temporary files and
// empty folders that a crash has left, and makes the rest durable. Blocks. Errors: conflict (another process
// has it); invalid (it has other contents, or its file system ignores case); those of the disk.
Result<std::unique_ptr<disk::FileLock>> claim_directory(disk::Disk& disk, const std::string& directory);

// Creates a store in the directory `settings.bucket`. Only one store may put objects there, and only while
// the directory is claimed. `disk` must outlive the store. It differs from make_s3_client() in these ways:
// - A key is a relative path without empty, `.` or `..` segments, and does not start with a dot. A segment
//   has at most 255 bytes. A request for another key fails with status 400.
// - Each request is attempted once. An error of the disk, or a symbolic link on the way to a file, is
//   retriable and has status 500, or 507 if the disk is full.
// - The later pages of a listing can lack objects that another store has put since the first page.
std::unique_ptr<ObjectStore> make_directory_store(ClientSettings settings, disk::Disk& disk);

}  // namespace queen::s3
