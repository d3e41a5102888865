// How the parts of a node send commands to the write pipeline.
#pragma once

#include <functional>
#include <utility>

#include "base/clock.h"
#include "broker/response.h"
#include "machine/model/commands.h"

namespace queen::broker {

// Thread-safe.
using Submit = std::function<void(machine::Command, Callback<machine::Outcome>)>;

// A command that the node issues itself. It has no deadline.
template <class Body>
machine::Command internal_command(Body body, Clock& clock, Random& random) {
  return {std::string(kDefaultTenant), make_uuid_v7(clock.wall_us(), random), std::move(body)};
}

}  // namespace queen::broker
