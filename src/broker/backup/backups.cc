#include "broker/backup/backups.h"

#include <fmt/format.h>

namespace queen::broker {

void Backups::create(Callback<Created> done) {
  parts_.executor->post([this, then = std::move(done)]() mutable { begin(std::move(then)); });
}

void Backups::read(std::string id, std::uint64_t chunk_number, Callback<Bytes> done) {
  parts_.executor->post([this, key = std::move(id), chunk_number, then = std::move(done)]() mutable {
    then(read_chunk(key, chunk_number));
  });
}

void Backups::release(std::string id, Callback<void> done) {
  parts_.executor->post([this, key = std::move(id), then = std::move(done)]() mutable {
    const auto backup = find(key);
    if (!backup) return then(tl::unexpected(backup.error()));
    parts_.log.info("backup_released", {{"id", key}});
    remove(*backup, [reply = std::move(then)]() mutable { reply({}); });
  });
}

void Backups::begin(Callback<Created> done) {
  if (open_.size() == kOpenMax)
    return done(tl::unexpected(RequestError{
        "overloaded", fmt::format("{} backups of this node are in progress, which is the limit; one whose "
                                  "client has gone is released after QUEEN_BACKUP_IDLE_MS ({})",
                                  kOpenMax, parts_.idle_us / 1000)}));
  const auto backup = std::make_shared<Backup>();
  backup->number = parts_.random.next();
  backup->id = fmt::format("{:016x}", backup->number);
  backup->manifest = {parts_.executor->clock().wall_us(), parts_.tenants, {}};
  backup->created = std::move(done);
  open_.emplace(backup->id, backup);
  snapshot_next_group(backup);
}

// Each snapshot is in the directory of its group, because a hard link cannot leave its volume.
void Backups::snapshot_next_group(const BackupPtr& backup) {
  const std::size_t group = backup->groups.size();
  if (group == parts_.sources.size()) return publish(backup);
  const auto directory =
      replica::outgoing_directory(group_directory(parts_.directory, group), backup->number);
  backup->groups.emplace_back(parts_.disk, directory);
  if (auto made = parts_.disk.make_dirs(directory); !made) return fail(backup, snapshot_error(made.error()));
  parts_.sources[group]->create(directory, [this, backup](const RequestResult<GroupSnapshot>& snapshot) {
    parts_.executor->post([this, backup, snapshot] {
      if (!snapshot) return fail(backup, snapshot.error());
      list_files(backup, *snapshot);
    });
  });
}

void Backups::list_files(const BackupPtr& backup, GroupSnapshot snapshot) {
  backup->manifest.groups.push_back(std::move(snapshot));
  replica::walk_tree(
      parts_.disk, *parts_.executor, backup->groups.back().directory(),
      [backup](const replica::TreeEntry& entry) { return backup->groups.back().add(entry); },
      [this, backup](const Status& listed) {
        if (!listed) return fail(backup, snapshot_error(listed.error()));
        backup->manifest.groups.back().files = backup->groups.back().files();
        snapshot_next_group(backup);
      });
}

void Backups::publish(const BackupPtr& backup) {
  parts_.log.info(
      "backup_created",
      {{"id", backup->id}, {"files", backup->manifest.file_count()}, {"bytes", backup->manifest.bytes()}});
  backup->readable = true;
  backup->last_read_us = parts_.executor->clock().mono_us();
  std::exchange(backup->created, nullptr)(Created{backup->id, std::move(backup->manifest)});
  expire_if_idle(backup);
}

void Backups::fail(const BackupPtr& backup, RequestError error) {
  parts_.log.warn("backup_failed", {{"id", backup->id}, {"reason", error.error}});
  remove(backup, [backup, cause = std::move(error)] { backup->created(tl::unexpected(cause)); });
}

RequestResult<Backups::BackupPtr> Backups::find(const std::string& id) const {
  const auto found = open_.find(id);
  if (found != open_.end() && found->second->readable) return found->second;
  return tl::unexpected(RequestError{
      "no_such_backup",
      fmt::format("this node has no such backup: it was not read for QUEEN_BACKUP_IDLE_MS ({}), the node has "
                  "restarted, or a load balancer chose another node",
                  parts_.idle_us / 1000)});
}

RequestResult<Bytes> Backups::read_chunk(const std::string& id, std::uint64_t chunk_number) {
  const auto backup = find(id);
  if (!backup) return tl::unexpected(backup.error());
  std::uint64_t first = 0;
  for (const replica::ChunkedFiles& files : (*backup)->groups) {
    if (chunk_number - first >= files.chunk_count()) {
      first += files.chunk_count();
      continue;
    }
    auto chunk = files.read(chunk_number - first);
    (*backup)->last_read_us = parts_.executor->clock().mono_us();
    if (!chunk) return tl::unexpected(snapshot_error(chunk.error()));
    return replica::encode_snapshot_message({(*backup)->number, chunk_number, std::move(*chunk)});
  }
  return tl::unexpected(RequestError{
      "bad_request", fmt::format("there is no chunk {}: the backup has {}", chunk_number, first)});
}

void Backups::expire_if_idle(const BackupPtr& backup) {
  if (!backup->readable) return;
  const std::int64_t expires_us = backup->last_read_us + parts_.idle_us;
  if (parts_.executor->clock().mono_us() < expires_us)
    return parts_.executor->post_at(expires_us, [this, backup] { expire_if_idle(backup); });
  parts_.log.warn("backup_expired", {{"id", backup->id}, {"idle_ms", parts_.idle_us / 1000}});
  remove(backup, [] {});
}

// The backup counts against kOpenMax until the files of its last group are gone.
void Backups::remove(const BackupPtr& backup, UniqueFunction<void()> done) {
  backup->readable = false;
  if (backup->groups.empty()) {
    open_.erase(backup->id);
    return done();
  }
  replica::remove_tree(parts_.disk, *parts_.executor, backup->groups.back().directory(),
                       [this, backup, then = std::move(done)](const Status& removed) mutable {
                         if (!removed)
                           parts_.log.warn("snapshot_cleanup_failed", {{"error", removed.error().what}});
                         backup->groups.pop_back();
                         remove(backup, std::move(then));
                       });
}

}  // namespace queen::broker
