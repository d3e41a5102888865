// Repairs damaged records in place, from the same log of another node. The files of two nodes differ, because
// each rolls and reclaims its own, but the committed records of a log are the same and in the same order. See
// "Repair" in docs/formats/qlog.md.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "qlog/bounds.h"
#include "qlog/index/index_file.h"
#include "qlog/queue_logs.h"

namespace queen::qlog {

// Identifies a record among the committed records of one log.
struct RecordKey {
  std::uint64_t seq = 0;
  bool part = false;
  std::uint64_t pid = 0, base_offset = 0;  // 0 for an entry part
  bool operator==(const RecordKey&) const = default;
};

// What is known about a file apart from its contents.
struct FileExtent {
  LogId log;
  std::uint32_t file_id = 0;
  bool sealed = false;
  std::uint64_t bytes = 0;     // its records end here or later; 0 = unknown
  std::uint64_t last_seq = 0;  // it has no record above this
  EntryIndex committed;        // the entries up to here were durable on this node, and are committed
  std::uint64_t tail = 0;      // the last committed entry that has records in this log; 0 = unknown
};

// A range of a file in which committed records are unreadable or missing.
struct Hole {
  LogId log;
  std::string path;
  std::shared_ptr<disk::File> file;  // stays the same file if reclamation replaces `path`
  std::uint64_t begin = 0;
  // Nullopt if the hole may also have swallowed entries after `last_seq`. Those cannot be restored.
  std::optional<std::uint64_t> end;
  std::uint64_t first_seq = 0, last_seq = 0;  // bounds of the records to restore
  std::uint64_t seq_before = 0;               // of the record before it, or the first seq of the file
  std::vector<RecordKey> before, after;       // the intact records of `first_seq` and `last_seq`
  std::optional<std::vector<detail::IndexRecord>> indexed;  // its message records by position, if known
  bool may_pad = true;
};

// Reads the file and returns its first hole, or nullopt if it has none. Blocks. Errors: busy (the damaged
// records may not be committed), corrupt (a header, or the contents of a record with a valid checksum),
// not_found, unavailable.
Result<std::optional<Hole>> find_hole(disk::Disk& disk, const std::string& root, const FileExtent& extent);

// For logs that are not open: returns the files in which recovery finds damage, and the active files. Errors:
// corrupt (there is damage that filling holes does not repair), unavailable.
Result<std::vector<FileExtent>> suspect_files(disk::Disk& disk, const Options& options,
                                              const DurableState& durable);
// Removes the index of a sealed file after its holes were filled, because padding may have replaced records.
void remove_index(disk::Disk& disk, const std::string& root, const FileExtent& extent);

// What one node has of a range of seqs in one log.
struct RecordRange {
  Bytes records;               // valid ones, in order, and whole seqs
  bool intact = true;          // the node lacks only records that it has reclaimed or has not received
  std::uint64_t next_seq = 0;  // continue here; 0 = the range is finished
};
// The files that a log must have, with their lengths (0 = unknown). The directory alone cannot tell a file
// that reclamation has removed from one that was lost.
using ExpectedFiles = std::map<std::uint32_t, std::uint64_t>;
// Reads the records from `first_seq` to `last_seq`, and stops at the first seq after
// Bounds::repair_page_bytes. It needs no open logs, tolerates damage, and may run while the logs are in use.
// Blocks. Errors: unavailable.
Result<RecordRange> read_record_range(disk::Disk& disk, const std::string& root, LogId log,
                                      const ExpectedFiles& expected, std::uint64_t first_seq,
                                      std::uint64_t last_seq, const Bounds& bounds = {});

// Fills `hole` from `range`, which covers its seqs. `committed` is what the range's node knew to be committed
// before it read them. Later records are used only if `term_at`, which is this node's, shows that they are
// the same. Records that the other node has reclaimed are dead, and become padding. Returns false, and writes
// nothing, if the range does not suffice. Durable on return; a crash leaves a smaller hole. Errors: full,
// unavailable.
Result<bool> fill_hole(const Hole& hole, const RecordRange& range, EntryIndex committed,
                       const std::function<std::uint64_t(EntryIndex)>& term_at);

namespace detail {

// The key of a decoded record.
inline RecordKey key_of(const Record& record) {
  if (record.is_part()) return {.seq = record.seq, .part = true};
  return {.seq = record.seq, .pid = record.pid, .base_offset = record.base_offset};
}

}  // namespace detail

}  // namespace queen::qlog
