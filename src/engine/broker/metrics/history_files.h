// The metrics history files (docs/formats/metrics.md). The replica does not depend on them: they are not
// synced, and rows that cannot be read or written are dropped.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/log.h"
#include "broker/metrics.h"
#include "disk/disk.h"

namespace queen::broker {

inline constexpr std::size_t kHistoryHeaderBytes = 16;
inline constexpr std::size_t kHistoryRecordBytesMax = 4096;

Bytes history_file_header();
void append_history_row(Bytes& to, const NodeRow& row);
void append_history_row(Bytes& to, QueueOpsRow row);
void append_history_row(Bytes& to, const GroupLagRow& row);

// The callbacks with which read_history() visits the rows of a metrics file, in order. It stops and returns
// false at a truncated or invalid header or record. Unknown counters are skipped, and counters that an older
// build did not write are 0.
struct HistoryVisitor {
  std::function<void(const NodeRow&)> node;
  std::function<void(QueueOpsRow)> queue;
  std::function<void(const GroupLagRow&)> group{};
};
bool read_history(BytesView bytes, const HistoryVisitor& visitor);

// Const methods may run concurrently. The others require external synchronisation.
class HistoryFiles {
 public:
  enum class Kind : std::uint8_t { node, queue, group };
  // How much metrics history is kept. `queue_hours` and `queue_rows_max` apply to the files of queue metrics
  // and, separately, to those of consumer groups.
  struct Limits {
    std::int64_t node_hours, queue_hours;
    std::uint64_t queue_rows_max;
  };
  HistoryFiles(disk::Disk& disk, std::string directory, Limits limits, const Logger& log)
      : disk_(disk), directory_(std::move(directory)), limits_(limits), log_(log) {}

  // Finds the metrics files that earlier processes wrote, and counts their rows. Blocks.
  void open();
  // Appends `records`, which encode `rows` rows of metrics for the period that began at `from_us`. Returns
  // false, and drops them, if the write fails.
  bool append(Kind kind, std::int64_t from_us, BytesView records, std::uint64_t rows);
  // Removes the expired metrics files, and then the oldest files of queues and of consumer groups until their
  // row limit is met.
  void prune(std::int64_t now_us);
  // Removes the tenant's rows by rewriting the files that have any. A file that cannot be rewritten is
  // removed.
  void erase_tenant(std::string_view tenant);
  // Visits every row of the files that overlap the time range.
  void read(Kind kind, std::int64_t from_us, std::int64_t to_us, const HistoryVisitor& visitor) const;
  // Returns the time up to which the files that open() found have node-wide metrics; 0 if they have none.
  std::int64_t newest_us() const { return newest_us_; }

 private:
  struct Part {
    Kind kind = Kind::node;
    std::int64_t hour_us = 0;  // the start of the hour whose metrics the file holds
    std::uint32_t serial = 0;  // distinguishes files of the same hour
    std::uint64_t rows = 0, bytes = 0;
    std::string path;
  };
  struct Writer {
    std::unique_ptr<disk::File> file;  // the open metrics file; if null, the next write starts a new one
    std::size_t part = 0;              // the position of the open file in `parts_`; valid while `file` is set
  };
  Status write(Kind kind, std::int64_t hour_us, BytesView records, std::uint64_t rows);
  Status begin_file(Kind kind, std::int64_t hour_us);
  void remove(std::size_t part);
  void limit_rows(Kind kind);
  Writer& writer(Kind kind) { return writers_[static_cast<std::size_t>(kind)]; }

  disk::Disk& disk_;
  const std::string directory_;
  const Limits limits_;
  Logger log_;
  std::vector<Part> parts_;
  Writer writers_[3];
  bool failing_ = false;  // the last write failed and was logged
  std::int64_t newest_us_ = 0;
};

}  // namespace queen::broker
