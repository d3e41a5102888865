// The name of an ephemeral queue.
#pragma once

#include <string>

namespace queen::ephemeral {

struct QueueName {
  std::string tenant, queue;
};

}  // namespace queen::ephemeral
