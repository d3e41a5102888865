// Opens a data directory: locks it, loads the store, opens the logs and replays them. Error texts are written
// for the operator, who sees them after `FATAL: `. Errc::corrupt means damage, and app/boot_remedy.h adds its
// remedy.
#pragma once

#include <functional>
#include <memory>

#include "broker/broker.h"
#include "broker/settings.h"
#include "replica/raft/recovery.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/store.h"

namespace queen::broker {

struct OpenedStorage {
  std::unique_ptr<disk::FileLock> lock;
  std::unique_ptr<store::Store> store;
  std::unique_ptr<store::CheckpointFile> checkpoint;
  std::unique_ptr<qlog::QueueLogs> logs;
  qlog::DurableState durable;
  EntryIndex last;  // the last entry in the log
  // Set on a cluster node. Its store is as of the checkpoint: only Raft can tell which entries are committed.
  std::optional<replica::RecoveredRaft> raft = std::nullopt;
};

// Returns the state of the logs as recorded by the checkpoint loaded into `store`. Errors: corrupt (the meta
// rows are malformed or inconsistent).
Result<qlog::DurableState> durable_state(const store::Store& store);

// Checks that this build reads the store's data version. A store has none until a member of a cluster has
// applied its first entry. Errors: invalid (it does not), corrupt.
Status check_version(const store::Store& store);

// Opens or creates the checkpoint file in `directory`, through Settings::checkpoint_home if that is set.
Result<std::unique_ptr<store::CheckpointFile>> open_checkpoint(const Settings& settings,
                                                               const std::string& directory,
                                                               const Logger& log);
// Locks the directory and loads its checkpoint. The logs stay closed.
Result<OpenedStorage> open_store_only(const Settings& settings, disk::Disk& disk, Clock& clock,
                                      const Logger& log);
// Returns the options of the logs in the directory of `settings`.
qlog::Options log_options(const Settings& settings, Clock& clock);

// `random` is needed only on a cluster node.
Result<OpenedStorage> open_directory(const Settings& settings, disk::Disk& disk, qlog::ParallelRunner& runner,
                                     Clock& clock, const std::function<void(double)>& progress, Logger log,
                                     Random* random = nullptr);

}  // namespace queen::broker
