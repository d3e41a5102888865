// The broker log that matches the sample lake.
#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "lake_reader/tests/sample_lake.h"
#include "lake_verify/broker_log.h"

namespace queen::lake_tools {

// A fake broker log that returns at most two records per fetch.
class SampleLog final : public BrokerLog {
 public:
  explicit SampleLog(const std::vector<SampleWindow>& windows = sample_windows()) {
    for (const SampleWindow& window : windows) {
      for (const SampleRecord& record : window.records)
        records[record.partition].push_back(
            {record.offset, record.transaction_id, record.ts, record.payload});
      pointer =
          sink::Committed{window.bounds.k, window.bounds.t_end, sink::manifest_key(kPath, window.bounds.k)};
    }
  }
  // Copies the commit pointer's totals from the last manifest.
  explicit SampleLog(SampleLake& lake) : SampleLog() {
    const auto last = lake.manifest(pointer->k);
    pointer->records = last.records;
    pointer->bytes = last.bytes;
  }

  Result<std::optional<sink::Committed>> committed(const std::string&) override { return pointer; }
  Result<std::uint64_t> counted(const std::string&, sink::Loss kind) override { return counts[kind]; }
  Result<std::optional<latest::Pointer>> latest_pointer(const std::string&) override { return latest_row; }
  Result<LakeErasures> erasures() override { return erased; }
  Result<std::map<std::string, LogBounds>> partitions() override {
    std::map<std::string, LogBounds> out;
    for (const auto& [name, list] : records)
      out[name] = {log_start[name], list.empty() ? -1 : static_cast<std::int64_t>(list.back().offset)};
    return out;
  }
  Result<LogBatch> fetch(const std::string& partition, std::uint64_t offset, std::uint64_t) override {
    ++fetches;
    LogBatch batch;
    batch.log_start = log_start[partition];
    for (const LogRecord& record : records[partition]) {
      if (record.offset >= std::max(offset, batch.log_start) && batch.records.size() < 2)
        batch.records.push_back(record);
    }
    return batch;
  }

  std::map<std::string, std::vector<LogRecord>> records;
  std::map<std::string, std::uint64_t> log_start;
  std::optional<sink::Committed> pointer;
  std::map<sink::Loss, std::uint64_t> counts;
  std::optional<latest::Pointer> latest_row;
  LakeErasures erased;
  std::size_t fetches = 0;
};

}  // namespace queen::lake_tools
