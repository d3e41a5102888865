#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::cli {

// The file or pipe that holds an archive. The name `-` means stdin or stdout.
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
  std::uint64_t written_bytes() const { return written_bytes_; }
  // Takes back all but the first `bytes`, which stdout does not allow.
  Status truncate(std::uint64_t bytes);
  // Gives the file its name, followed by `suffix`, replacing an earlier one. Durable on return.
  Status commit(std::string_view suffix);

  bool is_standard_stream() const { return name_ == "-"; }

 private:
  Error system_error(Errc code, std::string_view action) const;

  const std::string name_;
  std::string temporary_name_;  // set from create() until commit()
  int fd_ = -1;
  std::uint64_t written_bytes_ = 0;
};

}  // namespace queen::cli
