// A mixed history uses all features on the same few partitions (docs/internals/simulation.md). Its clients
// run scripts. A script is a list of steps, and a step names an actor, which uses one feature once.
#pragma once

#include <set>

#include "sim/workloads/workload.h"

namespace queen::sim {

// A family of actors that only some seeds use, because it keeps the others from reaching some situations.
enum class Theme : std::uint8_t {
  core,       // in every seed
  columns,    // payloads that change their shape, and tables with automatic columns
  delivery,   // filtered groups and schedules
  latest,     // tables of latest rows
  limits,     // options that delay or refuse deliveries and pushes
  names,      // deleting partitions, groups and queues, and using their names again
  services,   // the less common commands
  shortages,  // of disk space and memory
};

enum class QueueKind : std::uint8_t {
  absent,
  native,  // not declared as a Kafka topic
  numbered,
  keyed,
};

// Kafka records in a numbered topic have the keys "0" to "3". Partitions have such names in every kind of
// queue.
inline constexpr std::uint64_t kKafkaKeys = 4;
// The memory quota of every tenant but the default one.
inline constexpr std::uint64_t kGuestQuotaBytes = 64 << 10;

struct MixedPlan {
  struct Queue {
    std::string name;
    QueueKind kind = QueueKind::numbered;  // at first
    std::vector<std::string> partitions = {};
  };
  struct Step {
    std::int64_t pause_us = 0;  // before it
    std::string actor;          // see actors()
    PartitionName where;
    std::string group;
  };
  using Script = std::vector<Step>;

  // After the history, a single node starts from an older data directory, beside the bucket as it is then.
  struct Restore {
    enum class From : std::uint8_t {
      first_backup,  // the one that the history made
      last_backup,   // which a restored node may have made
      lost_volume,   // of the last restored node that crashed
    };
    From from = From::first_backup;
    Script script = {};
    std::int64_t sink_away_us = 0;
    bool accepts_loss = false;  // when it first asks to continue the lake
    bool crashes = false;       // after the script, instead of draining
  };

  std::vector<Queue> queues;
  std::vector<Script> scripts;    // they run at the same time
  std::vector<Restore> restores;  // one after the other, if a step has made a backup
  std::set<Theme> themes{Theme::core};
  bool drains_by_label = false;  // groups drain with pops by namespace where they can
  bool disks_fill = false;       // a fault leaves a volume without a free byte
  bool disks_return = false;     // see the function of this name
  bool disks_rot = false;        // a backup may have damage that its node has not noticed
  bool lake_option = false;      // the sink is that of `--lake`, so the table must get every message
  bool avro = false;             // most values are Avro, and the sink decodes them
  std::string shape;  // of the first JSON values (models/shapes.h); empty if they have no further fields

  bool has(Theme theme) const { return themes.contains(theme); }
  // Whether an actor may create a queue beside `queues`. Nobody would continue its lake after a restore.
  bool allows_own_queues() const { return !lake_option || restores.empty(); }
  // Removes the theme and the steps of its actors.
  void leave_out(Theme theme);
  // These number the steps of all scripts, and then those of the restores.
  std::size_t steps() const;
  bool erase_step(std::size_t number);
};
// Returns several lines.
std::string to_string(const MixedPlan& plan);

// `settings` are those of the nodes.
std::unique_ptr<Workload> make_mixed(Harness& harness, MixedPlan plan, NodePlan settings);

}  // namespace queen::sim
