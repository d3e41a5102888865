// Implements LogScrub.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "qlog/format/file_scan.h"
#include "qlog/queue_logs_impl.h"
#include "qlog/verify/scrub.h"

namespace queen::qlog::detail {

class LogScrubber final : public LogScrub {
 public:
  explicit LogScrubber(QueueLogsImpl& logs) : logs_(logs) {}
  ScrubStep step(std::uint64_t bytes_max) override;

 private:
  struct Target {
    LogId log;
    SealedFile file;
    FileKey key() const { return {log, file.id, file.generation}; }
  };
  // The file being read.
  struct Reading {
    Target target;
    std::unique_ptr<disk::File> file;
    std::unique_ptr<FileScanner> scanner;
    std::uint64_t dropped = 0;        // bytes already evicted from the page cache
    std::uint64_t index_records = 0;  // expected number of index records
    std::uint64_t index_sum = 0;      // sum of their hashes, which does not depend on order
  };

  void begin_round();
  bool current(const Target& target) const;
  bool open_next();
  // Returns false when the file is finished or found damaged.
  bool read_some(std::uint64_t bytes_max);
  static Status content_of(const Record& record);
  void read_record(const ScanResult& found, std::uint64_t position);
  void finish();
  bool index_matches() const;
  void rebuild_index();
  void damaged(std::uint64_t position, std::string_view what);

  QueueLogsImpl& logs_;
  std::vector<Target> round_;  // oldest first
  std::size_t at_ = 0;
  bool in_round_ = false;
  std::optional<Reading> reading_;
};

}  // namespace queen::qlog::detail
