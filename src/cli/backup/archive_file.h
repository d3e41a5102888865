// The file or pipe that holds an archive. The name `-` means stdin or stdout.
#pragma once

#include <span>
#include <string>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::cli {

// All methods block. read() and write() fail once interrupted() is true. Errors: invalid (the name cannot be
// used), unavailable.
class ArchiveFile {
 public:
  explicit ArchiveFile(std::string name) : name_(std::move(name)) {}
  // Removes a created file that was not committed.
  ~ArchiveFile();
  ArchiveFile(const ArchiveFile&) = delete;
  ArchiveFile& operator=(const ArchiveFile&) = delete;

  Status open();
  // Returns 0 only at the end.
  Result<std::size_t> read(std::span<char> into);

  // Creates `<name>.partial-XXXXXX`, which only its owner can read.
  Status create();
  Status write(BytesView bytes);
  // Gives the file its name, replacing an earlier one. Durable on return.
  Status commit();

  bool is_standard_stream() const { return name_ == "-"; }

 private:
  Error system_error(Errc code, std::string_view action) const;

  const std::string name_;
  std::string temporary_name_;  // set from create() until commit()
  int fd_ = -1;
};

}  // namespace queen::cli
