// Builds and parses the file names in the qlog directory.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/ids.h"

namespace queen::qlog::detail {

std::string log_directory(const std::string& root, LogId log);                        // <root>/q<id>
std::string record_file(const std::string& root, LogId log, std::uint32_t file_id);   // …/r00000001.qlog
std::string index_path(const std::string& root, LogId log, std::uint32_t file_id);    // …/r00000001.qidx
std::string compact_path(const std::string& root, LogId log, std::uint32_t file_id);  // …/r00000001.compact
std::string removal_marker_path(const std::string& root);                             // <root>/REMOVED
std::string truncation_marker_path(const std::string& root);                          // <root>/TRUNCATE
std::string dead_directory(const std::string& root, LogId log);                       // <root>/q<id>.dead
std::string directory_path(const std::string& root, LogId log, std::uint32_t first, std::uint32_t last);

// Parses `q<decimal>`. Rejects leading zeros.
std::optional<LogId> parse_log_directory(std::string_view name);
// Parses `r<id><suffix>`, where the id is non-zero and zero-padded to eight digits.
std::optional<std::uint32_t> parse_file_name(std::string_view name, std::string_view suffix);

// Parses `dirx-<first>-<last>.qdx` into its two file ids.
std::optional<std::pair<std::uint32_t, std::uint32_t>> parse_directory_name(std::string_view name);

std::string parent_directory(const std::string& path);

}  // namespace queen::qlog::detail
