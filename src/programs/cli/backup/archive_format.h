// The members of a backup archive. Bytes: docs/formats/backup.md.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "s3/digests.h"

namespace queen::cli {

inline constexpr std::string_view kChecksumsMember = "SHA256SUMS";

// `path` is that of a replica::SnapshotFile.
inline std::string member_name(std::size_t group, const std::string& path) {
  return "group" + std::to_string(group) + "/" + path;
}

inline std::string manifest_member(std::size_t first_group) {
  return first_group == 0 ? "backup.json" : member_name(first_group, "backup.json");
}

// Builds the SHA256SUMS file of an archive, in the format of `sha256sum`.
class Checksums {
 public:
  explicit Checksums(std::string earlier_lines = {}) : text_(std::move(earlier_lines)) {}

  // Adds the next bytes of the current file.
  void update(BytesView bytes) { file_.update(bytes); }
  // Adds the line of the current file, and begins the next file.
  void end_file(std::string_view name);

  const std::string& text() const { return text_; }
  // Returns the name on the first line of text() that `other` does not have at the same place, or an empty
  // string.
  std::string first_mismatch(std::string_view other) const;

 private:
  s3::Sha256Stream file_;
  std::string text_;
};

}  // namespace queen::cli
