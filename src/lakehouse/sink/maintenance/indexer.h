// The maintenance job that keeps a queue's partition index (sink/format/partition_index.h).
#pragma once

#include "sink/maintenance/draft.h"

namespace queen::sink {

enum class CheckIndex : bool { no, yes };

// Adds up to about 1 GiB of new data files to the partition index in `draft`, or removes the index if the
// queue does not have readBeyondRetention. It can follow any other maintenance job, and sets the operation
// `summarize` if it is the only one. A damaged index is started again; with CheckIndex::yes all of it is read
// to find out. After an error `draft` can still be committed.
Task<JobResult<void>> index_files(Draft& draft, CheckIndex check);

}  // namespace queen::sink
