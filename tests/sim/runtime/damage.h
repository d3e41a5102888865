// Corrupts the files of a stopped node. The node must refuse to boot, fail the affected reads or serve
// correct data, and offline verification must predict which.
#pragma once

#include "sim/models/message_model.h"
#include "sim/runtime/node.h"

namespace queen::sim {

struct DamagePlan {
  enum class Kind : std::uint8_t {
    flip,       // one bit
    zeros,      // 512 bytes of zeros
    truncated,  // the end of the file is lost
    removed,    // the file is deleted
  };
  Kind kind = Kind::flip;
  bool store = false;  // true: the store file; false: a log file
};
DamagePlan draw_damage(Rng& rng);

// Corrupts a copy of the stopped node's data, boots from it and checks the result.
void check_damage(const DamagePlan& plan, const NodePlan& node, SimNode& original,
                  const MessageModel& messages);

}  // namespace queen::sim
