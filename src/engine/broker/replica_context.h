// What the parts of a replica share: settings, storage, threads and the injected environment.
#pragma once

#include <memory>

#include "base/async/executor.h"
#include "broker/settings.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/store.h"

namespace queen::broker {

class ColdLake;

struct ReplicaThreads {
  static constexpr std::size_t kReaders = 4, kAdminReaders = 2;

  // `stages` creates the executors that a request passes through one after the other, which may share threads
  // (see SharedThreads). `executors` creates those for background work.
  ReplicaThreads(Executors& executors, Executors& stages)
      : writer(stages.thread("queen-writer")),
        syncer(stages.thread("queen-syncer")),
        apply(stages.thread("queen-apply")),
        checkpoint(executors.thread("queen-ckpt")),
        timers(executors.thread("queen-timers")),
        reclamation(executors.thread("queen-compact")),
        log_scrub(executors.thread("queen-scrub")),
        retention(executors.thread("queen-retain")),
        dedup(executors.thread("queen-dedup")),
        metrics(executors.thread("queen-metrics")),
        search(executors.thread("queen-search")),
        readers(stages.pool("queen-read", kReaders)),
        admin_readers(executors.pool("queen-admin", kAdminReaders)) {}

  std::unique_ptr<Executor> writer, syncer, apply, checkpoint, timers, reclamation, log_scrub, retention,
      dedup, metrics, search;
  std::unique_ptr<Pool> readers, admin_readers;
};

// The replica owns everything referenced here, and stops the threads before it destroys any of its parts.
struct ReplicaContext {
  const Settings& settings;
  // The writable store, for the apply thread and checkpoints. Everything else uses the read-only `store`.
  store::Store& writer_store;
  store::CheckpointFile& checkpoint;
  qlog::QueueLogs& logs;
  ReplicaThreads& threads;
  disk::Disk& disk;
  Clock& clock;
  Random& random;
  Logger log;
  ColdLake* lake = nullptr;  // reads messages from the lake; null only in tests of single parts
  const store::SharedStore& store = writer_store;
};

}  // namespace queen::broker
