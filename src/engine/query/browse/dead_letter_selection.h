// Finds the dead letters of one page.
#pragma once

#include "query/browse/dead_letters.h"

namespace queen::query {

struct DeadLetterSelection {
  std::vector<Bytes> keys;  // in store::kDlq, newest first
  std::uint64_t total = 0;  // on all pages
};

// A page by queue, group and time comes from an index. Any other, or one for a caller whose
// grants hide some, tests each dead letter of the partition, queue or tenant. It releases the store's lock
// between batches.
DeadLetterSelection select_dead_letters(const store::SharedStore& store, const std::string& tenant,
                                        const DeadLetterFilter& filter, const PageRange& range);

}  // namespace queen::query
