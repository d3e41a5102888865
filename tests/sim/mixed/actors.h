// The clients of a mixed history. An actor uses one feature once, and tells the model what it has asked for.
// It does nothing where its feature does not apply, and does not repeat a request that fails.
#pragma once

#include <span>

#include "broker/backup/manifest.h"
#include "sim/mixed/model.h"
#include "sink_format/columns_row.h"

namespace queen::sim {

struct MixedBackup {
  MixedModel began, ended;  // copies from when the backup did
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
  std::map<std::string, sink::ColumnsRow> columns = {};    // by queue
  std::shared_ptr<MixedBackup> backup = {};                // the last one that was completed
  // Clients that repeated an InitProducerId. As in Kafka, the earlier one fences them if it runs later.
  std::set<std::uint32_t> unanswered_inits = {};
  std::set<std::string> ended_encryption = {};  // the queues for which an operator has asked for that
  int shortages = 0, cuts = 0;                  // that actors have begun and not yet ended

  Client& new_client() { return *clients.emplace_back(harness.new_client()); }
  // Returns whether the faults of the plan are over. A restored node has none.
  bool is_quiet() const { return harness.quiet || model.is_restored(); }
};

// The time that the broker has to recover by itself. It counts from the end of the plan's faults.
class Patience {
 public:
  explicit Patience(const Stage& stage) : stage_(stage), since_us_(stage.harness.scheduler.now_us()) {}

  // Poll it.
  bool is_over() {
    // After a full disk, reclamation waits a minute before it retries a file. So does a failed sink.
    constexpr std::int64_t kRecoveryUsMax = 150 * kSecondUs;
    const std::int64_t now_us = stage_.harness.scheduler.now_us();
    if (!stage_.is_quiet()) since_us_ = now_us;
    return now_us - since_us_ > kRecoveryUsMax;
  }

 private:
  const Stage& stage_;
  std::int64_t since_us_;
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
  bool keyed() const { return queue().kind == QueueKind::keyed; }
  std::int64_t now_us() const { return stage.harness.scheduler.now_us(); }
  void count(MixedEvent event) const { stage.harness.mixed_counts.add(event); }
};

inline constexpr const char* kAckRule = "an ack under a live lease succeeds";

// What a client can know about the end of a lease of the turn's group.
struct LeaseTerm {
  std::int64_t asked_us = 0;       // log time
  std::int64_t runs_until_us = 0;  // virtual time; it does not expire before

  // Call it before the request is sent.
  static LeaseTerm asked_for(const Turn& turn, std::int64_t duration_us);
  // Returns whether an operator's command may have ended the lease.
  bool may_be_revoked(const Turn& turn) const;
  bool surely_runs(const Turn& turn) const;
};

struct Actor {
  std::string_view name;
  unsigned weight = 1;  // in random scripts; 0 for one that only stories use
  Task<void> (*act)(Turn) = nullptr;
  Theme theme = Theme::core;
};
// Those of all files in actors/.
std::span<const Actor> actors();

// Changes access rules for a few seconds, as a client of its own, and checks its earlier changes.
Task<void> edit_rules(Stage& stage);

// For the start and the end of a history. The first two repeat their requests until they succeed.
Task<void> create_queue(Turn turn, QueueKind kind);
Task<void> redrive_all(Turn turn);
Task<void> delete_group(Turn turn);
Task<void> continue_lake(Turn turn, bool accept_loss);
// These two do nothing unless the queue is to have a latest table.
Task<void> acknowledge_gaps(Turn turn);
Task<void> rebuild_latest(Turn turn);
// Leaves all limits on, but with rates at which a group soon drains.
Task<void> raise_rates(Turn turn);
// These return an error's text, or nothing. The first pushes one message.
Task<std::string> push_one(Turn turn);
// The others read once from the turn's partition, and settle all that they get. A pop first ends the holds
// and pauses that would stop it.
Task<std::string> drain_by_pop(Turn turn);
Task<std::string> drain_by_kafka(Turn turn);
// Fetches from `from` on. Returns the offset to go on with.
Task<std::int64_t> fetch_from(Turn turn, std::int64_t from);

}  // namespace queen::sim
