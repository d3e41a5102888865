// Verifies a log's directory files against the sealed files that they cover, offline.
#pragma once

#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "qlog/index/directory_file.h"
#include "qlog/recovery/inspect.h"

namespace queen::qlog::detail {

// For each log, call open(), then file() for each sealed file, then finish(). Problems go to the policy.
class DirectoryCheck {
 public:
  DirectoryCheck(disk::Disk& disk, std::string root, DamagePolicy& policy)
      : disk_(disk), root_(std::move(root)), policy_(policy) {}

  // Verifies every byte of the log's directory files, and keeps those that a node would use. Errors:
  // unavailable.
  Status open(LogId log);
  // The records found in a sealed file.
  struct Contents {
    std::uint32_t file_id = 0;
    std::span<const IndexRecord> records;  // by (pid, base_offset)
    bool all = true;                       // false if the file is damaged or was rewritten
  };
  void file(const Contents& contents);
  void finish(const LogImage& image);

 private:
  struct Used {
    std::shared_ptr<const SealedDirectory> directory;
    std::map<std::uint32_t, std::uint64_t> rows_of;  // row count by file id
  };

  Status load(LogId log, std::uint32_t first, std::uint32_t last);
  void report_unusable(const std::string& path, BytesView bytes, const Error& error);
  void compare(const Used& used, const Contents& contents);
  void report_uncovered(const LogImage& image) const;
  void report_mismatch(const Used& used, std::uint64_t row, std::string_view how);
  std::string path_of(const SealedDirectory& directory) const;

  disk::Disk& disk_;
  const std::string root_;
  DamagePolicy& policy_;
  LogId log_;
  std::vector<Used> used_;           // ascending, disjoint
  std::set<std::uint32_t> omitted_;  // sealed files missing from the directory that covers their id
};

}  // namespace queen::qlog::detail
