#include "broker/backup/backups.h"

#include <fmt/format.h>

namespace queen::broker {

class Backups::Source final : public Attachment {
 public:
  Source(Backups& backups, std::size_t group) : backups_(backups), group_(group) {}
  void release(UniqueFunction<void()> done) override { start(backups_.detach(group_), std::move(done)); }

 private:
  Backups& backups_;
  const std::size_t group_;
};

std::unique_ptr<Attachment> Backups::attach(std::size_t group, SnapshotSource& source) {
  parts_.executor->post([this, group, &source] { sources_[group] = &source; });
  return std::make_unique<Source>(*this, group);
}

// Removes the backups of a Raft group whose replica is closing. It waits for backups that are being created
// or removed, because they use the replica's directory.
Task<void> Backups::detach(std::size_t group) {
  constexpr std::int64_t kPollUs = 20'000;

  co_await resume_on(*parts_.executor);
  sources_.erase(group);
  while (true) {
    const auto found = std::ranges::find(open_, group, [](const auto& one) { return one.second->group; });
    if (found == open_.end()) co_return;
    if (found->second->readable) {
      parts_.log.warn("backup_failed", {{"id", found->first}, {"reason", "the replica is being closed"}});
      co_await remove(found->second);
    } else {
      co_await sleep_for(*parts_.executor, kPollUs);
    }
  }
}

Task<RequestResult<Backups::Created>> Backups::create(std::size_t group) {
  co_await resume_on(*parts_.executor);
  if (open_.size() == kOpenMax)
    co_return RequestError{
        ErrorCode::overloaded,
        fmt::format("{} backups of this node are in progress, which is the limit; one whose "
                    "client has gone is released after {} ms",
                    kOpenMax, parts_.idle_us / 1000)};

  const auto backup = std::make_shared<Backup>();
  backup->group = group;
  backup->number = parts_.random.next();
  backup->id = fmt::format("{:016x}", backup->number);
  open_.emplace(backup->id, backup);

  BackupManifest manifest{.started_us = parts_.executor->clock().wall_us(),
                          .tenants = parts_.tenants,
                          .groups = {},
                          .first_group = group};
  auto snapshot = co_await snapshot_group(*backup);
  if (!snapshot) {
    parts_.log.warn("backup_failed", {{"id", backup->id}, {"reason", snapshot.error().error}});
    co_await remove(backup);
    co_return snapshot.error();
  }
  manifest.groups.push_back(std::move(*snapshot));

  parts_.log.info("backup_created",
                  {{"id", backup->id}, {"files", manifest.file_count()}, {"bytes", manifest.bytes()}});
  backup->readable = true;
  backup->last_read_us = parts_.executor->clock().mono_us();
  start(expire_when_idle(backup));
  co_return Created{backup->id, std::move(manifest)};
}

// Creates the snapshot of one Raft group for a backup. It is stored under that group's own directory, because
// it consists of hard links, which cannot cross volumes.
Task<RequestResult<GroupSnapshot>> Backups::snapshot_group(Backup& backup) {
  const std::size_t group = backup.group;
  if (!sources_.contains(group))
    co_return RequestError{ErrorCode::retry,
                           fmt::format("this node is closing its replica of group {}", group)};

  const auto directory =
      replica::outgoing_directory(parts_.tenants.directory_of(parts_.directory, group), backup.number);
  replica::ChunkedFiles& files = backup.files.emplace(parts_.disk, directory);
  if (auto made = parts_.disk.make_dirs(directory); !made) co_return snapshot_error(made.error());
  auto snapshot = co_await return_to(*parts_.executor, sources_.at(group)->create(directory));
  if (!snapshot) co_return snapshot;

  const auto add = [&files](const replica::TreeEntry& entry) { return files.add(entry); };
  const Status listed = co_await completion<Status>(
      [&](auto done) { replica::walk_tree(parts_.disk, *parts_.executor, directory, add, std::move(done)); });
  if (!listed) co_return snapshot_error(listed.error());
  snapshot->files = files.files();
  co_return snapshot;
}

RequestResult<Backups::BackupPtr> Backups::find(const std::string& id) const {
  const auto found = open_.find(id);
  if (found != open_.end() && found->second->readable) return found->second;
  return RequestError{
      ErrorCode::no_such_backup,
      fmt::format("this node has no such backup: it was not read for {} ms, the node has restarted, or {}",
                  parts_.idle_us / 1000,
                  parts_.tenants.placed() ? "the replica has moved" : "a load balancer chose another node")};
}

Task<RequestResult<Bytes>> Backups::read(std::string id, std::uint64_t chunk_number) {
  co_await resume_on(*parts_.executor);
  const auto backup = find(id);
  if (!backup) co_return backup.error();

  const replica::ChunkedFiles& files = *(*backup)->files;
  if (chunk_number >= files.chunk_count())
    co_return RequestError{ErrorCode::bad_request, fmt::format("there is no chunk {}: the backup has {}",
                                                               chunk_number, files.chunk_count())};

  auto chunk = files.read(chunk_number);
  (*backup)->last_read_us = parts_.executor->clock().mono_us();
  if (!chunk) co_return snapshot_error(chunk.error());
  co_return replica::encode_snapshot_message({(*backup)->number, chunk_number, std::move(*chunk)});
}

Task<RequestResult<void>> Backups::release(std::string id) {
  co_await resume_on(*parts_.executor);
  const auto backup = find(id);
  if (!backup) co_return backup.error();
  parts_.log.info("backup_released", {{"id", id}});
  co_await remove(*backup);
  co_return {};
}

Task<void> Backups::expire_when_idle(BackupPtr backup) {
  for (std::int64_t idle_us = 0; idle_us < parts_.idle_us;) {
    co_await sleep_for(*parts_.executor, parts_.idle_us - idle_us);
    if (!backup->readable) co_return;
    idle_us = parts_.executor->clock().mono_us() - backup->last_read_us;
  }
  parts_.log.warn("backup_expired", {{"id", backup->id}, {"idle_ms", parts_.idle_us / 1000}});
  co_await remove(backup);
}

// Deletes the files of a backup. It counts against the limit of kOpenMax open backups until all its files are
// gone.
Task<void> Backups::remove(BackupPtr backup) {
  backup->readable = false;
  if (backup->files) {
    const Status removed = co_await completion<Status>([&](auto done) {
      replica::remove_tree(parts_.disk, *parts_.executor, backup->files->directory(), std::move(done));
    });
    if (!removed) parts_.log.warn("snapshot_cleanup_failed", {{"error", removed.error().what}});
  }
  open_.erase(backup->id);
}

}  // namespace queen::broker
