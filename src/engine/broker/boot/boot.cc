#include "broker/boot/boot.h"

#include <fmt/format.h>

#include <algorithm>

#include "broker/boot/store_check.h"
#include "broker/directory_lock.h"
#include "broker/sequencer/disk_limit.h"
#include "broker/sequencer/log_routing.h"
#include "disk/paths.h"
#include "machine/apply/apply.h"
#include "machine/model/row_lookup.h"
#include "machine/model/tenant_rows.h"
#include "replica/histories/history_store.h"
#include "replica/raft/apply_skip.h"
#include "replica/raft/discard.h"
#include "replica/raft/snapshot/snapshots.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/schema/tables.h"

namespace queen::broker {
namespace {

using store::Keyspace;

constexpr std::uint64_t kBootBytesMin = 8ULL << 20;
// The most threads that load the checkpoint. Only one thread at a time adds rows to the store, so more would
// only wait.
constexpr unsigned kLoadThreadsMax = 8;

Error boot_error(std::string text) {
  return Error{Errc::corrupt, std::move(text)};
}

// Returns the error for a data directory that cannot be used although its data is intact. It is not
// Errc::corrupt, which would show the operator advice on repairing damage.
Error unusable_directory(std::string text) {
  return Error{Errc::invalid, std::move(text)};
}

// If the volume is nearly full, frees the disk space that the node has set aside for emergencies. Without
// free space, opening the checkpoint would fail, because LMDB cannot write its lock file.
void release_reserve_if_full(const Settings& settings, disk::Disk& disk, const Logger& log) {
  const auto use = disk.volume(settings.directory);
  if (use && use->free_bytes < kBootBytesMin)
    DiskReserve(disk, settings.directory, settings.reserve_bytes, log).release();
}

// Logs a warning if `directory` is on a kind of file system whose locks, syncs or renames may be unreliable,
// because durability depends on them.
void warn_of_file_system(const std::string& directory, disk::Disk& disk, Logger log) {
  const std::string kind = disk.unreliable_file_system(directory);
  if (kind.empty()) return;
  log.warn("DATA_DIRECTORY_ON_A_DOUBTFUL_FILE_SYSTEM",
           {{"directory", directory},
            {"file_system", kind},
            {"reason", "fsync and file locks may be unreliable there; use a local file system"}});
}

// Checks that a single node is not started on the data directory of a cluster member. Errors: invalid
// (`directory` has Raft state), unavailable.
Status check_owner(const std::string& directory, disk::Disk& disk) {
  const auto state = disk.exists(directory + "/raft/state.json");
  if (!state) return state.error();
  if (!*state) return {};
  return unusable_directory(
      fmt::format("{} was written by the cluster replicator (it holds raft/state.json): start it with "
                  "QUEEN_RAFT_REPLICATOR=raft (openraft is another name of it), or use an empty directory",
                  directory));
}

Error tenant_cannot_move(const Settings& settings, const std::string& tenant) {
  return {Errc::invalid,
          fmt::format("QUEEN_TENANT_GROUPS moves tenant {} to another group, but it has data in "
                      "{}: restore the previous value",
                      tenant, settings.directory)};
}

// Keeps a change of QUEEN_TENANT_GROUPS from hiding a tenant's data. Checks that no tenant in
// Settings::moved_tenants has rows in `store` or occurs in an entry that is not applied yet. Errors: invalid
// (such a tenant has data here; the text is for the operator), corrupt, unavailable.
Status check_moved_tenants(const Settings& settings, const store::View& store, qlog::QueueLogs& logs) {
  for (const std::string& tenant : settings.moved_tenants)
    if (machine::tenant_has_rows(store, tenant)) return tenant_cannot_move(settings, tenant);
  // Only a cluster node has unapplied log entries at this point. An entry that creates a row for a tenant
  // contains the tenant's id, so it is enough to search the bytes of each entry for that id.
  if (!settings.raft || settings.moved_tenants.empty()) return {};
  return logs.replay([&settings](const qlog::RecoveredEntry& recovered) -> Status {
    for (const std::string& tenant : settings.moved_tenants)
      if (recovered.entry.find(tenant) != Bytes::npos) return tenant_cannot_move(settings, tenant);
    return {};
  });
}

}  // namespace

Result<qlog::DurableState> durable_state(const store::Store& store) {
  qlog::DurableState out;
  const auto number = [&](std::string_view name) {
    return machine::detail::meta_number(store, name, 0).value_or(0);
  };
  out.durable_index = number(store::kMetaDurableIndex);
  out.qlog_durable_index = number(store::kMetaQlogDurableIndex);

  bool valid = true;
  store.scan(Keyspace::meta, store::kMetaQlogTailPrefix, {}, [&](BytesView key, BytesView value) {
    const auto log = store::meta_log_id(store::kMetaQlogTailPrefix, key);
    const auto tail = store::decode_meta_u64(value);
    valid = valid && log && tail;
    if (valid) out.tails[*log] = *tail;
    return valid;
  });
  store.scan(Keyspace::meta, store::kMetaQlogFilesPrefix, {}, [&](BytesView key, BytesView value) {
    const auto log = store::meta_log_id(store::kMetaQlogFilesPrefix, key);
    auto files = store::decode_meta_u32_list(value);
    valid = valid && log && files;
    if (valid) out.files[*log] = std::move(*files);
    return valid;
  });
  if (const auto bytes = store.get(Keyspace::meta, store::kMetaQlogLayout)) {
    const auto numbers = store::decode_meta_u32_list(*bytes);
    valid = valid && numbers && numbers->size() == 2;
    if (valid) out.layout = qlog::Layout{.shards = (*numbers)[0], .lanes = (*numbers)[1]};
  }
  if (!valid)
    return boot_error("store keyspace meta: a qlog_layout, qlog_tail or qlog_files row does not parse");

  const auto applied = number(store::kMetaAppliedIndex);
  if (applied != out.durable_index) {
    return boot_error(fmt::format("store keyspace meta: applied_index {} and durable_index {} disagree",
                                  applied, out.durable_index));
  }
  return out;
}

Status check_version(const store::Store& store) {
  const auto bytes = store.get(Keyspace::meta, store::kMetaClusterVersion);
  if (!bytes) return {};
  const auto found = store::decode_meta_u64(*bytes);
  if (!found) return boot_error("store keyspace meta: cluster_version does not parse");

  if (*found < machine::kDataVersionMin)
    return unusable_directory(
        fmt::format("the store has data version {} and this build reads none below {}: {}", *found,
                    machine::kDataVersionMin, machine::kOldDataAdvice));
  if (*found <= machine::kDataVersion) return {};
  return unusable_directory(
      fmt::format("the store has data version {} and this build supports {}: start the build that wrote "
                  "it, or a newer one",
                  *found, machine::kDataVersion));
}

namespace {

Status replay(OpenedStorage& opened, CrashPoints* crash_points, Clock& clock,
              const std::function<void(double)>& progress, Logger log) {
  const auto& report = opened.logs->recovery();
  std::uint64_t done = 0;
  std::int64_t logged_at = clock.mono_us();

  auto status = opened.logs->replay([&](const qlog::RecoveredEntry& recovered) -> Status {
    auto entry = machine::decode_entry(recovered.entry);
    if (!entry)
      return boot_error(
          fmt::format("entry {} cannot be replayed: {}", recovered.index.value, entry.error().what));
    auto applied = machine::apply_entry(*opened.store, recovered.index, recovered.term, *entry, crash_points);
    if (!applied)
      return boot_error(
          fmt::format("entry {} cannot be replayed: {}", recovered.index.value, applied.error().what));

    ++done;
    const double fraction =
        static_cast<double>(done) / static_cast<double>(std::max<std::uint64_t>(report.entries_to_replay, 1));
    if (progress) progress(fraction);
    if (clock.mono_us() - logged_at >= 5'000'000) {
      logged_at = clock.mono_us();
      log.info("replaying", {{"index", recovered.index.value},
                             {"of", report.last_index},
                             {"percent", static_cast<int>(fraction * 100)}});
    }
    return {};
  });
  if (!status) return status;

  const auto applied = machine::applied_index(*opened.store).value;
  if (applied == report.last_index) return {};
  return boot_error(fmt::format("replay ended at entry {}, the logs at {}", applied, report.last_index));
}

// Marks the data with this build's version, so that older builds reject it from now on. A new directory has
// no version yet.
Status upgrade_version(store::Store& store) {
  if (auto known = check_version(store); !known) return known;
  const Bytes ours = store::encode_meta_u64(machine::kDataVersion);
  if (store.get(Keyspace::meta, store::kMetaClusterVersion) != ours)
    store.put(Keyspace::meta, store::kMetaClusterVersion, ours);
  return {};
}

Result<bool> has_checkpoint(const Settings& settings) {
  const std::string directory = settings.directory + "/store";
  return settings.checkpoint_home != nullptr ? settings.checkpoint_home->exists(directory)
                                             : store::checkpoint_exists(directory);
}

Status load_store(const Settings& settings, OpenedStorage& opened, Clock& clock, const Logger& log) {
  auto checkpoint = open_checkpoint(settings, settings.directory + "/store", log);
  if (!checkpoint) return std::move(checkpoint).error();
  opened.checkpoint = std::move(*checkpoint);

  const store::RowVersionCheck versions(settings.directory + "/store/data.mdb");
  ThreadPool threads("queen-load", std::clamp(std::thread::hardware_concurrency(), 1U, kLoadThreadsMax));
  // Load the checkpoint without the thread pool if the caller supplies the executors, as the simulator does.
  // Everything may then run on this one thread, which must not block on others.
  Pool* const pool = settings.executors == nullptr ? &threads : nullptr;
  if (auto loaded = opened.checkpoint->load(*opened.store, versions, pool); !loaded) return loaded;
  if (settings.store_verify) {
    if (auto verified = verify_store(*opened.store, *opened.checkpoint, clock, log); !verified)
      return verified;
  }

  auto durable = durable_state(*opened.store);
  if (!durable) return std::move(durable).error();
  opened.durable = std::move(*durable);
  return {};
}

// Records in a row of the store how queues and partitions are spread over logs (the numbers of shards and
// lanes). The files that also hold these numbers have no checksum, so later boots check them against this
// row.
void record_layout(OpenedStorage& opened) {
  if (opened.durable.layout) return;
  const auto& layout = opened.logs->layout();
  const auto store_lock = opened.store->write_lock();
  opened.store->put(Keyspace::meta, store::kMetaQlogLayout,
                    store::encode_meta_u32_list({layout.shards, layout.lanes}));
}

// Writes an empty checkpoint before any log record exists, so that a missing checkpoint file can later only
// mean that it was deleted.
Status create_store(const Settings& settings, OpenedStorage& opened, const Logger& log) {
  if (!opened.checkpoint) {
    auto checkpoint = open_checkpoint(settings, settings.directory + "/store", log);
    if (!checkpoint) return std::move(checkpoint).error();
    opened.checkpoint = std::move(*checkpoint);
  }
  return opened.checkpoint->write(opened.store->take_delta());
}

// Opens and recovers the logs. A missing checkpoint file is created only after the logs have been found
// complete, so that a boot that is refused leaves no empty checkpoint behind.
Status open_logs(const Settings& settings, const qlog::Options& options, OpenedStorage& opened,
                 disk::Disk& disk, qlog::ParallelRunner& runner, const Logger& log) {
  auto logs = qlog::QueueLogs::open(disk, runner, options, opened.durable, appends_of_entry(), log);
  if (!logs) return std::move(logs).error();
  opened.logs = std::move(*logs);
  opened.last = EntryIndex{opened.logs->recovery().last_index};
  record_layout(opened);
  return opened.durable.store_missing ? create_store(settings, opened, log) : Status{};
}

Status open_store(const Settings& settings, OpenedStorage& opened, Clock& clock, const Logger& log) {
  const auto existed = has_checkpoint(settings);
  if (!existed) return existed.error();

  using store::Store;
  opened.store = std::make_unique<Store>(
      settings.store_verify_reads ? store::VerifyReads::yes : store::VerifyReads::no, settings.store_bounds);
  if (*existed) {
    if (auto loaded = load_store(settings, opened, clock, log); !loaded) return loaded;
  }
  opened.durable.store_missing = !*existed || opened.checkpoint->fresh();

  // A single node raises the data version at once. In a cluster the leader raises it, once every node has
  // been upgraded.
  return settings.raft ? check_version(*opened.store) : upgrade_version(*opened.store);
}

Result<replica::SavedState> claim_for_raft(const replica::RaftDirectory& directory,
                                           const OpenedStorage& opened, Random& random) {
  const auto logs = directory.disk.list(directory.path + "/qlog");
  if (!logs && logs.error().code != Errc::not_found) return logs.error();
  const bool has_logs = logs && std::ranges::any_of(*logs, &disk::DirEntry::directory);
  const bool has_data = has_logs || opened.durable.durable_index > 0;
  return replica::claim_directory(directory, has_data ? replica::HasData::yes : replica::HasData::no, random);
}

// Opens the logs with `open`, and replaces the entries that QUEEN_RAFT_APPLY_SKIP names with skip markers,
// which have no effect. After each rewrite the logs are opened again, because the results of their recovery
// are out of date.
Status open_and_skip(const replica::RaftDirectory& directory, OpenedStorage& opened,
                     const std::function<Status()>& open) {
  for (;;) {
    if (auto done = open(); !done) return done;
    const auto rewritten = replica::skip_entries(directory, *opened.store, *opened.logs);
    if (!rewritten) return rewritten.error();
    if (*rewritten == replica::LogRewritten::no) return {};
    if (auto closed = std::exchange(opened.logs, nullptr)->close(); !closed) return closed;
  }
}

// Does what must precede the loading of the checkpoint. A cluster member sets aside a copy that a recovery
// has displaced, installs a snapshot that it has received, or discards its data to make room for one. A
// single node removes the snapshots that unfinished backups have left.
Status prepare_directory(const Settings& settings, disk::Disk& disk, Random* random, const Logger& log) {
  if (!settings.raft) {
    if (auto owned = check_owner(settings.directory, disk); !owned) return owned;
    replica::remove_snapshots(disk, settings.directory, log);
    return {};
  }

  if (replica::HistoryStore* histories = settings.raft->histories) {
    Status done = histories->prepare_boot(settings.raft->group, settings.directory);
    // lock_directory() has created store/, which moves with a copy that is set aside.
    const std::string store = settings.directory + "/store";
    if (done && !disk.exists(store).value_or(false)) {
      done = disk.make_dirs(store);
      if (done) done = disk.sync_dir(settings.directory);
    }
    if (!done) return done;
  }
  Status installed = replica::install_snapshot(disk, settings.directory, log, settings.crash_points);
  if (!installed) return installed;
  return replica::discard_if_requested({disk, settings.directory, *settings.raft, log}, *random);
}

void log_recovery(const OpenedStorage& opened, std::int64_t took_us, Logger& log) {
  const auto& report = opened.logs->recovery();
  log.info("recovered", {{"applied", machine::applied_index(*opened.store).value},
                         {"durable", opened.durable.durable_index},
                         {"replayed", opened.raft ? 0 : report.entries_to_replay},
                         {"truncated", report.entries_truncated},
                         {"logs", report.logs},
                         {"files", report.files},
                         {"scanned_bytes", report.bytes_scanned},
                         {"ms", took_us / 1000}});
}

}  // namespace

qlog::Options log_options(const Settings& settings, Clock& clock) {
  qlog::Options options = settings.logs;
  options.directory = settings.directory + "/qlog";
  options.cut_directory = settings.directory + "/cut";
  options.clock = &clock;
  options.crash_points = settings.crash_points;
  return options;
}

Result<std::unique_ptr<store::CheckpointFile>> open_checkpoint(const Settings& settings,
                                                               const std::string& directory,
                                                               const Logger& log) {
  if (settings.checkpoint_home != nullptr) return settings.checkpoint_home->open(directory);
  return store::open_lmdb_checkpoint(directory, /*map_bytes=*/0, log);
}

Result<OpenedStorage> open_store_only(const Settings& settings, disk::Disk& disk, Clock& clock,
                                      const Logger& log) {
  OpenedStorage opened;
  auto lock = lock_directory(settings.directory, disk);
  if (!lock) return std::move(lock).error();
  opened.lock = std::move(*lock);
  if (auto done = open_store(settings, opened, clock, log); !done) return std::move(done).error();
  return opened;
}

Result<OpenedStorage> open_directory(const Settings& settings, disk::Disk& disk, qlog::ParallelRunner& runner,
                                     Clock& clock, const std::function<void(double)>& progress, Logger log,
                                     Random* random) {
  OpenedStorage opened;
  auto lock = lock_directory(settings.directory, disk);
  if (!lock) return std::move(lock).error();
  release_reserve_if_full(settings, disk, log);
  warn_of_file_system(settings.directory, disk, log);
  opened.lock = std::move(*lock);
  if (auto prepared = prepare_directory(settings, disk, random, log); !prepared) return prepared.error();

  const std::int64_t started = clock.mono_us();
  if (auto done = open_store(settings, opened, clock, log); !done) return std::move(done).error();
  if (settings.raft) {
    const replica::RaftDirectory directory{disk, settings.directory, *settings.raft, log.with_target("raft")};
    auto state = claim_for_raft(directory, opened, *random);
    if (!state) return state.error();

    const bool was_in_doubt = state->hard.doubt.term != 0;
    const auto options =
        replica::member_log_options(directory, *state, *opened.store, log_options(settings, clock));
    const auto open = [&] { return open_logs(settings, options, opened, disk, runner, log); };
    if (auto done = open_and_skip(directory, opened, open); !done) return std::move(done).error();

    auto raft = replica::recover_raft(directory, *state, *opened.store, *opened.logs, clock);
    if (!raft) return std::move(raft).error();
    if (!was_in_doubt) raft->sole_cut = opened.logs->recovery().cut;
    opened.last = raft->log.last;
    opened.raft = std::move(*raft);
  } else {
    if (auto done = open_logs(settings, log_options(settings, clock), opened, disk, runner, log); !done)
      return std::move(done).error();
    if (auto done = replay(opened, settings.crash_points, clock, progress, log); !done)
      return std::move(done).error();
  }

  if (auto empty = check_moved_tenants(settings, *opened.store, *opened.logs); !empty)
    return std::move(empty).error();
  log_recovery(opened, clock.mono_us() - started, log);
  return opened;
}

}  // namespace queen::broker
