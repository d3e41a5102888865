#include "replica/raft/snapshot/sender.h"

#include <algorithm>

namespace queen::replica {

void SnapshotSender::prepare(NodeId to, EntryIndex index_min,
                             UniqueFunction<void(Result<SnapshotOffer>)> done) {
  release(to);
  const auto outgoing = std::make_shared<Outgoing>();
  outgoing->to = to;
  outgoing->offer.id = parts_.random.next();
  outgoing->directory = outgoing_directory(parts_.directory, outgoing->offer.id);
  outgoing->done = std::move(done);
  outgoing_[to] = outgoing;
  if (auto made = parts_.disk.make_dirs(outgoing->directory); !made) return finish_preparing(outgoing, made);
  parts_.storage.create(
      outgoing->directory, index_min, [this, outgoing](const Result<SnapshotStorage::Position>& position) {
        parts_.executor.post([this, outgoing, position] { on_created(outgoing, position); });
      });
}

void SnapshotSender::on_created(const OutgoingPtr& outgoing,
                                const Result<SnapshotStorage::Position>& position) {
  if (!position) return finish_preparing(outgoing, position.error());
  outgoing->offer.index = position->index;
  outgoing->offer.term = position->term;
  walk_tree(
      parts_.disk, parts_.executor, outgoing->directory,
      [this, outgoing](const TreeEntry& entry) { return add_file(*outgoing, entry); },
      [this, outgoing](Status status) { finish_preparing(outgoing, std::move(status)); });
}

// Divides the file into pieces. Its length is fixed here, although a linked log file may still grow.
Status SnapshotSender::add_file(Outgoing& outgoing, const TreeEntry& entry) {
  if (entry.kind != TreeEntry::Kind::file) return {};
  const auto size = file_bytes(parts_.disk, entry.path);
  if (!size) return size.error();
  outgoing.offer.bytes += *size;
  std::uint64_t offset = 0;
  do {
    const std::uint64_t bytes = std::min<std::uint64_t>(*size - offset, kChunkBytesMax);
    const auto has_room = [bytes](const std::vector<Piece>& chunk) {
      std::uint64_t total = bytes;
      for (const Piece& piece : chunk) total += piece.bytes;
      return chunk.size() < kChunkPiecesMax && total <= kChunkBytesMax;
    };
    if (outgoing.chunks.empty() || !has_room(outgoing.chunks.back())) outgoing.chunks.emplace_back();
    outgoing.chunks.back().push_back({entry.relative, offset, bytes});
    offset += bytes;
  } while (offset < *size);
  return {};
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
  remove_tree(parts_.disk, parts_.executor, outgoing.directory, [this](const Status& removed) {
    if (!removed) parts_.log.warn("snapshot_cleanup_failed", {{"error", removed.error().what}});
  });
}

void SnapshotSender::on_request(NodeId from, std::uint64_t snapshot_id, std::uint64_t chunk_number) {
  SnapshotMessage response{snapshot_id, chunk_number, ChunkRequest{}};
  const auto found = outgoing_.find(from);
  if (found == outgoing_.end() || !found->second->ready || found->second->offer.id != snapshot_id) {
    response.body = ChunkFailure{.released = true, .text = "the snapshot was released"};
  } else if (chunk_number >= found->second->chunks.size()) {
    return;  // the receiver requests ahead without knowing the number of chunks
  } else if (auto chunk = read_chunk(*found->second, chunk_number)) {
    response.body = std::move(*chunk);
  } else {
    response.body = ChunkFailure{.released = false, .text = chunk.error().what};
  }
  parts_.send(from, encode_snapshot_message(response));
}

// A linked log file shrinks when its preallocated zeros or its uncommitted entries are truncated. The missing
// bytes are sent as zeros; the receiver's verification fails if the snapshot needed them.
Result<Chunk> SnapshotSender::read_chunk(const Outgoing& outgoing, std::uint64_t number) {
  Chunk chunk{.last = number + 1 == outgoing.chunks.size(), .pieces = {}};
  for (const Piece& piece : outgoing.chunks[number]) {
    const auto file = parts_.disk.open(outgoing.directory + "/" + piece.path, disk::Open::read);
    if (!file) return file.error();
    Bytes bytes(piece.bytes, '\0');
    if (const auto got = (*file)->pread(piece.offset, bytes); !got) return got.error();
    chunk.pieces.push_back({piece.path, piece.offset, std::move(bytes)});
  }
  return chunk;
}

}  // namespace queen::replica
