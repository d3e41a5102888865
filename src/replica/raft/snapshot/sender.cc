#include "replica/raft/snapshot/sender.h"

namespace queen::replica {

void SnapshotSender::prepare(NodeId to, EntryIndex index_min,
                             UniqueFunction<void(Result<SnapshotOffer>)> done) {
  release(to);
  const std::uint64_t id = parts_.random.next();
  const std::string directory = outgoing_directory(parts_.directory, id);
  const auto outgoing = std::make_shared<Outgoing>(
      Outgoing{to, {.id = id, .index = {}}, ChunkedFiles(parts_.disk, directory), std::move(done)});
  outgoing_[to] = outgoing;
  if (auto made = parts_.disk.make_dirs(directory); !made) return finish_preparing(outgoing, made);
  parts_.storage.create(
      directory, index_min, [this, outgoing](const Result<SnapshotStorage::Position>& position) {
        parts_.executor.post([this, outgoing, position] { on_created(outgoing, position); });
      });
}

void SnapshotSender::on_created(const OutgoingPtr& outgoing,
                                const Result<SnapshotStorage::Position>& position) {
  if (!position) return finish_preparing(outgoing, position.error());
  outgoing->offer.index = position->index;
  outgoing->offer.term = position->term;
  walk_tree(
      parts_.disk, parts_.executor, outgoing->files.directory(),
      [outgoing](const TreeEntry& entry) { return outgoing->files.add(entry); },
      [this, outgoing](Status status) { finish_preparing(outgoing, std::move(status)); });
}

void SnapshotSender::finish_preparing(const OutgoingPtr& outgoing, Status status) {
  auto done = std::move(outgoing->done);
  const auto current = outgoing_.find(outgoing->to);
  if (current == outgoing_.end() || current->second != outgoing) {
    status = Error{Errc::not_found, "the snapshot was released while it was being created"};
  } else if (!status) {
    outgoing_.erase(current);
  }
  if (!status) {
    remove_files(*outgoing);
    return done(std::move(status).error());
  }
  outgoing->ready = true;
  outgoing->offer.bytes = outgoing->files.bytes();
  parts_.log.info("snapshot_created", {{"to", outgoing->to.value},
                                       {"index", outgoing->offer.index.value},
                                       {"term", outgoing->offer.term},
                                       {"bytes", outgoing->offer.bytes}});
  done(outgoing->offer);
}

void SnapshotSender::release(NodeId to) {
  const auto found = outgoing_.find(to);
  if (found == outgoing_.end()) return;
  // One that is not ready is still being written; finish_preparing() removes it.
  if (found->second->ready) remove_files(*found->second);
  outgoing_.erase(found);
}

void SnapshotSender::remove_files(const Outgoing& outgoing) {
  remove_tree(parts_.disk, parts_.executor, outgoing.files.directory(), [this](const Status& removed) {
    if (!removed) parts_.log.warn("snapshot_cleanup_failed", {{"error", removed.error().what}});
  });
}

void SnapshotSender::on_request(NodeId from, std::uint64_t snapshot_id, std::uint64_t chunk_number) {
  SnapshotMessage response{snapshot_id, chunk_number, ChunkRequest{}};
  const auto found = outgoing_.find(from);
  if (found == outgoing_.end() || !found->second->ready || found->second->offer.id != snapshot_id) {
    response.body = ChunkFailure{.released = true, .text = "the snapshot was released"};
  } else if (chunk_number >= found->second->files.chunk_count()) {
    return;  // the receiver requests ahead without knowing the number of chunks
  } else if (auto chunk = found->second->files.read(chunk_number)) {
    response.body = std::move(*chunk);
  } else {
    response.body = ChunkFailure{.released = false, .text = chunk.error().what};
  }
  parts_.send(from, encode_snapshot_message(response));
}

}  // namespace queen::replica
