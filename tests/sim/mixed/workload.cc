// Runs the scripts of a mixed history and drains its groups. Then it restores the history's backup, if there
// is one, beside the bucket as it is at the end, and does the same on that node.
#include <sodium.h>

#include "broker/backup/restore.h"
#include "sim/mixed/actors.h"
#include "sim/mixed/auditor.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kAuditEveryUs = 500 * kMsUs, kDrainPollUs = 100 * kMsUs;
// Draining includes the minute that compaction waits before it retries a file after a full disk.
constexpr std::int64_t kMixedDrainUsMax = 120 * kSecondUs, kRestoredUsMax = 260 * kSecondUs;
constexpr const char* kTimerWork = "a timer";

// The broker takes its nonces from libsodium, and they affect the size of compressed records.
void seed_nonces(std::uint64_t seed) {
  static std::optional<SeededRandom> random;
  static randombytes_implementation source{};
  random.emplace(seed);
  source.implementation_name = [] { return "seeded"; };
  source.random = [] { return static_cast<std::uint32_t>(random->next()); };
  source.buf = [](void* to, std::size_t size) {
    std::generate_n(static_cast<unsigned char*>(to), size,
                    [] { return static_cast<unsigned char>(random->next()); });
  };
  randombytes_set_implementation(&source);
}

// The clients of one node or cluster, from its first request until it is drained.
class MixedRun {
 public:
  MixedRun(Harness& harness, const MixedPlan& plan, const NodePlan& settings, MixedModel model)
      : stage_{harness, plan, std::move(model)},
        auditor_(harness, stage_.model, plan, settings),
        mirrored_(settings.sink ? settings.sink->environment->queues : std::vector<std::string>()) {
    for (const MixedPlan::Queue& queue : plan.queues)
      for (const std::string& partition : queue.partitions) partitions_.push_back({queue.name, partition});
  }
  // A node that stops runs the scheduler, and with it the tasks of clients.
  ~MixedRun() {
    for (SimNode* node : stage_.harness.clients.nodes())
      if (node->up()) node->kill(PowerLoss::none);
  }

  void start() { stage_.tasks.start(create_and_run()); }
  // `lost` is the last state of the node that the backup was taken from.
  void start_restored(const NodeState& lost) { stage_.tasks.start(recover_and_run(lost)); }
  void drain() { stage_.tasks.start(settle()); }
  bool ended() const { return stage_.tasks.ended(); }
  void check() { auditor_.check(); }
  const Stage& stage() const { return stage_; }

 private:
  const NodeState& state() const { return stage_.model.state(); }
  Turn turn_for(const PartitionName& where, const std::string& group = "") {
    return {stage_, client_, where, group};
  }

  Task<void> create_and_run() {
    for (const MixedPlan::Queue& queue : stage_.plan.queues) {
      const Turn turn = turn_for({queue.name, queue.partitions.front()});
      co_await create_queue(turn);
    }
    // Until a sink has started for the first time, nothing waits for it.
    for (const std::string& queue : mirrored_)
      while (!state().queues.at(queue).mirrored) co_await client_.sleep(kDrainPollUs / 4);
    for (const MixedPlan::Script& script : stage_.plan.scripts) stage_.tasks.start(run(script));
    if (stage_.harness.seed % 8 == 2)
      for (int i = 0; i < 3; ++i) stage_.tasks.start(edit_rules(stage_));
    co_await audit();
  }

  Task<void> recover_and_run(const NodeState& lost) {
    while (state().index == 0) {
      auditor_.read_all();
      co_await client_.sleep(kMsUs);
    }
    for (const PartitionName& where : partitions_) {
      const auto &then = lost.at(where).erasure, &now = state().at(where).erasure;
      if (!then || !lost.queues.at(where.queue).mirrored || (now && now->before >= then->before)) continue;
      erasures_due_[where] = then->before;
      stage_.harness.mixed_counts.add(MixedEvent::erasure_repeated);
    }
    for (const std::string& queue : mirrored_) {
      const Turn turn = turn_for({queue, ""});
      co_await continue_lake(turn);
      windows_due_[queue] = lost.queues.at(queue).pointer.k;
    }
    stage_.tasks.start(run(stage_.plan.after_restore));
    co_await audit();
  }

  Task<void> run(const MixedPlan::Script& script) {
    ++scripts_;
    Client& client = stage_.new_client();
    for (const MixedPlan::Step& step : script) {
      co_await client.sleep(step.pause_us);
      client.trace().note("client", "{} {} {}/{}", client.endpoint(), step.actor, step.where.queue,
                          step.where.partition);
      const Turn turn{stage_, client, step.where, step.group};
      auto actor = std::ranges::find(actors(), step.actor, &Actor::name);
      if (actor == actors().end()) actor = std::ranges::find(limit_actors(), step.actor, &Actor::name);
      co_await actor->act(turn);
    }
    --scripts_;
  }

