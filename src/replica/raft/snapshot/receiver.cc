#include "replica/raft/snapshot/receiver.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"

namespace queen::replica {
namespace {

constexpr std::uint64_t kFetchWindowChunks = 4;  // requested and not yet written
constexpr std::int64_t kFetchTickUs = 250'000;
constexpr std::uint32_t kFetchRetryTicksMin = 2, kFetchRetryTicksMax = 16;
constexpr std::uint32_t kFetchIdleTicksMax = 60;

}  // namespace

void SnapshotReceiver::fetch(NodeId from, const SnapshotOffer& offer, Done done) {
  if (fetch_) return done(Error{Errc::busy, "another snapshot is being fetched"});
  fetch_ = std::make_unique<Fetch>();
  fetch_->from = from;
  fetch_->offer = offer;
  fetch_->staged = {.staging_id = parts_.random.next(), .index = offer.index, .term = offer.term};
  fetch_->directory = staging_directory(parts_.directory, fetch_->staged.staging_id);
  fetch_->retry_ticks = kFetchRetryTicksMin;
  fetch_->done = std::move(done);
  if (auto begun = begin_staging(); !begun) return fail(std::move(begun).error());
  for (std::uint64_t number = 0; number < kFetchWindowChunks; ++number) request(number);
  schedule_tick();
}

Status SnapshotReceiver::begin_staging() {
  const auto volume = parts_.disk.volume(parts_.directory);
  if (!volume) return volume.error();
  if (fetch_->offer.bytes > volume->free_bytes)
    return Error{Errc::full, fmt::format("the snapshot needs {} bytes, and the volume of {} has {} free",
                                         fetch_->offer.bytes, parts_.directory, volume->free_bytes)};
  fetch_->writer.emplace(parts_.disk, fetch_->directory, fetch_->offer.bytes);
  return parts_.disk.make_dirs(fetch_->directory);
}

void SnapshotReceiver::request(std::uint64_t chunk_number) {
  parts_.send(fetch_->from, encode_snapshot_message({fetch_->offer.id, chunk_number, ChunkRequest{}}));
}

void SnapshotReceiver::schedule_tick() {
  parts_.executor.post_after(kFetchTickUs, [this, staging_id = fetch_->staged.staging_id] {
    if (fetch_ && fetch_->writer && fetch_->staged.staging_id == staging_id) tick();
  });
}

void SnapshotReceiver::tick() {
  if (++fetch_->idle_ticks > kFetchIdleTicksMax)
    return fail({Errc::unavailable, fmt::format("node {} sent no snapshot data for {} s", fetch_->from.value,
                                                kFetchIdleTicksMax * kFetchTickUs / 1'000'000)});
  // The chunk may only be late, and duplicates would congest a slow link: repeat one request, and back off.
  if (++fetch_->waited_ticks >= fetch_->retry_ticks) {
    request(fetch_->next_chunk);
    fetch_->waited_ticks = 0;
    fetch_->retry_ticks = std::min(2 * fetch_->retry_ticks, kFetchRetryTicksMax);
  }
  schedule_tick();
}

void SnapshotReceiver::on_response(NodeId from, SnapshotMessage message) {
  if (!fetch_ || !fetch_->writer || from != fetch_->from || message.snapshot_id != fetch_->offer.id) return;
  if (auto* chunk = std::get_if<Chunk>(&message.body))
    return on_chunk(message.chunk_number, std::move(*chunk));
  const auto& failure = std::get<ChunkFailure>(message.body);
  fail({failure.released ? Errc::not_found : Errc::unavailable,
        fmt::format("node {} cannot send the snapshot: {}", from.value, to_valid_utf8(failure.text))});
}

void SnapshotReceiver::on_chunk(std::uint64_t number, Chunk&& chunk) {
  Fetch& fetch = *fetch_;
  // A duplicate postpones the next repeated request too, because the link is still busy.
  const bool prompt = std::exchange(fetch.waited_ticks, 0) == 0;
  if (number < fetch.next_chunk || number >= fetch.next_chunk + kFetchWindowChunks) return;
  if (!fetch.early.try_emplace(number, std::move(chunk)).second) return;
  if (prompt) fetch.retry_ticks = kFetchRetryTicksMin;
  fetch.idle_ticks = 0;
  while (auto next = fetch.early.extract(fetch.next_chunk)) {
    if (auto written = write_chunk(next.mapped()); !written) return fail(std::move(written).error());
    if (next.mapped().last) return verify();
    request(fetch.next_chunk++ + kFetchWindowChunks);
  }
}

Status SnapshotReceiver::write_chunk(const Chunk& chunk) {
  for (const FilePiece& piece : chunk.pieces)
    if (auto written = fetch_->writer->write(piece); !written) return written;
  return chunk.last ? fetch_->writer->finish() : Status();
}

// Verification may change the directory, so it is synced and measured afterwards.
void SnapshotReceiver::verify() {
  fetch_->writer.reset();
  auto verified = parts_.storage.verify(fetch_->directory, {fetch_->offer.index, fetch_->offer.term});
  if (!verified) return fail(std::move(verified).error());
  walk_tree(
      parts_.disk, parts_.executor, fetch_->directory,
      [this](const TreeEntry& entry) { return sync_and_count(entry); },
      [this](Status status) { finish(std::move(status)); });
}

Status SnapshotReceiver::sync_and_count(const TreeEntry& entry) {
  if (entry.kind == TreeEntry::Kind::directory_begin) return {};
  if (entry.kind == TreeEntry::Kind::directory_end) return parts_.disk.sync_dir(entry.path);
  const auto size = file_bytes(parts_.disk, entry.path);
  if (!size) return size.error();
  ++fetch_->staged.files;
  fetch_->staged.bytes += *size;
  return {};
}

void SnapshotReceiver::finish(Status status) {
  for (const auto& directory : {fetch_->directory, snapshots_directory(parts_.directory), parts_.directory})
    if (status) status = parts_.disk.sync_dir(directory);
  if (!status) return fail(std::move(status).error());
  reach_point(parts_.crash_points, CrashPoint::snapshot_staged);
  const auto fetch = std::move(fetch_);
  parts_.log.info("snapshot_staged", {{"from", fetch->from.value},
                                      {"index", fetch->staged.index.value},
                                      {"files", fetch->staged.files},
                                      {"bytes", fetch->staged.bytes}});
  fetch->done(fetch->staged);
}

void SnapshotReceiver::fail(Error error) {
  fetch_->writer.reset();
  remove_tree(parts_.disk, parts_.executor, fetch_->directory,
              [this, cause = std::move(error)](const Status& removed) {
                if (!removed) parts_.log.warn("snapshot_cleanup_failed", {{"error", removed.error().what}});
                const auto fetch = std::move(fetch_);
                fetch->done(cause);
              });
}

void SnapshotReceiver::discard(const StagedSnapshot& staged) {
  remove_tree(parts_.disk, parts_.executor, staging_directory(parts_.directory, staged.staging_id),
              [this](const Status& removed) {
                if (!removed) parts_.log.warn("snapshot_cleanup_failed", {{"error", removed.error().what}});
              });
}

}  // namespace queen::replica
