// Reads the transaction ids that belong in the index: from append rows, or from the logs if those are gone.
#pragma once

#include <cstdint>
#include <functional>
#include <map>

#include "broker/dedup/id_run.h"
#include "broker/node_context.h"

namespace queen::broker {

// For each tag, the log time from which a queue with that tag needs its ids. A missing tag needs none.
using IdCutoffs = std::map<QueueTag, std::int64_t>;
// Ids are kept for the deduplication window, and at least as long as rows are without a budget. Takes the
// store's read lock.
IdCutoffs id_cutoffs(const NodeContext& node);

struct AppendIds {
  Pid pid;
  QueueTag tag = 0;
  std::uint64_t base_offset = 0;
  Bytes hashes;  // 16 bytes each
};
using VisitIds = std::function<Status(const AppendIds&)>;

// Visits the appends created in [from_us, until_us) that a queue needs, until `visit` fails. All of them must
// have been applied. Blocks on the disk, but not while it holds the store's lock. A damaged record is logged
// and skipped. Errors: those of `visit`; corrupt or unavailable if a log's index cannot be read.
Status read_ids(const NodeContext& node, std::int64_t from_us, std::int64_t until_us, const VisitIds& visit);

}  // namespace queen::broker
