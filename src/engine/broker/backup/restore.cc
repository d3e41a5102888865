// A restore records the directory's new owner by appending one more log entry, so the store is still derived
// from the log alone. For a cluster that is a membership entry of a new term. For a single node it is a blank
// entry of term 0.
#include "broker/backup/restore.h"

#include <fmt/format.h>

#include "broker/boot/boot.h"
#include "broker/cluster/snapshot_storage.h"
#include "config/address.h"
#include "machine/apply/apply.h"
#include "machine/model/control_entry.h"
#include "machine/model/erasures.h"
#include "query/log_time.h"
#include "replica/raft/log/entries.h"

namespace queen::broker {
namespace {

class GroupRestore {
 public:
  GroupRestore(const RestoreParts& parts, std::string directory) : parts_(parts) {
    settings_.directory = std::move(directory);
    settings_.checkpoint_home = parts.checkpoint_home;
    // Create no log files in advance, because the restore appends only one entry.
    settings_.logs.precreate = false;
  }

  Status open(const GroupSnapshot& snapshot) {
    auto verified = verify_snapshot({settings_, parts_.disk, parts_.clock, parts_.log}, settings_.directory,
                                    {snapshot.index, snapshot.term});
    if (!verified) return verified;
    auto opened = open_directory(settings_, parts_.disk, runner_, parts_.clock, nullptr, parts_.log);
    if (!opened) return std::move(opened).error();
    storage_ = std::move(*opened);
    return {};
  }

  Status become_single_node() { return append_last(*replica::make_blank_entry(next_index(), 0, now_us())); }

  // Makes the restored directory the only voter of a new cluster. The cluster id is random, so messages from
  // the members of the old cluster, or of another restore, are refused.
  Status become_first_member(const replica::Peer& peer, std::size_t group) {
    const auto raft_address = config::add_to_port(peer.raft_address, group);
    if (!raft_address)
      return Error{Errc::invalid,
                   fmt::format("the port of {} is too high for Raft group {}", peer.raft_address, group)};

    const auto terms = machine::applied_terms(*storage_.store);
    if (!terms) return terms.error();
    const std::uint64_t term = terms->empty() ? 1 : terms->back().term + 1;
    const EntryIndex index = next_index();
    const replica::SavedState state{peer.id, parts_.random.next() | 1, {term, peer.id, index}};
    const replica::Member self{peer.id, true, *raft_address, peer.http_address, state.directory_id};
    const replica::Membership membership{index,
                                         parts_.random.next() | 1,
                                         machine::kDataVersion,
                                         {self},
                                         qlog::marker_from(parts_.random.secret())};

    Status done = append_last(*replica::make_membership_entry(membership, term, now_us()));
    if (done) done = parts_.disk.make_dirs(settings_.directory + "/raft");
    if (done) done = replica::save_state(parts_.disk, settings_.directory, state);
    // Tell Raft that its log has been dropped up to the membership entry just appended, so that it never
    // reads the earlier entries, some of which may have term 0. New members load a snapshot instead.
    return done ? replica::save_purged(parts_.disk, settings_.directory, index) : done;
  }

 private:
  EntryIndex next_index() const { return EntryIndex{storage_.last.value + 1}; }
  std::int64_t now_us() const { return query::log_time_us(*storage_.store, parts_.clock); }

  // Writes and applies `entry`, writes a checkpoint and closes the logs.
  Status append_last(const replica::LogEntry& entry) {
    const qlog::EntryToWrite record = entry.to_write();
    const auto written = storage_.logs->write_group({&record, 1});
    if (!written) return written.error();
    if (auto synced = storage_.logs->sync(*written); !synced) return synced;

    const auto decoded = machine::decode_entry(entry.entry);
    if (!decoded) return decoded.error();
    if (auto applied = machine::apply_entry(*storage_.store, entry.index, entry.term, *decoded); !applied)
      return std::move(applied).error();

    store::kFlags.put(*storage_.store, machine::kRestoredAtFlag, store::encode_i64_row(entry.now_us));
    // The Checkpointer needs executors, but stopped ones suffice: finish() writes the checkpoint on the
    // calling thread.
    ThreadExecutor stopped("queen-restore", parts_.clock);
    stopped.stop();
    Checkpointer checkpointer(*storage_.store, *storage_.checkpoint, *storage_.logs, stopped, stopped,
                              nullptr, parts_.log);
    checkpointer.start(storage_.last);
    checkpointer.applied(entry.index, entry.touched, entry.bytes);
    if (auto finished = checkpointer.finish(); !finished) return finished;
    return storage_.logs->close();
  }

  const RestoreParts& parts_;
  Settings settings_;
  qlog::InlineRunner runner_;
  OpenedStorage storage_;
};

Status sync_directories(disk::Disk& disk, const std::string& root) {
  auto synced = replica::walk_tree(disk, root, [&disk](const replica::TreeEntry& entry) {
    return entry.kind == replica::TreeEntry::Kind::directory_end ? disk.sync_dir(entry.path) : Status();
  });
  return synced ? disk.sync_dir(root) : synced;
}

}  // namespace

Status make_data_directory(const RestoreParts& parts, const std::string& directory,
                           const BackupManifest& manifest, const std::optional<replica::Peer>& first_member) {
  for (std::size_t group = 0; group < manifest.groups.size(); ++group) {
    GroupRestore restore(parts, manifest.tenants.directory_of(directory, group));
    if (auto opened = restore.open(manifest.groups[group]); !opened) return opened;
    auto owned =
        first_member ? restore.become_first_member(*first_member, group) : restore.become_single_node();
    if (!owned) return owned;
  }
  if (manifest.groups.size() > 1) {
    if (auto saved = save_tenant_groups(parts.disk, directory, manifest.tenants); !saved) return saved;
  }
  return sync_directories(parts.disk, directory);
}

}  // namespace queen::broker
