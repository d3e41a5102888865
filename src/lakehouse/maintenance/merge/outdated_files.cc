#include "maintenance/merge/outdated_files.h"

#include <algorithm>

namespace queen::sink {

OutdatedFiles::OutdatedFiles(const lake::Columns& tree, Requested requested)
    : unfilled_(lake::unfilled_revisions(tree)) {
  if (requested == Requested::yes) add_erased_names(tree);
  for (const auto& [id, before] : lake::refills_of(tree))
    refill_before_[id] = std::max(refill_before_[id], before);

  lake::each_column(tree, [&](const lake::Column& column) {
    ids_.insert(column.id);
    if (requested == Requested::no) return;
    unplaced_before_ = std::max(unplaced_before_, column.since);
    refill_before_[column.id] = tree.revision;
  });
}

bool OutdatedFiles::contains(const LiveFile& file) const {
  if (!file.parquet()) return false;
  const auto is_unfilled = [&file](const lake::RevisionRange& range) {
    return range.from <= file.revision && file.revision < range.before;
  };
  // The `_misfits` of such a file name values that a successor holds by now.
  const auto is_of_dropped_column = [this](const auto& count) { return !ids_.contains(count.first); };
  const auto may_fit_now = [&](const auto& count) {
    const auto before = refill_before_.find(count.first);
    return before != refill_before_.end() && file.revision < before->second;
  };

  const Misfits& misfits = file.object.misfits;
  return std::ranges::any_of(unfilled_, is_unfilled) || std::ranges::any_of(misfits, is_of_dropped_column) ||
         std::ranges::any_of(misfits, may_fit_now) ||
         (misfits.unplaced_rows() > 0 && file.revision < unplaced_before_);
}

}  // namespace queen::sink
