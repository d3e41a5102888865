// A snapshot is what a crash would leave behind: the last checkpoint and the log files that it lists. It is
// created in one task on the checkpoint thread. No checkpoint is written meanwhile, and reclamation drops a
// record only after a checkpoint that does not need it, so neither the writer nor reclamation has to pause.
#include "broker/cluster/snapshot_storage.h"

#include <fmt/format.h>

#include "base/async/task.h"
#include "broker/boot/boot.h"
#include "broker/boot/store_check.h"
#include "broker/sequencer/log_routing.h"
#include "machine/model/row_lookup.h"
#include "qlog/recovery/link_logs.h"
#include "qlog/recovery/truncation_marker.h"
#include "store/schema/keys.h"
#include "store/schema/tables.h"

namespace queen::broker {
namespace {

// Collects the metadata rows of a checkpoint, such as its applied index and term, and ignores all other rows.
class StoreSample {
 public:
  Status add(store::Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum) {
    return keyspace == store::Keyspace::meta ? rows_.load(keyspace, key, value, checksum) : Status();
  }
  const store::Store& rows() const { return rows_; }

  replica::SnapshotStorage::Position position() const {
    return {EntryIndex{number(store::kMetaAppliedIndex)}, number(store::kMetaAppliedTerm)};
  }

 private:
  std::uint64_t number(std::string_view key) const {
    return machine::detail::meta_number(rows_, key, 0).value_or(0);
  }

  store::Store rows_;
};

Result<std::unique_ptr<store::CheckpointFile>> open_snapshot_store(const SnapshotHost& host,
                                                                   const std::string& directory) {
  if (auto made = host.disk.make_dirs(directory); !made) return std::move(made).error();
  return open_checkpoint(host.settings, directory, host.log);
}

Status scan_snapshot_store(const SnapshotHost& host, const std::string& directory, StoreSample& sample) {
  const auto file = open_snapshot_store(host, directory);
  if (!file) return file.error();
  if ((*file)->fresh()) return Error{Errc::corrupt, "the snapshot has no store"};
  store::RowVersionCheck versions(directory);
  return (*file)->scan([&](store::Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum) {
    if (Status known = versions(keyspace, key, value, checksum); !known) return known;
    return sample.add(keyspace, key, value, checksum);
  });
}

// Removes the lock file that LMDB leaves in a snapshot. It holds no data, and is never synced.
Status remove_lock_file(const SnapshotHost& host, const std::string& directory) {
  auto removed = host.disk.remove_file(directory + "/store/lock.mdb");
  return !removed && removed.error().code == Errc::not_found ? Status() : removed;
}

// Runs boot recovery on the logs of a snapshot, which removes the entries after its checkpoint. A snapshot
// has no index files, so recovery verifies every record, and the indexes are built before the node restarts.
Status recover_snapshot_logs(const SnapshotHost& host, const std::string& directory,
                             const qlog::DurableState& durable) {
  const auto exists = host.disk.exists(directory);
  if (!exists) return exists.error();
  if (!*exists) return Error{Errc::corrupt, "the snapshot has no queue logs"};

  auto requested = qlog::request_truncation(host.disk, directory, EntryIndex{durable.durable_index + 1});
  if (!requested) return requested;

  qlog::Options options = host.settings.logs;
  options.directory = directory;
  options.clock = &host.clock;
  qlog::InlineRunner runner;
  const auto logs = qlog::QueueLogs::open(host.disk, runner, options, durable, appends_of_entry(), host.log);
  if (!logs) return logs.error();

  const std::uint64_t last = (*logs)->recovery().last_index;
  if (last == durable.durable_index) return (*logs)->close();
  return Error{Errc::corrupt,
               fmt::format("the snapshot's logs end at entry {}, expected {}", last, durable.durable_index)};
}

class ReplicaSnapshotStorage final : public replica::SnapshotStorage {
 public:
  ReplicaSnapshotStorage(ReplicaContext context, Checkpointer& checkpointer)
      : context_(std::move(context)), checkpointer_(checkpointer) {}

