// The clients of a mixed history. An actor uses one feature once, and tells the model what it has asked for.
// It does nothing where its feature does not apply, and does not repeat a request that fails.
#pragma once

#include <span>

#include "broker/backup/manifest.h"
#include "sim/mixed/model.h"

namespace queen::sim {

struct MixedBackup {
  MixedModel began;          // a copy from when the backup began
  std::size_t requests = 0;  // MixedModel::requests() when it ended
  std::unique_ptr<disk::RamDisk> disk = {};
  // Empty for a copy of the volume, which the node cannot tell from its own.
  std::optional<broker::GroupSnapshot> snapshot = {};
};

// What the actors of a history share.
struct Stage {
  Harness& harness;
  const MixedPlan& plan;
  MixedModel model;
  Tasks tasks{harness.clients.lane};
  std::vector<std::unique_ptr<Client>> clients = {};
  std::map<std::string, sink::TablePolicy> policies = {};  // by queue
  std::shared_ptr<MixedBackup> backup = {};                // the last one that was completed
  // Clients that repeated an InitProducerId. As in Kafka, the earlier one fences them if it runs later.
  std::set<std::uint32_t> unanswered_inits = {};

  Client& new_client() { return *clients.emplace_back(harness.new_client()); }
};

// One step of a script. An actor gets its own copy.
struct Turn {
  Stage& stage;
  Client& client;
  PartitionName where;
  std::string group = {};

  MixedModel& model() const { return stage.model; }
  Rng& rng() const { return client.rng(); }
  // These two are valid until the next co_await.
  const QueueState& queue() const { return model().state().queues.at(where.queue); }
  const PartitionState& partition() const { return model().state().at(where); }
  bool keyed() const {
    return std::ranges::find(stage.plan.queues, where.queue, &MixedPlan::Queue::name)->keyed;
  }
  std::int64_t now_us() const { return stage.harness.scheduler.now_us(); }
  void count(MixedEvent event) const { stage.harness.mixed_counts.add(event); }
};

struct Actor {
  std::string_view name;
  unsigned weight = 1;  // in random scripts; 0 for one that only stories use
  Task<void> (*act)(Turn) = nullptr;
};
std::span<const Actor> actors();
// Those that set the options of paced delivery, or reach their limits. They need MixedPlan::has_limits.
std::span<const Actor> limit_actors();

// Changes access rules for a few seconds, as a client of its own, and checks its earlier changes.
Task<void> edit_rules(Stage& stage);

// For the start and the end of a history. The first two repeat their requests until they succeed.
Task<void> create_queue(Turn turn);
Task<void> redrive_all(Turn turn);
Task<void> continue_lake(Turn turn);
// Leaves all limits on, but with rates at which a group soon drains.
Task<void> raise_rates(Turn turn);
// These read once from the turn's partition, and settle all that they get. They return an error's text. The
// first releases the partition if it is held.
Task<std::string> drain_by_pop(Turn turn);
Task<std::string> drain_by_kafka(Turn turn);
// Fetches from `from` on. Returns the offset to go on with.
Task<std::int64_t> fetch_from(Turn turn, std::int64_t from);

}  // namespace queen::sim
