// Builds and parses the file names in the qlog directory.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "disk/disk.h"

namespace queen::qlog::detail {

std::string log_directory(const std::string& root, LogId log);                        // <root>/q<id>
std::string record_file(const std::string& root, LogId log, std::uint32_t file_id);   // …/r00000001.qlog
std::string index_path(const std::string& root, LogId log, std::uint32_t file_id);    // …/r00000001.qidx
std::string rewrite_path(const std::string& root, LogId log, std::uint32_t file_id);  // …/r00000001.compact
std::string removal_marker_path(const std::string& root);                             // <root>/REMOVED
std::string truncation_marker_path(const std::string& root);                          // <root>/TRUNCATE
std::string dead_directory(const std::string& root, LogId log);                       // <root>/q<id>.dead
std::string directory_path(const std::string& root, LogId log, std::uint32_t first, std::uint32_t last);
std::string manifest_directory(const std::string& root);                               // <root>/manifest
std::string manifest_path(const std::string& root, LogId log, std::uint32_t file_id);  // …/q<id>-r00000001

// Parses the name of a log's directory, `q<decimal id>`. Rejects leading zeros.
std::optional<LogId> parse_log_directory(std::string_view name);
// Parses `r<id><suffix>`, where the id is non-zero and zero-padded to eight digits.
std::optional<std::uint32_t> parse_file_name(std::string_view name, std::string_view suffix);
// Parses `q<log id>-r<file id>`, the name under which the manifest lists a log file.
std::optional<std::pair<LogId, std::uint32_t>> parse_manifest_name(std::string_view name);

// Parses `dirx-<first>-<last>.qdx` into its two file ids.
std::optional<std::pair<std::uint32_t, std::uint32_t>> parse_directory_name(std::string_view name);

// Returns the directory, such as <cuts>/000001, that keeps a copy of the bytes that one recovery truncated
// from the logs. It has a file q<id>-r00000001-<position>.bin for each truncated file, and may have base.bin,
// which holds the index and term of the last entry that was kept.
std::string cut_directory(const std::string& cuts, std::uint64_t number);
inline constexpr std::string_view kCutBaseName = "base.bin";
struct CutName {
  LogId log;
  std::uint32_t file_id = 0;
  std::uint64_t position = 0;
};
std::string cut_name(const CutName& name);
std::optional<CutName> parse_cut_name(std::string_view name);

// The list_*() functions return the ids found in a directory, ascending. Errors: not_found, unavailable.
Result<std::vector<std::uint64_t>> list_cuts(disk::Disk& disk, const std::string& cuts);
Result<std::vector<LogId>> list_logs(disk::Disk& disk, const std::string& root);
Result<std::vector<std::uint32_t>> list_record_files(disk::Disk& disk, const std::string& root, LogId log);

}  // namespace queen::qlog::detail
