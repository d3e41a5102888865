// The background work of a replica. jobs.cc lists the jobs; base/async/job.h says how they run.
#pragma once

#include "broker/jobs/eraser.h"
#include "broker/jobs/log_cleaner.h"
#include "broker/jobs/reclaimer.h"
#include "broker/jobs/retention_scanner.h"
#include "broker/jobs/row_evictor.h"
#include "broker/jobs/state_sampler.h"
#include "broker/jobs/timer_firing.h"
#include "broker/metrics/replica_metrics.h"

namespace queen::broker {

// Rereads the log files and verifies their checksums, at up to `bytes_per_second`; 0 turns it off.
Task<void> scrub_logs(qlog::QueueLogs& logs, std::uint64_t bytes_per_second, Logger log, Job& job);

// A job that deletes expired or orphaned rows. It submits `command` once per interval, and again after a
// short pause while there is more to delete.
struct Sweep {
  const ReplicaContext& context;
  Submit submit;
  decltype(machine::Command::body) command;
  std::int64_t interval_us = kSecondUs;

  Task<void> run(Job& job) const;
};

// Removes the dead letters that exceed the limits configured for their queue. It looks for them once per
// retention interval.
Task<void> trim_dead_letters(const ReplicaContext& context, const Submit& submit, Job& job);

// Deletes the remnants (machine/plan/remnants.cc) that have reached the lake, or have waited too long.
Task<void> release_remnants(const ReplicaContext& context, const Submit& submit, Job& job);

// Owns and runs the background jobs of one replica. Thread-safe, except where noted.
class ReplicaJobs {
 public:
  // The referenced objects must outlive this one. The jobs that run only on the leader propose their commands
  // through `submit`.
  ReplicaJobs(const ReplicaContext& context, Pipeline& pipeline, Submit submit);

  // Starts the background jobs. Call it once, after Pipeline::start(). If `metrics` is null, the jobs that
  // collect and store metrics are left out.
  void start(ReplicaMetrics* metrics);
  // Stops all jobs, and then their threads, except for the checkpoint thread. A rewrite of a log file that is
  // in progress is abandoned. Blocks. Call it before the last checkpoint, because that checkpoint lists the
  // log files and reclamation changes them.
  void stop();

  // Call before_apply() and after_apply() around the application of each log entry, on the apply thread.
  void before_apply(const machine::Entry& entry);
  void after_apply(const machine::Applied& applied);

  Jobs& runner() { return jobs_; }
  // Adds the status, the statistics and the warnings of the background jobs to the health report `out`.
  void describe(Health& out) const;
  // Returns the queue metrics from the latest scan of the store. Returns null on a follower, and on a new
  // leader until its first scan has ended.
  std::shared_ptr<const StateSample> sample() const { return jobs_.leading() ? sampler_.latest() : nullptr; }

 private:
  std::optional<std::string> hold_warning() const;
  Task<void> record_key(Job& job);

  const ReplicaContext& context_;
  Pipeline& pipeline_;
  const Submit submit_;
  const query::StateReads state_{context_.store};
  // Slows the background jobs down while clients are active. Used unless Settings::pacer supplies another
  // pacer.
  Pacer own_pacer_{context_.clock};
  Jobs jobs_;
  ReleaseTracker releases_{context_.writer_store, context_.logs.layout(),
                           context_.settings.bounds.tracked_releases};
  Reclaimer reclaimer_;
  Eraser eraser_{context_, pipeline_, reclaimer_};
  RowEvictor evictor_;
  LimitBreaches breaches_{context_.writer_store};
  RetentionScanner retention_;
  LogCleaner cleaner_{context_, pipeline_.held_memory(), submit_,
                      [this] { return pipeline_.sequencer().replicator().majority_lacks_space(); }};
  TimerFiring timers_;
  IdleCounts idle_counts_;
  StateSampler sampler_;
};

}  // namespace queen::broker
