// The settings, workloads and faults of a history. They are generated from the seed and stored as data, so
// that a failing history can be shrunk.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "sim/cluster/plan.h"
#include "sim/mixed/plan.h"
#include "sim/placement/plan.h"
#include "sim/postgres/plan.h"
#include "sim/recovery/script.h"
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
    power,        // lost after `count` more changes of the disk; `variant` a PowerLoss
    power_twice,  // and again while the node recovers, after `count` changes of the boot
    stop,         // a graceful stop
    freeze,       // the node is suspended for `us`
    clock,        // its wall clock jumps by `us`
    disk_full,    // only `count` bytes are free, for `us`
    disk_error,   // the `count`th call of kind `variant` (a disk::RamOp) fails with EIO
    network,      // degraded for `us`
    disconnect,   // the clients are disconnected for `us`
    bucket,       // degraded for `us`
    sink_freeze,  // sink number `variant` is suspended for `us`
    short_write,  // the `count`th write ends halfway: with ENOSPC, or with EIO when `variant` is odd
    backup,       // the disk is copied, and later restored against the bucket as of `us` later
  };
  Kind kind = Kind::power;
  std::int64_t at_us = 0;
  std::uint64_t count = 0;
  std::int64_t us = 0;
  std::uint32_t variant = 0;
};
std::string to_string(const Fault& fault);

struct HistoryPlan {
  std::uint64_t seed = 0;
  std::uint64_t salt = 0;  // varies the schedule of the same plan
  NodePlan node;
  std::int64_t drift_ppm = 0;
  MessagesPlan messages;  // disabled if it has no queues
  LakePlan lake;
  StatePlans state;
  std::optional<TenantsPlan> tenants;
  std::optional<PostgresPlan> postgres;
  std::optional<MixedPlan> mixed;          // if set, it owns the queues, and checks the lake too
  std::int64_t active_us = 5 * kSecondUs;  // duration of traffic and faults
  bool encrypted = false;
  LinkFaults network;
  BucketFaults bucket;
  BucketFaults degraded_bucket{2 * kSecondUs, 5, 30, 15, 10};  // during a fault
  BrokerFaults sink_calls;
  std::uint32_t page_rows_max = 1000;  // the sink's discovery page size
  std::int64_t stall_us_max = 0;       // of the node's slow lanes
  std::vector<Fault> faults;
  std::uint64_t sink_mistake = 0;          // selects an invalid sink setting; 0 for none
  std::optional<DamagePlan> damage;        // applied after all other checks
  std::optional<ClusterPlan> cluster;      // if set, its faults replace `faults`
  std::optional<PlacementPlan> placement;  // needs `cluster`
  std::optional<RecoveryScript> recovery;  // needs `placement`, which may have no groups
};

enum class Size : std::uint8_t {
  small,   // a few messages and one crash
  medium,  // one or two workloads or a sink, and one or two faults
  large,   // many workloads and faults
};
HistoryPlan make_plan(std::uint64_t seed, Size size);
enum class Nodes : bool { one, cluster };
// Of a cluster if the seed is even, and with an Iceberg table if it is a multiple of 3.
HistoryPlan make_kafka_plan(std::uint64_t seed);
// Of a cluster if the seed is a multiple of 32.
HistoryPlan make_lifecycle_plan(std::uint64_t seed);
HistoryPlan make_mixed_plan(std::uint64_t seed, Nodes nodes);
// Only connectors. Of a cluster if the seed is a multiple of 4.
HistoryPlan make_postgres_plan(std::uint64_t seed);
HistoryPlan make_cluster_plan(std::uint64_t seed);
// A cluster whose nodes all crash and have damage after their checkpoints.
HistoryPlan make_tails_plan(std::uint64_t seed);
// A cluster with placement that grows from three nodes to six, and shrinks to four. Seeds 2, 6, 10 and so on
// are mixed.
HistoryPlan make_placement_plan(std::uint64_t seed);
// A cluster whose operator recovers it at the wrong times. It has placement if the seed is a multiple of 4.
HistoryPlan make_recovery_plan(std::uint64_t seed);
// Sometimes adds that to the plan of a cluster, unless it has other faults in which nodes lose data.
void draw_damaged_tails(std::uint64_t seed, HistoryPlan& plan);
// Likewise, a recovery from the newest copy. It gives up no acknowledged write, so all checks still apply.
void draw_lossless_recovery(std::uint64_t seed, HistoryPlan& plan);

// Adds connectors to a plan that has its seed and `active_us`.
void draw_postgres(HistoryPlan& plan);

// Parts of both kinds of plan.
broker::Settings broker_settings(Rng& rng);
// Sometimes sets a budget that evicts rows inside the deduplication window.
void draw_eviction(std::uint64_t seed, HistoryPlan& plan);
MessagesPlan messages_plan(Rng& rng, Size size, bool encrypted);
// Mirrors some of the queues of `messages`.
LakePlan lake_plan(Rng& rng, MessagesPlan& messages);
// Makes two thirds of the sinks treat a queue of two or three partitions as large. A third of them read the
// log only through its indexes, and half in steps of a few records.
void draw_sink_bounds(HistoryPlan& plan);
// Settings and `active_us` of faults for a history with a maintained table. It has no seed and no workload.
HistoryPlan maintained_lake_plan(Rng& rng, Nodes nodes, std::int64_t active_us);
// Returns whether a disk may come back with what was erased while it was away.
bool disks_return(const HistoryPlan& plan);
// Gives the sinks of some seeds a schema registry, and returns whether it did.
bool draw_registry(HistoryPlan& plan);

// Turns the Iceberg table on for most sinks that write Parquet.
void draw_table(std::uint64_t seed, sink::UnitSettings& unit);

}  // namespace queen::sim
