// `queenctl data verify` checks a data directory without modifying it.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/finding.h"
#include "base/log.h"
#include "disk/disk.h"
#include "qlog/verify/verify.h"
#include "store/checkpoint/verify.h"

namespace queen::cli {

inline constexpr std::size_t kFindingsMax = 100'000;  // further findings are only counted

struct VerifyReport {
  std::string directory;
  std::vector<Finding> findings;
  std::uint64_t left_out = 0;  // findings above kFindingsMax
  bool damaged = false;
  bool would_boot = true;
  store::StoreFileInfo store;
  qlog::VerifySummary logs;
  // The Raft groups from 1 on. `damaged` and `would_boot` include them.
  std::vector<VerifyReport> groups;

  std::string as_text() const;
  std::string as_json() const;
};

// Logs progress every 5 s. Errors: not_found, busy (a node is running), unavailable (I/O error).
Result<VerifyReport> verify_directory(disk::Disk& disk, const std::string& directory, Clock& clock,
                                      const Logger& log);

}  // namespace queen::cli
