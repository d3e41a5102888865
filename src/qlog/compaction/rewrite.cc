#include "qlog/compaction/rewrite.h"

#include "qlog/format/paths.h"
#include "qlog/read/record_read.h"

namespace queen::qlog::detail {
namespace {

// The copy is synced in chunks, so that the writer's syncs never queue behind a whole file of dirty pages.
constexpr std::size_t kPieceBytes = 4ULL << 20;

std::string copy_path(const SharedState& shared, LogId log, std::uint32_t file_id) {
  return compact_path(shared.options.directory, log, file_id);
}

// Appends records to the copy and builds its index.
class Copier {
 public:
  Copier(disk::File& to, IndexFile& index) : to_(to), index_(index) {}

  Status put(BytesView bytes) {
    buffer_.append(bytes);
    return buffer_.size() < kPieceBytes ? Status{} : flush();
  }
  Status put_record(const IndexRecord& at, BytesView bytes) {
    index_.records.push_back(at);
    index_.records.back().position = written_ + buffer_.size();
    return put(bytes);
  }
  Status flush() {
    if (auto done = to_.pwrite(written_, buffer_); !done) return done;
    written_ += buffer_.size();
    index_.file_bytes = written_;
    buffer_.clear();
    return to_.sync();
  }

 private:
  disk::File& to_;
  IndexFile& index_;
  Bytes buffer_;
  std::uint64_t written_ = 0;
};

Status copy_records(SharedState& shared, const FileKey& from, const std::vector<IndexRecord>& live,
                    const std::function<bool()>& should_continue, Copier& copier) {
  for (const auto& at : live) {
    if (!should_continue()) return Error{Errc::unavailable, "cancelled because the node is stopping"};
    const auto read = read_record(shared, from, at);
    if (!read) return report_if_corrupt(shared, from, at, read.error());
    if (auto done = copier.put_record(at, *read->buffer); !done) return done;
  }
  return copier.flush();
}

}  // namespace

Result<Rewrite> copy_live(SharedState& shared, LogId log, const SealedFile& file,
                          const std::vector<IndexRecord>& live,
                          const std::function<bool()>& should_continue) {
  const std::string path = copy_path(shared, log, file.id);
  auto opened = shared.disk.open(path, disk::Open::create);
  if (!opened) return std::move(opened).error();
  IndexFile index{.file_id = file.id, .file_bytes = 0, .records = {}};
  index.records.reserve(live.size());
  Copier copier(**opened, index);
  FileHeader header{file.id, file.first_seq, shared.file_version, kFileHeaderBytes};
  for (const IndexRecord& record : live) header.sealed_bytes += record.length;
  auto done = (*opened)->truncate(0);
  if (done) done = copier.put(encode_file_header(header));
  if (done) done = copy_records(shared, {log, file.id, file.generation}, live, should_continue, copier);
  if (!done) {
    ignore(shared.disk.remove_file(path), "a leftover is removed at the next open");
    return std::move(done).error();
  }
  sort_records(index.records);
  SealedFile fresh = file;
  fresh.bytes = index.file_bytes;
  fresh.generation = shared.next_generation();
  return Rewrite{
      .log = log, .old = file, .fresh = fresh, .file = std::move(*opened), .index = encode_index_file(index)};
}

bool publish_copy(SharedState& shared, Log& log, const Rewrite& rewrite) {
  const std::unique_lock log_lock(log.log_lock(), std::try_to_lock);
  if (!log_lock) return false;
  shared.pin(log.key_of(rewrite.fresh), rewrite.file);
  log.replace(rewrite.fresh, rewrite.index);
  return true;
}

Status rename_copy(SharedState& shared, const Rewrite& rewrite) {
  const std::string& root = shared.options.directory;
  const std::uint32_t id = rewrite.old.id;
  // If this fails, the old index no longer matches the file and is rebuilt on first use.
  ignore(disk::replace_file(shared.disk, index_path(root, rewrite.log, id), rewrite.index),
         "the index is rebuilt on demand");
  auto done = shared.disk.rename(copy_path(shared, rewrite.log, id), record_file(root, rewrite.log, id));
  if (!done) return done;
  shared.files.insert({rewrite.log, id, rewrite.fresh.generation}, rewrite.file, 1);
  shared.pin({}, nullptr);
  // Drop the in-memory index; from now on it is loaded from disk.
  shared.indexes.erase({rewrite.log, id, rewrite.fresh.generation});
  // If this fails, a crash may restore the old file, which holds a superset of the records.
  return shared.disk.sync_dir(log_directory(root, rewrite.log));
}

}  // namespace queen::qlog::detail
