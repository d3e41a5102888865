// The names of the members of a backup archive. Bytes: docs/formats/backup.md.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace queen::cli {

inline constexpr std::string_view kManifestMember = "backup.json";
inline constexpr std::string_view kChecksumsMember = "SHA256SUMS";

// `path` is that of a replica::SnapshotFile.
inline std::string member_name(std::size_t group, const std::string& path) {
  return "group" + std::to_string(group) + "/" + path;
}

}  // namespace queen::cli
