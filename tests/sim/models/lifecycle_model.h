// What a maintained lake must hold: the pushed records, less the expired and erased ones. Whatever a reader
// gets is checked at once. What it does not get is checked at the end, when all outcomes are known.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "sim/models/message_model.h"

namespace queen::sim {

// A partition's name and an offset.
using RowId = std::pair<std::string, std::uint64_t>;

class LifecycleModel {
 public:
  LifecycleModel(const Scheduler& scheduler, Trace& trace) : scheduler_(scheduler), trace_(trace) {}

  // Returns a new transaction id, which must be pushed at most once.
  std::string next_id(const std::string& partition, bool avro);
  // The broker acknowledged `id` between these log times.
  void stored(const RowId& row, const std::string& id, std::int64_t before_us, std::int64_t after_us);
  void seen(const std::string& partition, const LogRecord& record);
  // A reader was taken past all offsets below that of `row`, from `from` on.
  void skipped(const RowId& row, std::uint64_t from);
  // One more than the highest known offset.
  std::uint64_t end_of(const std::string& partition) const;

  void erasure_requested(const std::string& partition) {
    erasures_.try_emplace(partition, Erasure{scheduler_.now_us()});
  }
  void erased(const std::string& partition, std::uint64_t end_offset, std::int64_t before_us);
  std::uint64_t erased_end(const std::string& partition) const;
  std::map<std::string, std::uint64_t> erased_ends() const;
  // The transaction ids of the known records below `end`. Each is also in the record's JSON payload.
  std::vector<std::string> ids_before(const RowId& end) const;
  // Returns whether the record has expired or been erased, as far as is known now.
  bool may_be_gone(const RowId& row) const { return excused(row, INT64_MAX, expired_before_); }

  struct Snapshot {
    std::uint64_t k = 0;
    std::string operation;                       // Iceberg's; empty for the first snapshot of a table
    std::int64_t t_end = 0, expired_before = 0;  // of its commit pointer, µs
    std::set<RowId> rows;
    std::int64_t seen_at_us = 0;  // virtual time
  };
  // Call in the order of the commits.
  void committed(Snapshot snapshot);
  const std::vector<Snapshot>& snapshots() const { return snapshots_; }

  void check();

 private:
  struct Record {
    std::string id;
    std::int64_t ts_min = 0, ts_max = INT64_MAX;  // inclusive; equal once it has been read
  };
  struct Erasure {
    std::int64_t requested_at_us = 0;  // virtual time
    std::uint64_t end_offset = 0;
    std::int64_t before_us = 0;
  };
  struct Skip {
    RowId row;
    std::int64_t at_us = 0;
  };

  void learn(const RowId& row, const Record& record);
  bool excused(const RowId& row, std::int64_t at_us, std::int64_t expired_before) const;
  void check_rows(const Snapshot& snapshot);
  void check_change(const Snapshot& parent, const Snapshot& snapshot);

  const Scheduler& scheduler_;
  Trace& trace_;
  std::map<std::string, std::optional<std::uint64_t>> offsets_;  // of every id that was sent
  std::map<RowId, Record> records_;
  std::map<std::string, Erasure> erasures_;  // the last of each partition
  std::vector<Snapshot> snapshots_;
  std::vector<Skip> skips_;
  std::int64_t expired_before_ = 0;
};

}  // namespace queen::sim
