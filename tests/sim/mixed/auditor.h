// Shows the model every state that a node reaches first, and looks for the bytes behind that state in the
// logs, the store, the files and the bucket.
#pragma once

#include "sim/mixed/columns.h"
#include "sim/mixed/latest.h"
#include "sim/mixed/limits.h"
#include "sim/workloads/table_objects.h"

namespace queen::sim {

class Auditor {
 public:
  // The references outlive it.
  Auditor(Harness& harness, MixedModel& model, const MixedPlan& plan, const NodePlan& settings);
  ~Auditor();

  // Reads all retained messages and dead letters on each running node that is not behind.
  void read_all();
  // Returns a file that has what a receipt calls erased; empty if there is none. While disks can return, that
  // is allowed for some time.
  std::string unpurged_file();
  // Shows the model the rows of the queue's table. It has seen every commit, but not what a restored node
  // finds.
  void check_table(const std::string& queue);
  // Returns what maintenance has yet to do for the columns of the queue's table; empty if nothing.
  std::string pending_repair(const std::string& queue) const { return columns_.pending_repair(queue); }
  const LatestChecker& latest() const { return latest_; }
  // Checks every node, after the drain.
  void check();

 private:
  void observe(SimNode& node);
  bool read_log(SimNode& node, const PartitionName& where);
  std::optional<std::set<std::int64_t>> read_base(SimNode& node, const PartitionName& where,
                                                  const PartitionState& state);
  void read_dead_letters(SimNode& node);
  void check_receipt(SimNode& node, const PartitionName& where, const store::ErasureRow& receipt);
  std::string file_with_erased(const PartitionName& where, const store::ErasureRow& receipt);
  const TableObject& decoded(const std::string& key);
  void collect_files(const std::string& key, std::vector<std::string>& files);

  Harness& harness_;
  MixedModel& model_;
  const MixedPlan& plan_;
  const std::string bucket_;
  LimitChecker limits_{harness_, model_};
  ColumnChecker columns_{harness_, model_};
  LatestChecker latest_;
  std::map<std::string, TableObject> decoded_;  // by key; a key has one content
};

}  // namespace queen::sim