  void create(const std::string& directory, EntryIndex index_min,
              UniqueFunction<void(Result<Position>)> done) override {
    start(create_when_durable(directory, index_min), std::move(done));
  }

  Status verify(const std::string& directory, Position position) override {
    return verify_snapshot(host(), directory, position);
  }

 private:
  static constexpr std::int64_t kCheckpointWaitUs = 30'000'000, kCheckpointPollUs = 50'000;

  SnapshotHost host() const { return {context_.settings, context_.disk, context_.clock, context_.log}; }

  Task<Result<Position>> create_when_durable(std::string directory, EntryIndex index_min) {
    const std::int64_t deadline_us =
        context_.clock.mono_us() + kCheckpointWaitUs + context_.settings.durable_every_us;
    co_await resume_on(*context_.threads.checkpoint);
    while (true) {
      const EntryIndex durable = checkpointer_.durable();
      if (durable >= index_min) co_return create_now(directory);
      if (context_.clock.mono_us() >= deadline_us)
        co_return Error{Errc::unavailable,
                        fmt::format("timed out waiting for a checkpoint at entry {}; the last one is at {}",
                                    index_min.value, durable.value)};
      co_await sleep_for(*context_.threads.checkpoint, kCheckpointPollUs);
    }
  }

  Result<Position> create_now(const std::string& directory) {
    if (const auto damaged = context_.logs.damaged_files(); !damaged.empty())
      return Error{Errc::corrupt,
                   fmt::format("this node sends no snapshot, because {} of its log files are damaged",
                               damaged.size())};

    StoreSample sample;
    if (auto copied = copy_store(directory + "/store", sample); !copied) return std::move(copied).error();
    if (auto removed = remove_lock_file(host(), directory); !removed) return std::move(removed).error();

    const auto durable = durable_state(sample.rows());
    if (!durable) return durable.error();
    auto linked =
        qlog::link_logs(context_.disk, context_.settings.directory + "/qlog", directory + "/qlog", *durable);
    if (!linked) return std::move(linked).error();
    return sample.position();
  }

  Status copy_store(const std::string& directory, StoreSample& sample) {
    const auto copy = open_snapshot_store(host(), directory);
    // A failure to open the new, empty checkpoint file of the snapshot is not reported as Errc::corrupt,
    // which would mean that this node's own data is damaged.
    if (!copy && copy.error().code == Errc::corrupt) return Error{Errc::unavailable, copy.error().what};
    if (!copy) return copy.error();
    Status copied = context_.checkpoint.copy_to(**copy, std::bind_front(&StoreSample::add, &sample));
    if (!copied && copied.error().code == Errc::corrupt) abort_on_corruption(context_.store, copied.error());
    return copied;
  }

  const ReplicaContext context_;
  Checkpointer& checkpointer_;
};

}  // namespace

Status verify_snapshot(const SnapshotHost& host, const std::string& directory,
                       replica::SnapshotStorage::Position position) {
  StoreSample sample;
  if (auto scanned = scan_snapshot_store(host, directory + "/store", sample); !scanned) return scanned;
  if (auto removed = remove_lock_file(host, directory); !removed) return removed;
  if (auto known = check_version(sample.rows()); !known) return Error{Errc::corrupt, known.error().what};

  const auto found = sample.position();
  if (found.index != position.index || found.term != position.term)
    return Error{Errc::corrupt,
                 fmt::format("the snapshot's store is at entry {} of term {}, expected {} of {}",
                             found.index.value, found.term, position.index.value, position.term)};

  const auto durable = durable_state(sample.rows());
  if (!durable) return durable.error();
  return recover_snapshot_logs(host, directory + "/qlog", *durable);
}

std::unique_ptr<replica::SnapshotStorage> make_snapshot_storage(const ReplicaContext& context,
                                                                Checkpointer& checkpointer) {
  return std::make_unique<ReplicaSnapshotStorage>(context, checkpointer);
}

}  // namespace queen::broker
