// The maintenance job that keeps a queue's partition index (sink/format/partition_index.h).
#pragma once

#include "sink/maintenance/draft.h"

namespace queen::sink {

enum class CheckIndex : bool { no, yes };

// Adds up to about 1 GiB of new files to `draft.inventory.index`, or removes the index if the queue is not
// read beyond retention. It can follow any other job, and sets the operation `summarize` if it is the only
// one. A damaged index is started again; with CheckIndex::yes all of it is read to find out. After an error
// the draft is still good.
Task<JobResult<void>> index_files(Draft& draft, CheckIndex check);

}  // namespace queen::sink
