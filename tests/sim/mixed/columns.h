// Checks the typed columns of a table whose columns are a tree, at every commit. support/cell_oracle.h has
// the rules for a cell; those here concern the table over time.
#pragma once

#include "iceberg/table_metadata.h"
#include "sim/mixed/model.h"
#include "support/cell_oracle.h"

namespace queen::sim {

class ColumnChecker {
 public:
  // The references outlive it.
  ColumnChecker(Harness& harness, MixedModel& model) : harness_(harness), model_(model) {}

  // `table` is the one that the queue's commit pointer names, and `keys` are those of its data files.
  void check_table(const std::string& queue, const iceberg::TableMetadata& table,
                   const std::vector<std::string>& keys);
  // Returns what maintenance had yet to do for the columns at the last check_table(); empty if nothing.
  std::string pending_repair(const std::string& queue) const;

 private:
  struct File {
    lake::Columns columns;  // with which it was written
    std::vector<test::StoredValue> rows;
    // What the table's columns of `checked_revision` show.
    int checked_revision = 0;
    std::string pending_repair;
    sink::Misfits misfits;
  };
  struct Table {
    lake::Columns columns;
    std::string pending_repair;
  };

  File& file_at(const std::string& queue, const std::string& key);
  void check_meanings(const std::string& queue, const lake::Columns& columns, std::string_view source);
  void check_window(const std::string& key, const File& file);
  void check_rows(const std::string& key, File& file, const lake::Columns& tree);
  void count_changes(const lake::Columns& before, const lake::Columns& tree);
  void count(MixedEvent event, std::uint64_t times = 1) { harness_.mixed_counts.add(event, times); }

  Harness& harness_;
  MixedModel& model_;
  std::map<std::string, File> files_;    // by key; a key has one content
  std::map<std::string, Table> tables_;  // by queue
  std::set<std::string> unfilled_rows_;  // their transaction ids
};

}  // namespace queen::sim
