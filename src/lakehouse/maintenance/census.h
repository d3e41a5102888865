// Reads the payloads in a table's files, to learn what no window shows: which fields older rows have, how
// often, and which columns have no value left. It changes nothing. Used on the sink's executor.
#pragma once

#include <functional>
#include <memory>
#include <set>

#include "lake/schema_misfits.h"
#include "lake/survey.h"
#include "maintenance/draft.h"

namespace queen::sink {

using FileFilter = std::function<bool(const LiveFile&)>;

struct Census {
  lake::Survey survey;
  std::uint64_t rows = 0;
  bool is_of_whole_table = false;
  lake::Trial trial = {};
};
// Surveys the files that `wanted` selects: the payloads that were produced as JSON, and the schemas of the
// decoded ones. Converts all their rows on trial. A file that is missing or damaged is left out, so that it
// holds up no fill of the others.
Task<JobResult<std::shared_ptr<const Census>>> take_census(Draft& draft, FileFilter wanted);

// Returns whether lake::is_outnumbered() may hold for a guessed column. It reads no data file, so a leaf
// without statistics counts as empty.
Task<JobResult<bool>> may_have_outnumbered_columns(Draft& draft);

// Returns the ids of the leaves with a guessed type for which no row has a value, not even one that does not
// fit. It reads files only for the leaves that their statistics do not show, and only until each has been
// seen.
Task<JobResult<std::set<int>>> find_leaves_without_values(Draft& draft);

}  // namespace queen::sink
