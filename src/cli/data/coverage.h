// Cross-checks the logs and the store: each retained message must be in exactly one record, each append row
// must match its record, and the message of each dead letter must exist.
#pragma once

#include <set>
#include <string>
#include <unordered_map>

#include "base/finding.h"
#include "qlog/verify/verify.h"
#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::cli {

struct CoverageInput {
  const store::Store& store;  // must not change during the check
  const qlog::DurableState& durable;
  std::string directory;       // .../qlog
  bool store_known = true;     // false: the durable index is unknown, so nothing is compared
  bool store_complete = true;  // false: rows may be missing, which is reported elsewhere
};

class Coverage final : public qlog::RecordReader {
 public:
  Coverage(CoverageInput input, Findings& findings);

  void message(const qlog::RecordLocation& place, const qlog::Record& record) override;
  Status entry(const qlog::RecordLocation& place, const qlog::Record& record) override;
  // Reports partitions whose last offsets are missing. Call after reading all logs.
  void finish();

 private:
  struct Partition {
    LogId log;
    std::int64_t log_start = 0, rows_start = 0, last_offset = -1;
    std::int64_t next = 0;  // next expected offset
    bool known = false;
  };
  Partition& partition_of(Pid pid);
  void gap(Pid pid, const Partition& partition, std::int64_t from, std::int64_t to);
  void compare_row(const qlog::RecordLocation& place, const qlog::Record& record, const Partition& partition);
  void add_finding(const char* rule, const qlog::RecordLocation& place, std::string what);

  const CoverageInput input_;
  Findings& findings_;
  std::unordered_map<Pid, Partition> partitions_;
  std::set<std::pair<Pid, std::int64_t>> pinned_;  // the offsets of dead letters, until their record is seen
};

}  // namespace queen::cli
