// What a history does: settings, clients and faults, all of it drawn from its seed and held as data, so that
// a failing history can be made smaller.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "sim/runtime/bucket.h"
#include "sim/runtime/damage.h"
#include "sim/runtime/network.h"
#include "sim/runtime/node.h"
#include "sim/state_plans.h"
#include "sim/workloads/lake.h"
#include "sim/workloads/messages.h"
#include "sim/workloads/tenants.h"

namespace queen::sim {

struct Fault {
  enum class Kind : std::uint8_t {
    power,        // lost after `count` more changes of the disk; `flavour` a PowerLoss
    power_twice,  // and again while the node recovers, after `count` changes of the boot
    stop,         // a graceful stop
    freeze,       // nothing of the node runs for `us`
    clock,        // its wall clock jumps by `us`
    disk_full,    // no more than `count` bytes, for `us`
    disk_error,   // the `count`th call of kind `flavour` (a disk::RamOp) fails with EIO
    network,      // bad for `us`
    cut,          // the clients are cut off for `us`
    bucket,       // bad for `us`
    sink_freeze,  // nothing of the `flavour`th sink runs for `us`
    short_write,  // the `count`th write ends halfway: with ENOSPC, or with EIO when `flavour` is odd
    backup,       // the disk is copied, and restored after `us` beside the bucket as it is then (backup.h)
  };
  Kind kind = Kind::power;
  std::int64_t at_us = 0;
  std::uint64_t count = 0;
  std::int64_t us = 0;
  std::uint32_t flavour = 0;
};
std::string to_string(const Fault& fault);

struct HistoryPlan {
  std::uint64_t seed = 0;
  std::uint64_t salt = 0;  // another order of events under the same plan
  NodePlan node;
  std::int64_t drift_ppm = 0;
  MessagesPlan messages;  // none without queues
  LakePlan lake;
  StatePlans state;
  std::optional<TenantsPlan> tenants;
  std::int64_t active_us = 5 * kSecondUs;  // while clients work and faults come
  bool encrypted = false;
  LinkFaults network;
  BucketFaults bucket;
  BrokerFaults sink_calls;
  std::uint32_t page_rows_max = 1000;  // of the sink's discovery
  std::int64_t stall_us_max = 0;       // of the node's slow lanes
  std::vector<Fault> faults;
  std::uint64_t sink_mistake = 0;    // in the settings of the sink: which one; 0 = none
  std::optional<DamagePlan> damage;  // done once everything was judged
};

enum class Size : std::uint8_t {
  small,   // a few messages, and a crash among them
  medium,  // one kind of use or two, or a sink; a fault or two
  large,   // many of both at once
};
HistoryPlan make_plan(std::uint64_t seed, Size size);

}  // namespace queen::sim
