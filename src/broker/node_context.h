// What the parts of a node share: settings, storage, threads and the injected environment.
#pragma once

#include <memory>

#include "base/async/executor.h"
#include "broker/settings.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/store.h"

namespace queen::broker {

struct NodeThreads {
  static constexpr std::size_t kReaders = 4, kAdminReaders = 2;

  explicit NodeThreads(Executors& executors)
      : planner(executors.thread("queen-planner")),
        writer(executors.thread("queen-writer")),
        syncer(executors.thread("queen-syncer")),
        apply(executors.thread("queen-apply")),
        checkpoint(executors.thread("queen-ckpt")),
        timers(executors.thread("queen-timers")),
        compaction(executors.thread("queen-compact")),
        log_scrub(executors.thread("queen-scrub")),
        retention(executors.thread("queen-retain")),
        metrics(executors.thread("queen-metrics")),
        readers(executors.pool("queen-read", kReaders)),
        admin_readers(executors.pool("queen-admin", kAdminReaders)) {}

  std::unique_ptr<Executor> planner, writer, syncer, apply, checkpoint, timers, compaction, log_scrub,
      retention, metrics;
  std::unique_ptr<Pool> readers, admin_readers;
};

// The node owns everything referenced here, and stops the threads before it destroys any of its parts.
struct NodeContext {
  const Settings& settings;
  store::Store& store;
  store::CheckpointFile& checkpoint;
  qlog::QueueLogs& logs;
  NodeThreads& threads;
  disk::Disk& disk;
  Clock& clock;
  Random& random;
  Logger log;
};

}  // namespace queen::broker
