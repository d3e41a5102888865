// What the plan of a recovery history has in addition to that of a cluster: the nodes, and a list of
// accidents and of commands that an operator runs, whether or not the time is right.
#pragma once

#include <boost/describe/enum.hpp>
#include <cstdint>
#include <string>
#include <vector>

#include "sim/runtime/node.h"

namespace queen::sim {

struct RecoveryStep {
  enum class Kind : std::uint8_t {
    partition,   // `nodes` are cut off from the others; any earlier partition ends
    split,       // likewise, but earlier partitions stay
    heal,        // all partitions end
    crash,       // `nodes` die after `changes` of their disks, with `loss`, and stay down for `us`
    stall,       // the history services of `nodes` are suspended for `us`, so they hear of plans last
    lose_disks,  // `nodes` die together, and start again with empty disks and their old command lines
    await_news,  // waits until one of `nodes` has heard that a history is given up
    // The operator runs these on the first of `nodes`.
    recover,      // confirms the plan after `us`; with `changes`, the kept nodes then crash as above
    keep,         // likewise, and follows the plan's offers of --keep
    discard,      // deletes the copies that are said to be contained
    refuse_boot,  // the node cannot boot, and is wiped if it advises that
    join,         // the next node that has never run is started with --join
    remove,       // removes the last of `nodes`, after a drain if groups are placed
    move,         // moves a placed replica from the last of `nodes` to another node
  };
  Kind kind = Kind::heal;
  std::vector<std::uint64_t> nodes = {};
  std::int64_t after_us = 0;  // counts from the previous step
  std::int64_t us = 0;
  std::uint64_t changes = 0;
  PowerLoss loss = PowerLoss::clean;
  enum class Links : std::uint8_t { both, outgoing, incoming };
  Links links = Links::both;  // of `nodes`, which a partition cuts
  bool overlaps = false;      // the next step does not wait for this one to end
};
BOOST_DESCRIBE_ENUM(RecoveryStep::Kind, partition, split, heal, crash, stall, lose_disks, await_news, recover,
                    keep, discard, refuse_boot, join, remove, move)
BOOST_DESCRIBE_ENUM(RecoveryStep::Links, both, outgoing, incoming)
std::string to_string(const RecoveryStep& step);

struct RecoveryScript {
  // Nodes 1 to `founders` found the cluster, and those up to `members` join it before the first step.
  std::size_t founders = 3, members = 3;
  std::vector<std::uint64_t> standbys = {};
  std::vector<RecoveryStep> steps = {};
  bool heals_itself = false;  // no group may need a plan in the end
};
// Returns several lines.
std::string to_string(const RecoveryScript& script);

}  // namespace queen::sim
