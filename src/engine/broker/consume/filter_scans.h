// Scans for the pops of filtered groups; see machine/model/filter_scan.h.
#pragma once

#include <optional>
#include <string>

#include "base/async/fair_pool.h"
#include "broker/pipeline/submitter.h"
#include "query/read/reader.h"

namespace queen::broker {

// The failed scans of one pop. It goes on to other partitions, and reports the first only if it leases
// nothing.
struct FailedScans {
  std::optional<RequestError> first;
  int outages = 0;
};

// Thread-safe.
class FilterScans {
 public:
  // The arguments must outlive this object.
  FilterScans(const Submitter& submitter, const query::Reader& reader)
      : submitter_(submitter),
        reader_(reader),
        turns_(*submitter.context().threads.readers, kThreads, submitter.context().clock) {}

  // Serves the requests in `asked`, and puts the results into the pop `command` in place of earlier ones. An
  // error ends the pop. The arguments are borrowed until the task ends, which is on any thread.
  Task<RequestResult<void>> serve(machine::Command& command, const machine::PopOutcome& asked,
                                  FailedScans& failed);

 private:
  // Of the reader threads, so that the others are free for unfiltered pops. A tenant gets one.
  static constexpr std::size_t kThreads = 2;

  const Submitter& submitter_;
  const query::Reader& reader_;
  FairPool turns_;
};

}  // namespace queen::broker
