// Reads the records of one log in order, from an entry index on.
#pragma once

#include <memory>
#include <optional>

#include "qlog/log.h"

namespace queen::qlog::detail {

// Where reading continues in one log. A truncation invalidates it.
struct LogPosition {
  FileKey file;  // file id 0: not known yet
  std::uint64_t position = 0;
  std::uint64_t next_seq = 0;  // lower bound on the seq of the next record; earlier records are below it
};

// Holds no descriptor, and buffers at most as much as it has returned, so that thousands of logs can be read
// side by side. Not thread-safe.
class LogCursor {
 public:
  LogCursor(SharedState& shared, std::shared_ptr<Log> log, const LogPosition& from)
      : shared_(shared), log_(std::move(log)), at_(from) {}

  // Returns the seq of the next record without verifying it, or nullopt at the end of the log. Errors:
  // corrupt, busy, unavailable.
  Result<std::optional<std::uint64_t>> peek();
  // Verifies and returns the record that peek() found. It borrows from the cursor until the next call.
  // Errors: as for peek().
  Result<ScanResult> take();

  const LogPosition& position() const { return at_; }

 private:
  // Both return false at the end of the log.
  Result<bool> resume();
  bool advance();
  void enter(const SealedFile& file, std::uint64_t position);
  Result<BytesView> next_bytes(std::uint64_t size);

  SharedState& shared_;
  const std::shared_ptr<Log> log_;  // keeps a removed log alive
  LogPosition at_;
  std::uint64_t file_bytes_ = 0;  // published length of the current file; 0 before resume()
  Bytes buffer_;
  std::uint64_t buffer_at_ = 0;
  std::uint64_t taken_bytes_ = 0;
};

}  // namespace queen::qlog::detail
