// Runs the scripts of a mixed history, and then requires that the broker recovers by itself: its background
// work ends, its groups drain, and it takes new messages and mirrors them. If the history made a backup,
// nodes then start from older data directories, one after the other, and each is treated in the same way.
#include <list>

#include "broker/backup/restore.h"
#include "sim/mixed/actors.h"
#include "sim/mixed/auditor.h"
#include "sim/runtime/nonces.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kAuditEveryUs = 500 * kMsUs, kDrainPollUs = 100 * kMsUs;
constexpr std::int64_t kRestoredUsMax = 600 * kSecondUs;
constexpr const char* kTimerWork = "a timer";

// The clients of one node or cluster, from its first request until it is drained.
class MixedRun {
 public:
  MixedRun(Harness& harness, const MixedPlan& plan, const NodePlan& settings, MixedModel model)
      : stage_{harness, plan, std::move(model)},
        auditor_(harness, stage_.model, plan, settings),
        mirrored_(settings.sink ? settings.sink->environment->queues : std::vector<std::string>()) {
    for (const MixedPlan::Queue& queue : plan.queues)
      for (const std::string& partition : queue.partitions) partitions_.push_back({queue.name, partition});
    if (plan.lake_option)
      for (const MixedPlan::Queue& queue : plan.queues) mirrored_.push_back(queue.name);
  }
  // A node that stops runs the scheduler, and with it the tasks of clients.
  ~MixedRun() {
    for (SimNode* node : stage_.harness.clients.nodes())
      if (node->up()) node->kill(PowerLoss::none);
  }

