#include "broker/jobs/jobs.h"

#include "broker/boot/store_check.h"
#include "broker/jobs/redrive_runner.h"
#include "broker/jobs/store_scrub.h"
#include "broker/pipeline/key_activation.h"
#include "machine/model/sink_keys.h"
#include "query/state/encryption_keys.h"

namespace queen::broker {
namespace {

Task<void> repeat(std::int64_t interval_us, std::function<void()> work, Job& job) {
  while (true) {
    co_await job.rest(interval_us);
    work();
  }
}

// Returns whether a state change comes from retention, Kafka compaction or the S3 sink. These write on an
// idle replica too, and must not count as client writes, which make the pacer slow background jobs down.
bool is_background_write(const machine::Effect& effect) {
  const auto* put = std::get_if<machine::KvPut>(&effect);
  return std::holds_alternative<machine::PartitionStartSet>(effect) ||
         std::holds_alternative<machine::BaseSet>(effect) ||
         std::holds_alternative<machine::RemnantSet>(effect) ||
         std::holds_alternative<machine::BlockAppend>(effect) ||
         (put != nullptr && put->ns == machine::kSinkNamespace);
}

}  // namespace

void ReplicaJobs::start(ReplicaMetrics* metrics) {
  using enum Runs;
  const Settings& settings = context_.settings;
  Executor &punctual = *context_.threads.timers, &brief = *context_.threads.log_scrub,
           &scans = *context_.threads.retention, &files = *context_.threads.reclamation,
           &stats = *context_.threads.metrics;

  const auto memory = [this] { pipeline_.memory().check(); };
  const auto disk = [this] {
    pipeline_.disk_limit().check();
    pipeline_.disk_limit().set_usage_hint(hold_warning().value_or(""));
  };
  memory();
  disk();

  const Sweep keys{context_, submit_, machine::KvSweepCommand{settings.kv_sweep_limit}, settings.kv_sweep_us};
  const Sweep garbage{context_, submit_, machine::GarbageCommand{}};
  const Sweep traces{context_, submit_,
                     machine::TraceExpireCommand{settings.traces.retention_us, settings.traces.trim_limit}};
  const StoreScrub scrub{context_,
                         [this](const Error& damage) { abort_on_corruption(context_.store, damage); }};
  const RedriveRunner redrives(submit_, context_.store, context_.random, settings.bounds);

  // The jobs on the executor `punctual` must run on time, so none of them may wait for the disk.
  jobs_.add("timers", on_the_leader, punctual, Pace::none, &TimerFiring::run, &timers_);
  jobs_.add("memory-usage", on_every_node, punctual, Pace::none, repeat, settings.disk_check_us, memory);
  jobs_.add("kv-expiry", on_the_leader, punctual, Pace::reclaim, &Sweep::run, keys);
  jobs_.add("deleted-queues", on_the_leader, punctual, Pace::reclaim, &Sweep::run, garbage);
  jobs_.add("trace-expiry", on_the_leader, punctual, Pace::reclaim, &Sweep::run, traces);
  if (settings.cipher != nullptr)
    jobs_.add("encryption-key", on_the_leader, punctual, Pace::none, &ReplicaJobs::record_key, this);

  // The following jobs wait for the disk, but only in short steps.
  jobs_.add("disk-usage", on_every_node, brief, Pace::none, repeat, settings.disk_check_us, disk);
  jobs_.add("log-scrub", on_every_node, brief, Pace::normal, scrub_logs, std::ref(context_.logs),
            settings.scrub_bytes_per_second, context_.log);
  jobs_.add("store-scrub", on_every_node, *context_.threads.checkpoint, Pace::normal, &StoreScrub::run,
            scrub);

  // The following jobs may occupy their threads for a long time between two pauses.
  jobs_.add("retention", on_the_leader, scans, Pace::reclaim, &RetentionScanner::run, &retention_);
  jobs_.add("log-cleaner", on_the_leader, scans, Pace::reclaim, &LogCleaner::run, &cleaner_);
  jobs_.add("redrives", on_the_leader, scans, Pace::normal, &RedriveRunner::run, redrives);
  jobs_.add("dead-letter-bounds", on_the_leader, scans, Pace::reclaim, trim_dead_letters, std::cref(context_),
            submit_);
  jobs_.add("lake-wait", on_the_leader, scans, Pace::reclaim, release_remnants, std::cref(context_), submit_);
  jobs_.add("erasure-purge", on_every_node, files, Pace::normal, &Eraser::purge, &eraser_);
  jobs_.add("erasure-report", on_every_node, files, Pace::normal, &Eraser::report, &eraser_);
  jobs_.add("log-seal", on_every_node, files, Pace::reclaim, &Reclaimer::seal, &reclaimer_);
  jobs_.add("log-compaction", on_every_node, files, Pace::reclaim, &Reclaimer::reclaim, &reclaimer_);
  // The job that writes the deduplication index is never slowed down. If it fell behind the pushes, the
  // message ids that wait in memory to be indexed would outgrow their budget.
  jobs_.add("dedup-index", on_every_node, *context_.threads.dedup, Pace::none, &RowEvictor::run, &evictor_);

  if (metrics == nullptr || settings.metrics.flush_us == 0) return;
  jobs_.add("loop-lag", on_every_node, punctual, Pace::none, &ReplicaMetrics::measure_lag, metrics);
  jobs_.add("metrics-history", on_every_node, stats, Pace::none, &ReplicaMetrics::write_history, metrics);
  jobs_.add("queue-metrics", on_the_leader, stats, Pace::statistics, &StateSampler::run, &sampler_);
}

ReplicaJobs::ReplicaJobs(const ReplicaContext& context, Pipeline& pipeline, Submit submit)
    : context_(context),
      pipeline_(pipeline),
      submit_(std::move(submit)),
      jobs_(context.settings.pacer != nullptr ? *context.settings.pacer : own_pacer_,
            [this] { return pipeline_.disk_limit().reached() || pipeline_.memory().reached(); }),
      reclaimer_(context.logs, context.store, pipeline.checkpointer(), context.clock,
                 context.settings.reclamation,
                 {[this] { return !jobs_.stopped() && pipeline_.sequencer().stopped_cause().empty(); },
                  [this](const Error& cause) { pipeline_.sequencer().poison(cause); },
                  // Whether the disk is full. A single failed write sets reached() until the next check, so
                  // the measured usage must be high as well.
                  [&disk = pipeline.disk_limit()] {
                    return disk.reached() && disk.used_pct() >= disk.thresholds().low_pct;
                  },
                  [&disk = pipeline.disk_limit()](std::uint64_t bytes) { return disk.make_room(bytes); }},
                 context.log),
      evictor_(
          context, pipeline.ids(),
          {submit_, [this] { return jobs_.leading(); }, [this] { return pipeline_.checkpointer().durable(); },
           [this] { return pipeline_.memory().reached(); },
           [this] { return pipeline_.disk_limit().reached(); }}),
      retention_(
          context.store, breaches_, context.logs, context.clock, context.random, context.settings.retention,
          context.settings.bounds, submit_, [this] { return !pipeline_.sequencer().stopped_cause().empty(); },
          [this] { return pipeline_.sequencer().clock_lead_us(); }, context.log),
      timers_(
          submit_,
          {state_, context.clock, context.random, [this] { return pipeline_.sequencer().clock_lead_us(); },
           context.log, context.clock.wall_us(), context.settings.cipher},
          context.settings.timers, context.settings.entry_bytes_max, context.settings.bounds),
      sampler_(std::bind_front(sample_state, std::cref(context_), std::ref(idle_counts_)),
               context.settings.metrics.sample_us(), context.settings.metrics.series_max) {
  reclaimer_.set_releases(releases_);
  reclaimer_.set_floor([&pipeline] { return pipeline.reclamation_floor(); });
}

void ReplicaJobs::stop() {
  jobs_.stop();
  pipeline_.ids().cancel();
  const ReplicaThreads& lanes = context_.threads;
  for (const auto* lane :
       {&lanes.timers, &lanes.metrics, &lanes.dedup, &lanes.log_scrub, &lanes.reclamation, &lanes.retention})
    (*lane)->stop();
}

void ReplicaJobs::before_apply(const machine::Entry& entry) {
  releases_.before_apply(entry);
  breaches_.before_apply(entry);
  idle_counts_.before_apply(entry);
  if (!std::ranges::all_of(entry.effects, is_background_write)) jobs_.pacer().note_client_write();
}

void ReplicaJobs::after_apply(const machine::Applied& applied) {
  releases_.after_apply();
  idle_counts_.after_apply();
  breaches_.after_apply(applied, jobs_.leading());
  if (applied.timer_due && jobs_.leading()) timers_.scheduled(*applied.timer_due);
}

void ReplicaJobs::describe(Health& out) const {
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

std::optional<std::string> ReplicaJobs::hold_warning() const {
  // The disk check asks ten times a second, and stats() visits every queue's log.
  if (!jobs_.leading() || retention_.holds().list().empty()) return std::nullopt;
  return retention_.holds().warning(context_.logs.stats().bytes);
}

// Records this node's encryption key as the one in use before any request needs it, so that a node that joins
// later with a wrong key cannot record its key first. If this fails, the first request that needs the key
// tries again and reports the error.
Task<void> ReplicaJobs::record_key(Job& job) {
  const query::EncryptionKeys keys(context_.settings.cipher, state_);
  const auto done =
      co_await job.wait(activate_key(keys, submit_, make_uuid_v7(context_.clock.wall_us(), context_.random)));
  if (!done) job.fail("a command failed: " + std::string(name_of(done.error().code)));
}

}  // namespace queen::broker