  Task<void> audit() {
    do {
      co_await client_.sleep(kAuditEveryUs);
      auditor_.read_all();
    } while (scripts_ > 0);
  }

  // Returns what the broker has yet to do by itself; empty if nothing.
  std::string background_work() {
    if (state().has_staged) return "a Kafka transaction";
    if (state().redriving) return "a redrive";
    for (const auto& [queue, k] : windows_due_)
      if (state().queues.at(queue).pointer.k < k) return "the continued lake of " + queue;
    for (const PartitionName& where : partitions_) {
      const PartitionState& now = state().at(where);
      if (erasures_due_.contains(where) && (!now.erasure || now.erasure->before < erasures_due_.at(where)))
        return "the repeated erasure of " + where.partition;
      if (now.erasure && now.erasure->completed_at == 0) return "the erasure of " + where.partition;
      const QueueState& queue = state().queues.at(where.queue);
      if (queue.mirrored && now.start < now.end &&
          stage_.model.messages(where).at(now.end - 1).ts_us >= queue.pointer.t_end)
        return "the sink in " + where.partition;
      if (stage_.model.exceeds_limit(where)) return "retention by count or size in " + where.partition;
      if (stage_.model.exceeds_dead_letter_bounds(where.queue)) return "the dead letters of " + where.queue;
    }
    if (state().has_timers) return kTimerWork;
    return stage_.plan.disks_return ? auditor_.unpurged_file() : "";
  }

  Task<void> wait_for(std::string_view rule, const std::string& what) {
    const std::int64_t now_us = stage_.harness.scheduler.now_us();
    if (now_us > drain_until_us_) stage_.harness.trace.violate(rule, "still waiting for {}", what);
    if (now_us > next_audit_us_) {
      auditor_.read_all();
      next_audit_us_ = now_us + 2 * kAuditEveryUs;
    }
    return client_.sleep(kDrainPollUs);
  }

  // A timer waits for room in its queue.
  Task<void> await_background_work() {
    for (std::string work; !(work = background_work()).empty();) {
      for (const PartitionName& where : partitions_) {
        if (work != kTimerWork || state().queues.at(where.queue).max_size == 0) continue;
        stage_.harness.mixed_counts.add(MixedEvent::timer_waited);
        co_await drain_groups(where);
      }
      co_await wait_for("progress", work);
    }
  }

  Task<void> drain_groups(PartitionName where) {
    for (const char* group : kPoppingGroups) co_await drain_group(where, group);
    if (!turn_for(where).keyed()) co_await drain_group(where, kKafkaGroup);
  }

  Task<void> drain_group(PartitionName where, std::string group) {
    const Turn turn = turn_for(where, group);
    for (Debt debt = turn.partition().debt_of(group);
         !debt.redriven.empty() ||
         stage_.model.next_readable(where, debt.committed + 1) < turn.partition().end;) {
      auto reading = group == kKafkaGroup ? drain_by_kafka(turn) : drain_by_pop(turn);
      const std::string error = co_await std::move(reading);
      const Debt before = std::exchange(debt, turn.partition().debt_of(group));
      const std::string what =
          fmt::format("{} in {}/{} after offset {}, with {} redriven: {}", group, where.queue,
                      where.partition, debt.committed, debt.redriven.size(), error);
      if (debt == before) co_await wait_for("a group can read what it is owed", what);
    }
  }

  Task<void> fetch_all(PartitionName where) {
    const Turn turn = turn_for(where);
    for (std::int64_t next = 0; next < turn.partition().end;) {
      const std::int64_t from = next;
      next = co_await fetch_from(turn, from);
      const std::string what = fmt::format("a fetch of {}/{} at {}", where.queue, where.partition, from);
      if (next == from) co_await wait_for("what was not removed can be read", what);
    }
  }

  Task<void> settle() {
    drain_until_us_ = stage_.harness.scheduler.now_us() + kMixedDrainUsMax;
    for (const MixedPlan::Queue& queue : stage_.plan.queues) {
      const Turn turn = turn_for({queue.name, ""});
      if (stage_.plan.has_limits) co_await raise_rates(turn);
    }
    co_await await_background_work();
    auditor_.read_all();
    for (const MixedPlan::Queue& queue : stage_.plan.queues) {
      const Turn turn = turn_for({queue.name, ""});
      co_await redrive_all(turn);
    }
    co_await await_background_work();
    for (const PartitionName& where : partitions_) {
      co_await drain_groups(where);
      co_await fetch_all(where);
    }
    for (const PartitionName& where : partitions_) {
      const std::string what = "the compaction of " + where.partition;
      while (stage_.model.awaits_compaction(where)) co_await wait_for("progress", what);
      if (state().at(where).base) co_await fetch_all(where);
    }
  }

