// Collects and compares the parts of checkpointed entries, which recovery does not check. Memory is bounded:
// entries that do not fit are deferred to another pass over the logs.
#pragma once

#include <map>
#include <vector>

#include "qlog/recovery/inspect.h"

namespace queen::qlog::detail {

class PartTable {
 public:
  PartTable(std::size_t parts_max, DamagePolicy& policy) : parts_max_(parts_max), policy_(policy) {}

  // Ignores parts outside the seq range of the current pass.
  void add(const EntryPart& part);
  // Checks the collected parts. Returns true if another pass is needed.
  bool next_pass();

 private:
  void check_entry(std::vector<EntryPart>& parts);

  const std::size_t parts_max_;
  DamagePolicy& policy_;
  std::map<std::uint64_t, std::vector<EntryPart>> waiting_;  // by seq
  std::size_t parts_ = 0;
  std::uint64_t from_ = 0, to_ = ~std::uint64_t{0};  // seqs of this pass, `to_` exclusive
};

}  // namespace queen::qlog::detail
