#include "broker/jobs/jobs.h"

#include "broker/encryption_keys.h"
#include "broker/jobs/redrive_runner.h"
#include "broker/jobs/store_scrub.h"
#include "machine/model/sink_keys.h"

namespace queen::broker {
namespace {

Task<void> repeat(std::int64_t interval_us, std::function<void()> work, Job& job) {
  while (true) {
    co_await job.rest(interval_us);
    work();
  }
}

// Retention, the log cleaner and the sink write on an idle node too, which must not slow them down.
bool is_background_write(const machine::Effect& effect) {
  const auto* put = std::get_if<machine::KvPut>(&effect);
  return std::holds_alternative<machine::PartitionStartSet>(effect) ||
         std::holds_alternative<machine::BaseSet>(effect) ||
         std::holds_alternative<machine::BlockAppend>(effect) ||
         (put != nullptr && put->ns == machine::kSinkNamespace);
}

}  // namespace

void NodeJobs::start(NodeMetrics* metrics) {
  using enum Runs;
  const Settings& settings = node_.settings;
  Executor &punctual = *node_.threads.timers, &brief = *node_.threads.log_scrub,
           &scans = *node_.threads.retention, &files = *node_.threads.reclamation,
           &stats = *node_.threads.metrics;
  const auto memory = [this] { pipeline_.memory().check(); };
  const auto disk = [this] {
    pipeline_.watermark().check();
    pipeline_.watermark().set_usage_hint(hold_warning().value_or(""));
  };
  memory();
  disk();
  const Sweep keys{node_, submit_, machine::KvSweepCommand{settings.kv_sweep_limit}, settings.kv_sweep_us};
  const Sweep garbage{node_, submit_, machine::GarbageCommand{}};
  const Sweep traces{node_, submit_,
                     machine::TraceExpireCommand{settings.traces.retention_us, settings.traces.trim_limit}};
  const StoreScrub scrub{node_, [this](const Error& damage) { abort_on_corruption(node_.store, damage); }};
  const RedriveRunner redrives(submit_, node_.store, node_.random, settings.bounds);

  // None of these may wait for the disk.
  jobs_.add("timers", on_the_leader, punctual, Pace::none, &TimerFiring::run, &timers_);
  jobs_.add("memory-usage", on_every_node, punctual, Pace::none, repeat, settings.disk_check_us, memory);
  jobs_.add("kv-expiry", on_the_leader, punctual, Pace::reclaim, &Sweep::run, keys);
  jobs_.add("deleted-queues", on_the_leader, punctual, Pace::reclaim, &Sweep::run, garbage);
  jobs_.add("trace-expiry", on_the_leader, punctual, Pace::reclaim, &Sweep::run, traces);
  if (settings.cipher != nullptr)
    jobs_.add("encryption-key", on_the_leader, punctual, Pace::none, &NodeJobs::record_key, this);

  // These wait for the disk, but only in short steps.
  jobs_.add("disk-usage", on_every_node, brief, Pace::none, repeat, settings.disk_check_us, disk);
  jobs_.add("log-scrub", on_every_node, brief, Pace::normal, scrub_logs, std::ref(node_.logs),
            settings.scrub_bytes_per_second, node_.log);
  jobs_.add("store-scrub", on_every_node, *node_.threads.checkpoint, Pace::normal, &StoreScrub::run, scrub);

  // A step of these may take long.
  jobs_.add("retention", on_the_leader, scans, Pace::reclaim, &RetentionScanner::run, &retention_);
  jobs_.add("log-cleaner", on_the_leader, scans, Pace::reclaim, &LogCleaner::run, &cleaner_);
  jobs_.add("redrives", on_the_leader, scans, Pace::normal, &RedriveRunner::run, redrives);
  jobs_.add("dead-letter-bounds", on_the_leader, scans, Pace::reclaim, trim_dead_letters, std::cref(node_),
            submit_);
  jobs_.add("erasure-purge", on_every_node, files, Pace::normal, &Eraser::purge, &eraser_);
  jobs_.add("erasure-report", on_every_node, files, Pace::normal, &Eraser::report, &eraser_);
  jobs_.add("log-seal", on_every_node, files, Pace::reclaim, &Reclaimer::seal, &reclaimer_);
  jobs_.add("log-compaction", on_every_node, files, Pace::reclaim, &Reclaimer::reclaim, &reclaimer_);
  // If this fell behind the pushes, the append rows would outgrow their budget.
  jobs_.add("dedup-index", on_every_node, *node_.threads.dedup, Pace::none, &RowEvictor::run, &evictor_);

  if (metrics == nullptr || settings.metrics.flush_us == 0) return;
  jobs_.add("loop-lag", on_every_node, punctual, Pace::none, &NodeMetrics::measure_lag, metrics);
  jobs_.add("metrics-history", on_every_node, stats, Pace::none, &NodeMetrics::write_history, metrics);
  jobs_.add("queue-metrics", on_the_leader, stats, Pace::statistics, &StateSampler::run, &sampler_);
}

NodeJobs::NodeJobs(const NodeContext& node, Pipeline& pipeline, Submit submit)
    : node_(node),
      pipeline_(pipeline),
      submit_(std::move(submit)),
      jobs_(node.settings.pacer != nullptr ? *node.settings.pacer : own_pacer_,
            [this] { return pipeline_.watermark().closed() || pipeline_.memory().closed(); }),
      reclaimer_(node.logs, node.store, pipeline.checkpointer(), node.clock, node.settings.reclamation,
                 {[this] { return !jobs_.stopped() && pipeline_.sequencer().stopped_cause().empty(); },
                  [this](const Error& cause) { pipeline_.sequencer().poison(cause); },
                  // One failed write also closes the watermark, until the next check.
                  [&disk = pipeline.watermark()] {
                    return disk.closed() && disk.used_pct() >= disk.limits().low_pct;
                  },
                  [&disk = pipeline.watermark()](std::uint64_t bytes) { return disk.make_room(bytes); }},
                 node.log),
      evictor_(
          node, pipeline.ids(),
          {submit_, [this] { return jobs_.leading(); }, [this] { return pipeline_.checkpointer().durable(); },
           [this] { return pipeline_.memory().closed(); },
           [this] { return pipeline_.watermark().closed(); }}),
      retention_(
          node.store, breaches_, node.logs, node.clock, node.random, node.settings.retention,
          node.settings.bounds, submit_, [this] { return !pipeline_.sequencer().stopped_cause().empty(); },
          [this] { return pipeline_.sequencer().clock_lead_us(); }, node.log),
      timers_(submit_,
              {state_, node.clock, node.random, [this] { return pipeline_.sequencer().clock_lead_us(); },
               node.log, node.clock.wall_us(), node.settings.cipher},
              node.settings.timers, node.settings.entry_bytes_max, node.settings.bounds),
      sampler_(std::bind_front(sample_state, std::cref(node_), std::ref(idle_counts_)),
               node.settings.metrics.sample_us(), node.settings.metrics.series_max) {
  reclaimer_.set_releases(releases_);
  reclaimer_.set_floor([&pipeline] { return pipeline.reclamation_floor(); });
}

void NodeJobs::stop() {
  jobs_.stop();
  pipeline_.ids().cancel();
  const NodeThreads& lanes = node_.threads;
  for (const auto* lane :
       {&lanes.timers, &lanes.metrics, &lanes.dedup, &lanes.log_scrub, &lanes.reclamation, &lanes.retention})
    (*lane)->stop();
}

void NodeJobs::before_apply(const machine::Entry& entry) {
  releases_.before_apply(entry);
  breaches_.before_apply(entry);
  idle_counts_.before_apply(entry);
  if (!std::ranges::all_of(entry.effects, is_background_write)) jobs_.pacer().note_client_write();
}

void NodeJobs::after_apply(const machine::Applied& applied) {
  releases_.after_apply();
  idle_counts_.after_apply();
  breaches_.after_apply(applied, jobs_.leading());
  if (applied.timer_due && jobs_.leading()) timers_.scheduled(*applied.timer_due);
}

void NodeJobs::describe(Health& out) const {
  out.jobs = jobs_.status();
  out.erasures_running = eraser_.running();
  out.cleaner = cleaner_.status();
  if (!jobs_.leading()) {
    out.cleaner.partitions_due = 0;
    return;
  }
  out.retention_holds = retention_.holds().list();
  out.retention_rounds = retention_.settled_rounds();
  if (auto hold = hold_warning()) out.warnings.emplace_back("retention_hold", std::move(*hold));
  if (auto held = timers_.warning()) out.warnings.emplace_back("timers_held", std::move(*held));
}

std::optional<std::string> NodeJobs::hold_warning() const {
  return jobs_.leading() ? retention_.holds().warning(node_.logs.stats().bytes) : std::nullopt;
}

// Records the key before its first use, so that a node that joins later with a wrong key cannot be the
// first. If this fails, the first request that needs the key tries again and reports the error.
Task<void> NodeJobs::record_key(Job& job) {
  const EncryptionKeys keys(node_.settings.cipher, state_);
  const auto done =
      co_await job.wait(keys.activate(submit_, make_uuid_v7(node_.clock.wall_us(), node_.random)));
  if (!done) job.fail("a command failed: " + std::string(name_of(done.error().code)));
}

}  // namespace queen::broker