  Stage stage_;
  Auditor auditor_;
  Client& client_ = stage_.new_client();
  const std::vector<std::string> mirrored_;
  std::vector<PartitionName> partitions_;
  int scripts_ = 0;  // that are running
  std::int64_t drain_until_us_ = 0, next_audit_us_ = 0;
  // What a restored node must take from the bucket.
  std::map<PartitionName, std::int64_t> erasures_due_;
  std::map<std::string, std::uint64_t> windows_due_;
};

class MixedWorkload final : public Workload {
 public:
  MixedWorkload(Harness& harness, MixedPlan plan, NodePlan settings)
      : harness_(harness), plan_(std::move(plan)), settings_(std::move(settings)) {
    seed_nonces(harness.seed);
  }

  std::string_view name() const override { return "mixed"; }
  void start() override { run_.start(); }
  bool ended() const override { return run_.ended(); }
  void drain() override { run_.drain(); }
  void check() override { run_.check(); }
  void after_stop() override {
    if (run_.stage().backup && make_directory(*run_.stage().backup)) run_restored(*run_.stage().backup);
  }

 private:
  bool make_directory(MixedBackup& backup) {
    if (!backup.snapshot) return true;
    SeededRandom random(harness_.seed);
    crash::DiskCheckpoints checkpoints(*backup.disk);
    const Status made = broker::make_data_directory(
        {*backup.disk, harness_.node.clock(), random, Logger(null_log(), "restore"), &checkpoints},
        kDataDirectory, {0, broker::TenantGroups(), {*backup.snapshot}}, std::nullopt);
    if (!made && !plan_.disks_rot)
      harness_.trace.violate("a backup can be restored", "{}", made.error().what);
    return made.has_value();
  }

  // The restored node is a single one, and has no faults.
  void run_restored(const MixedBackup& backup) {
    Scheduler& scheduler = harness_.scheduler;
    Trace& trace = harness_.trace;
    trace.note("sim", "restoring the {}", backup.snapshot ? "backup" : "copy of the volume");
    harness_.mixed_counts.add(backup.snapshot ? MixedEvent::backup_restored : MixedEvent::volume_restored);
    SimBucket bucket;
    for (const auto& [key, body] : harness_.bucket.objects()) bucket.put(key, body);
    SimNode node(
        {scheduler, harness_.node.env().network, *backup.disk, bucket, harness_.node.clock(), trace});
    ClientContext clients{scheduler, harness_.clients.network, node, harness_.clients.lane, trace};
    Harness harness{scheduler,
                    clients,
                    node,
                    bucket,
                    trace,
                    harness_.messages,
                    harness_.cursors,
                    harness_.seed,
                    harness_.cipher,
                    false,
                    harness_.last_endpoint};
    NodePlan settings = settings_;
    settings.broker.raft.reset();
    settings.request_us = 0;
    settings.sinks = 1;
    MixedPlan plan = plan_;
    plan.disks_return = plan.disks_rot = false;

    const MixedModel& lost = run_.stage().model;
    MixedRun run(harness, plan, settings, lost.restored(backup.began, backup.requests));
    if (const Status booted = node.boot(settings); !booted)
      return trace.violate("a backup can be restored", "{}", booted.error().what);
    node.freeze_sink(0, plan.restored_sink_away_us);
    const auto finish = [&, until_us = scheduler.now_us() + kRestoredUsMax] {
      scheduler.run_until([&] { return run.ended() || trace.failed() || scheduler.now_us() > until_us; },
                          UINT64_MAX);
      if (!run.ended() && !trace.failed())
        trace.violate("progress", "the clients of the restored node have not ended");
    };
    run.start_restored(lost.state());
    finish();
    if (!trace.failed()) run.drain();
    finish();
    if (!trace.failed()) run.check();
    harness_.mixed_counts += harness.mixed_counts;
  }

  Harness& harness_;
  const MixedPlan plan_;
  const NodePlan settings_;
  MixedRun run_{harness_, plan_, settings_, MixedModel(harness_, plan_)};
};

}  // namespace

std::unique_ptr<Workload> make_mixed(Harness& harness, MixedPlan plan, NodePlan settings) {
  return std::make_unique<MixedWorkload>(harness, std::move(plan), std::move(settings));
}

}  // namespace queen::sim
