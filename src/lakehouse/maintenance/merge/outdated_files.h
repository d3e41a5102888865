// Tells which files of a table must be rewritten for its columns, if those are a tree. No I/O.
#pragma once

#include <map>
#include <set>
#include <vector>

#include "lake/inference.h"
#include "sink_format/inventory.h"

namespace queen::sink {

class OutdatedFiles {
 public:
  // A file whose rows have values without a column may gain from a newer field, or may not. So it counts only
  // if an operator has asked for compaction; otherwise each new field would rewrite it. A request also takes
  // every file of an earlier revision that has misfits, or erased names.
  enum class Requested : bool { no, yes };
  OutdatedFiles(const lake::Columns& tree, Requested requested);

  // Also takes the files whose footers may have names that an erasure has dropped from `tree`.
  void add_erased_names(const lake::Columns& tree) { unfilled_.push_back({.before = tree.purge_before}); }

  // A file that is rewritten with the tree is no longer outdated.
  bool contains(const LiveFile& file) const;

 private:
  std::vector<lake::RevisionRange> unfilled_;
  std::set<int> ids_{lake::kMisfitsFieldId};
  std::map<int, int> refill_before_;  // by field id
  int unplaced_before_ = 0;
};

}  // namespace queen::sink
