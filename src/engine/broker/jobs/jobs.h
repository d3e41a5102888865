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

// Verifies the log files, at up to `bytes_per_second`; 0 turns it off.
Task<void> scrub_logs(qlog::QueueLogs& logs, std::uint64_t bytes_per_second, Logger log, Job& job);

// Submits `command` once per interval, and again after a short pause while it has more to delete.
struct Sweep {
  const ReplicaContext& context;
  Submit submit;
  decltype(machine::Command::body) command;
  std::int64_t interval_us = kSecondUs;

  Task<void> run(Job& job) const;
};

// Removes the dead letters that are beyond their queue's bounds. It looks for them once per retention
// interval.
Task<void> trim_dead_letters(const ReplicaContext& context, const Submit& submit, Job& job);

// Thread-safe, except where noted.
class ReplicaJobs {
 public:
  // The referenced objects must outlive this one. `submit` takes the commands of the leader's jobs.
  ReplicaJobs(const ReplicaContext& context, Pipeline& pipeline, Submit submit);

  // Call it once, after Pipeline::start(). Without `metrics`, no history or sample is made.
  void start(ReplicaMetrics* metrics);
  // Stops all jobs, and then their threads, except for the checkpoint thread. A rewrite of a log file that is
  // in progress is abandoned. Blocks. Call it before the last checkpoint, because that checkpoint lists the
  // log files and reclamation changes them.
  void stop();

  // Call both for each entry, on the apply thread.
  void before_apply(const machine::Entry& entry);
  void after_apply(const machine::Applied& applied);

  Jobs& runner() { return jobs_; }
  // Adds the status, the findings and the warnings of the jobs to `out`.
  void describe(Health& out) const;
  // Returns null on a follower, and on a new leader until its first scan has ended.
  std::shared_ptr<const StateSample> sample() const { return jobs_.leading() ? sampler_.latest() : nullptr; }

 private:
  std::optional<std::string> hold_warning() const;
  Task<void> record_key(Job& job);

  const ReplicaContext& context_;
  Pipeline& pipeline_;
  const Submit submit_;
  const query::StateReads state_{context_.store};
  Pacer own_pacer_{context_.clock};  // used unless Settings::pacer is set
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
