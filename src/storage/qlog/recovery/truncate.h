// The last phase of recovery, and the only one that modifies the disk: truncates torn tails and cleans up.
#pragma once

#include <string>
#include <vector>

#include "qlog/log.h"
#include "qlog/recovery/inspect.h"
#include "qlog/recovery/merge.h"

namespace queen::qlog::detail {

// Removes leftovers, truncates the records with a seq of `truncate_from` or above, rebuilds missing indexes
// and syncs the result. Idempotent, so a crash at any step is safe. Errors: unavailable, full.
Result<LogState> repair_log(disk::Disk& disk, const std::string& root, LogImage image,
                            std::uint64_t truncate_from);

// Returns where the records of the active file with a seq of `truncate_from` or above begin.
std::uint64_t active_end_below(const LogImage& image, std::uint64_t truncate_from);

enum class FileRole : std::uint8_t { sealed, active };

// Cuts `file` to `end` bytes, lowers the first seq in its header to `truncate_from`, and syncs it. `found` is
// its state before. An active file loses its seal. Errors: unavailable, full.
Status cut_file(disk::File& file, const FoundFile& found, FileRole role, std::uint64_t end,
                std::uint64_t truncate_from);
// Removes the directory files that reach `from_file_id`. Makes all removals in the log durable.
Status remove_directory_files(disk::Disk& disk, const std::string& root, LogId log,
                              std::uint32_t from_file_id);
Status remove_if_exists(disk::Disk& disk, const std::string& path);

// Deletes a directory `q<id>.dead`.
Status sweep_dead(disk::Disk& disk, const std::string& directory);

// Finds the bytes that recovery is about to remove, logs them, and keeps a copy for the operator.
// The end of one file, without trailing zeros. Never empty.
struct CutBytes {
  LogId log;
  std::uint32_t file_id = 0;
  std::uint64_t begin = 0, end = 0;
};

// Errors: unavailable.
Result<std::vector<CutBytes>> find_cut_bytes(disk::Disk& disk, const std::string& root,
                                             const std::vector<LogImage>& images,
                                             std::uint64_t truncate_from);

// Durably copies `cuts`, and `base` unless it is empty, to a new directory in Options::cut_directory, which
// keeps at least the newest kCutsKept. Returns its number. Errors, after which it is removed: full, busy,
// unavailable.
inline constexpr std::size_t kCutsKept = 16;
Result<std::uint64_t> keep_cut_bytes(disk::Disk& disk, const Options& options,
                                     const std::vector<CutBytes>& cuts, const Bytes& base);
// `kept` is the result of keep_cut_bytes().
void log_cut_bytes(const Options& options, const std::vector<CutBytes>& cuts, const Merged& merged,
                   const Result<std::uint64_t>& kept, Logger& log);

}  // namespace queen::qlog::detail