  void start() { stage_.tasks.start(create_and_run()); }
  // `lost` is the last state of the node that ran before.
  void start_restored(const MixedPlan::Restore& restore, const NodeState& lost) {
    stage_.tasks.start(recover_and_run(restore, lost));
  }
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
      co_await create_queue(turn, queue.kind);
    }
    // Until a sink has started for the first time, nothing waits for it.
    for (const std::string& queue : mirrored_)
      while (!state().queues.at(queue).mirrored) co_await client_.sleep(kDrainPollUs / 4);
    for (const MixedPlan::Script& script : stage_.plan.scripts) stage_.tasks.start(run(script));
    if (stage_.harness.seed % 8 == 2)
      for (int i = 0; i < 3; ++i) stage_.tasks.start(edit_rules(stage_));
    co_await audit();
  }

  Task<void> recover_and_run(const MixedPlan::Restore& restore, const NodeState& lost) {
    while (state().index == 0) {
      auditor_.read_all();
      co_await client_.sleep(kMsUs);
    }
    for (const PartitionName& where : partitions_) {
      const auto &then = lost.at(where).erasure, &now = state().at(where).erasure;
      const bool in_bucket = then && then->lake.state > store::LakeErasureState::pending;
      if (!in_bucket || (now && now->requested_at() >= then->requested_at())) continue;
      erasures_due_[where] = then->requested_at();
      stage_.harness.mixed_counts.add(MixedEvent::erasure_repeated);
    }
    for (const std::string& queue : mirrored_) {
      const Turn turn = turn_for({queue, ""});
      co_await continue_lake(turn, restore.accepts_loss);
      windows_due_[queue] = lost.queues.at(queue).pointer.k;
    }
    stage_.tasks.start(run(restore.script));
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
      co_await std::ranges::find(actors(), step.actor, &Actor::name)->act(turn);
    }
    --scripts_;
  }

  Task<void> audit() {
    do {
      co_await client_.sleep(kAuditEveryUs);
      auditor_.read_all();
      co_await answer_refusals();
    } while (scripts_ > 0 || stage_.shortages > 0);
  }

  // A sink does not continue a lake that lacks records of the log, until an operator accepts their loss.
  // Neither does it give up the rows of a latest table whose objects have been deleted since the backup.
  Task<void> answer_refusals() {
    if (!stage_.model.is_restored()) co_return;
    for (const std::string& queue : mirrored_) {
      const std::string status = stage_.harness.node.sink_status(0);
      const Turn turn = turn_for({queue, ""});
      if (status.contains("latest --rebuild") && auditor_.latest().is_damaged(queue))
        co_await rebuild_latest(turn);

      const bool is_refused = status.find("--accept-loss") != std::string::npos;
      if (!is_refused || state().queues.at(queue).continuation_asked || !answered_.insert(queue).second)
        continue;
      stage_.harness.mixed_counts.add(MixedEvent::continuation_refused);
      co_await continue_lake(turn, true);
    }
  }

  // Returns what the broker has yet to do by itself; empty if nothing.
  std::string background_work() {
    if (state().has_staged) return "a Kafka transaction";
    if (state().redriving) return "a redrive";
    for (const auto& [queue, k] : windows_due_)
      if (state().queues.at(queue).pointer.k < k) return "the continued lake of " + queue;
    for (const PartitionName& where : partitions_) {
      const PartitionState& now = state().at(where);
      if (erasures_due_.contains(where) &&
          (!now.erasure || now.erasure->requested_at() < erasures_due_.at(where)))
        return "the repeated erasure of " + where.partition;
      if (now.erasure && now.erasure->completed_at == 0) return "the erasure of " + where.partition;
      if (stage_.model.oldest_unmirrored_us(where) != INT64_MAX) return "the sink in " + where.partition;
      if (state().queues.at(where.queue).has_remnants) return "the remnants of " + where.queue;
      if (stage_.model.exceeds_limit(where)) return "retention by count or size in " + where.partition;
      if (stage_.model.exceeds_dead_letter_bounds(where.queue)) return "the dead letters of " + where.queue;
    }
    if (state().has_timers) return kTimerWork;
    return stage_.plan.disks_return ? auditor_.unpurged_file() : "";
  }

  Task<void> wait_for(std::string_view rule, std::string what) {
    const std::int64_t now_us = stage_.harness.scheduler.now_us();
    if (patience_->is_over()) stage_.harness.trace.violate(rule, "still waiting for {}", what);
    if (now_us > next_audit_us_) {
      auditor_.read_all();
      next_audit_us_ = now_us + 2 * kAuditEveryUs;
    }
    co_await answer_refusals();
    co_await client_.sleep(kDrainPollUs);
  }

  // A timer waits for room in its queue.
  Task<void> await_background_work() {
    for (std::string work; !(work = background_work()).empty();) {
      for (const PartitionName& where : partitions_) {
        if (work != kTimerWork || state().queues.at(where.queue).options.max_size == 0) continue;
        stage_.harness.mixed_counts.add(MixedEvent::timer_waited);
        co_await drain_groups(where);
      }
      co_await wait_for("progress", work);
    }
  }

  Task<void> drain_groups(PartitionName where) {
    for (const char* group : kGroups) co_await drain_group(where, group);
  }

  // Groups that only pop partitions by name have cursors, but are not registered.
  static bool reads_by_offset(const Turn& turn) {
    const QueueState& queue = turn.queue();
    if (queue.groups.contains(turn.group)) return queue.group(turn.group).commits_offsets;
    const auto has_cursor = [&](const auto& partition) {
      return partition.second.debt_of(turn.group).has_cursor;
    };
    return turn.group == kKafkaGroup && std::ranges::none_of(queue.partitions, has_cursor);
  }

  Task<void> drain_group(PartitionName where, std::string group) {
    const Turn turn = turn_for(where, group);
    for (Debt debt = turn.partition().debt_of(group);
         !debt.redriven.empty() || stage_.model.first_owed(where, group) < turn.partition().end;) {
      const bool by_offset = reads_by_offset(turn);
      if (by_offset && std::stoi(where.partition) >= turn.queue().kafka_partitions) {
        // The topic lacks the partition. A group that can never read it would keep a bounded queue full.
        while (turn.queue().group(group).commits_offsets) co_await delete_group(turn);
        co_return;
      }

      auto reading = by_offset ? drain_by_kafka(turn) : drain_by_pop(turn);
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

  // With pops by namespace, the later queues go first, while the story may have left the first one stuck.
  Task<void> drain_all() {
    std::vector<PartitionName> order = partitions_;
    if (stage_.plan.drains_by_label) std::ranges::reverse(order);
    for (const PartitionName& where : order) {
      co_await drain_groups(where);
      co_await fetch_all(where);
    }
  }

  Task<void> await_compaction() {
    for (const PartitionName& where : partitions_) {
      const std::string what = "the compaction of " + where.partition;
      while (stage_.model.awaits_compaction(where)) co_await wait_for("progress", what);
      if (state().at(where).base) co_await fetch_all(where);
    }
  }

  // The groups have drained, so no limit is left that could refuse them.
  Task<void> push_again() {
    for (const MixedPlan::Queue& queue : stage_.plan.queues) {
      const Turn turn = turn_for({queue.name, queue.partitions.front()});
      for (std::string error; !(error = co_await push_one(turn)).empty();)
        co_await wait_for("writes are accepted once there is room",
                          fmt::format("a push to {}: {}", queue.name, error));
    }
  }

  // An operator accepts that messages are missing, if some are, and keeps rows that only a forced rebuild
  // could decode.
  Task<void> await_latest_tables() {
    for (const std::string& queue : mirrored_) {
      const Turn turn = turn_for({queue, ""});
      for (std::string work; !(work = auditor_.latest().pending_work(queue)).empty();) {
        const QueueState& now = turn.queue();
        const bool has_lost = now.records_lost > 0 || now.has_unknown_loss ||
                              (stage_.model.is_restored() && now.pointer.expired_before > 0);
        if (has_lost || auditor_.latest().is_outdated(queue)) co_await acknowledge_gaps(turn);
        co_await wait_for("a latest table catches up", fmt::format("{} in {}", work, queue));
      }
    }
  }

  Task<void> await_honest_status() {
    for (const std::string& queue : mirrored_) {
      auditor_.check_table(queue);
      while (const std::int64_t missing = stage_.model.unreported_losses(queue))
        co_await wait_for("every record is in the table or counted as lost",
                          fmt::format("{} of {}", missing, queue));
      for (std::string repair; !(repair = auditor_.pending_repair(queue)).empty();)
        co_await wait_for("maintenance repairs the columns", repair);
    }
    if (stage_.plan.has(Theme::latest)) co_await await_latest_tables();
    for (std::string status; !(status = status_of_sick_sink()).empty();)
      co_await wait_for("what has recovered reports itself healthy", status);
  }

  // Returns nothing if all are healthy. An unknown loss rightly waits for an operator.
  std::string status_of_sick_sink() const {
    for (const auto& queue : state().queues)
      if (queue.second.has_unknown_loss) return "";
    for (SimNode* node : stage_.harness.clients.nodes())
      for (std::size_t sink = 0; sink < node->sinks(); ++sink)
        if (!node->sink_healthy(sink)) return node->sink_status(sink);
    return "";
  }

  Task<void> settle() {
    patience_.emplace(stage_);
    for (const MixedPlan::Queue& queue : stage_.plan.queues) {
      const Turn turn = turn_for({queue.name, ""});
      if (stage_.plan.has(Theme::limits)) co_await raise_rates(turn);
    }
    co_await await_background_work();
    auditor_.read_all();

    for (const MixedPlan::Queue& queue : stage_.plan.queues) {
      const Turn turn = turn_for({queue.name, ""});
      co_await redrive_all(turn);
    }
    co_await await_background_work();
    co_await drain_all();
    co_await await_compaction();

    co_await push_again();
    co_await await_background_work();
    co_await await_honest_status();
  }

  Stage stage_;
  Auditor auditor_;
  Client& client_ = stage_.new_client();
  std::vector<std::string> mirrored_;
  std::vector<PartitionName> partitions_;
  int scripts_ = 0;                   // that are running
  std::optional<Patience> patience_;  // of the drain
  std::int64_t next_audit_us_ = 0;
  // What a restored node must take from the bucket.
  std::map<PartitionName, std::int64_t> erasures_due_;
  std::map<std::string, std::uint64_t> windows_due_;
  std::set<std::string> answered_;  // the queues whose continuation was refused
};

MixedPlan without_faults(MixedPlan plan) {
  plan.disks_fill = plan.disks_return = plan.disks_rot = false;
  return plan;
}

NodePlan as_single_node(NodePlan settings) {
  settings.broker.raft.reset();
  settings.request_us = 0;
  settings.sinks = 1;
  return settings;
}

// A single node without faults that starts from an older data directory. It must outlive the last step of
// the scheduler, because requests to its bucket may still be on their way.
class RestoredNode {
 public:
  // `earlier` is the stage of the node that ran last. Its bucket is copied.
  RestoredNode(const Stage& earlier, const NodePlan& settings, const MixedBackup& from,
               std::unique_ptr<disk::RamDisk> volume)
      : old_(earlier.harness),
        plan_(without_faults(earlier.plan)),
        settings_(as_single_node(settings)),
        disk_(std::move(volume)),
        run_(harness_, plan_, settings_, earlier.model.restored(from.began, from.ended)) {
    for (const auto& [key, body] : old_.bucket.objects()) bucket_.put(key, body);
    bucket_.draw_paging(old_.seed);
  }

  // Ends with the node stopped.
  void run(const MixedPlan::Restore& restore, const NodeState& lost) {
    Trace& trace = harness_.trace;
    if (const Status booted = node_.boot(settings_); !booted)
      return trace.violate("a backup can be restored", "{}", booted.error().what);
    node_.freeze_sink(0, restore.sink_away_us);

    run_.start_restored(restore, lost);
    finish();
    if (!restore.crashes && !trace.failed()) {
      run_.drain();
      finish();
      if (!trace.failed()) run_.check();
    }
    node_.kill(PowerLoss::none);
  }

  const Stage& stage() const { return run_.stage(); }
  // Returns the data directory as the node has left it.
  MixedBackup volume() const { return {stage().model, stage().model, disk_->copy()}; }

 private:
  void finish() {
    Scheduler& scheduler = harness_.scheduler;
    Trace& trace = harness_.trace;
    const std::int64_t until_us = scheduler.now_us() + kRestoredUsMax;
    scheduler.run_until([&] { return run_.ended() || trace.failed() || scheduler.now_us() > until_us; },
                        UINT64_MAX);
    if (!run_.ended() && !trace.failed())
      trace.violate("progress", "the clients of the restored node have not ended");
  }

  Harness& old_;
  const MixedPlan plan_;
  const NodePlan settings_;
  const std::unique_ptr<disk::RamDisk> disk_;
  SimBucket bucket_;
  SimNode node_{{old_.scheduler, old_.node.env().network, *disk_, bucket_, old_.node.clock(), old_.trace}};
  ClientContext clients_{old_.scheduler, old_.clients.network, node_, old_.clients.lane, old_.trace};
  Harness harness_{.scheduler = old_.scheduler,
                   .clients = clients_,
                   .node = node_,
                   .bucket = bucket_,
                   .trace = old_.trace,
                   .messages = old_.messages,
                   .cursors = old_.cursors,
                   .seed = old_.seed,
                   .cipher = old_.cipher,
                   .last_endpoint = old_.last_endpoint};
  MixedRun run_;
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
    using From = MixedPlan::Restore::From;
    const std::shared_ptr<MixedBackup> first_backup = run_.stage().backup;
    std::map<From, std::shared_ptr<MixedBackup>> sources{{From::first_backup, first_backup},
                                                         {From::last_backup, first_backup}};
    const Stage* last = &run_.stage();
    std::map<std::string, std::uint64_t> windows;  // the last that any node has committed, by queue
    for (const MixedPlan::Restore& restore : plan_.restores) {
      const std::shared_ptr<MixedBackup> source = sources[restore.from];
      std::unique_ptr<disk::RamDisk> volume = source ? make_volume(*source) : nullptr;
      if (!volume || harness_.trace.failed()) continue;
      count_restore(restore, *source);

      // The node that ran last may have crashed before it had continued the lake.
      NodeState lost = last->model.state();
      for (auto& [name, queue] : lost.queues)
        queue.pointer.k = windows[name] = std::max(windows[name], queue.pointer.k);

      RestoredNode& node = restored_.emplace_back(*last, settings_, *source, std::move(volume));
      node.run(restore, lost);
      last = &node.stage();
      harness_.mixed_counts += last->harness.mixed_counts;
      if (last->backup) sources[From::last_backup] = last->backup;
      if (restore.crashes) sources[From::lost_volume] = std::make_shared<MixedBackup>(node.volume());
    }
  }

 private:
  // Returns null if the backup is damaged.
  std::unique_ptr<disk::RamDisk> make_volume(const MixedBackup& backup) {
    std::unique_ptr<disk::RamDisk> volume = backup.disk->copy();
    if (!backup.snapshot) return volume;

    SeededRandom random(harness_.seed + restored_.size());
    crash::DiskCheckpoints checkpoints(*volume);
    const Status made = broker::make_data_directory(
        {*volume, harness_.node.clock(), random, Logger(null_log(), "restore"), &checkpoints}, kDataDirectory,
        {0, broker::TenantGroups(), {*backup.snapshot}}, std::nullopt);
    if (!made && !plan_.disks_rot)
      harness_.trace.violate("a backup can be restored", "{}", made.error().what);
    return made ? std::move(volume) : nullptr;
  }

  void count_restore(const MixedPlan::Restore& restore, const MixedBackup& source) {
    const bool returns = restore.from == MixedPlan::Restore::From::lost_volume;
    harness_.trace.note("sim", "restoring {}",
                        returns           ? "the lost volume"
                        : source.snapshot ? "a backup"
                                          : "a copy of a volume");
    MixedCounts& counts = harness_.mixed_counts;
    counts.add(source.snapshot ? MixedEvent::backup_restored : MixedEvent::volume_restored);
    if (!restored_.empty()) counts.add(MixedEvent::restored_again);
    if (returns) counts.add(MixedEvent::volume_returned);
  }

  Harness& harness_;
  const MixedPlan plan_;
  const NodePlan settings_;
  MixedRun run_{harness_, plan_, settings_, MixedModel(harness_, plan_)};
  std::list<RestoredNode> restored_;
};

}  // namespace

std::unique_ptr<Workload> make_mixed(Harness& harness, MixedPlan plan, NodePlan settings) {
  return std::make_unique<MixedWorkload>(harness, std::move(plan), std::move(settings));
}

}  // namespace queen::sim
