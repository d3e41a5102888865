// The scans of the store that fill a StateSample.
#pragma once

#include <memory>
#include <vector>

#include "base/clock.h"
#include "broker/metrics/state_sample.h"
#include "qlog/queue_logs.h"
#include "store/store.h"

namespace queen::broker {

class StateScan {
 public:
  virtual ~StateScan() = default;
  // Reads one batch of rows under the store's read lock, and may then block on the log index. Returns false
  // when the scan has ended.
  virtual bool step(StateSample& sample) = 0;
};

// Returns the scans of one pass. The arguments must outlive them.
std::vector<std::unique_ptr<StateScan>> make_state_scans(const store::Store& store, qlog::QueueLogs& logs,
                                                         Clock& clock);

}  // namespace queen::broker
