// Reads the memory and CPU usage of this process from the OS.
#pragma once

#include "broker/metrics/metrics.h"

namespace queen::app {

class SystemProcessProbe final : public broker::ProcessProbe {
 public:
  broker::ProcessUsage use() override;
};

}  // namespace queen::app
