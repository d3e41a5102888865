#include "qlog/index/index_cache.h"

#include <fmt/format.h>

#include <algorithm>

#include "qlog/format/file_scan.h"

namespace queen::qlog::detail {
namespace {

// Indexes of up to one page are kept on the heap: mapping one would use as much memory, and the number of
// mappings per process is limited.
constexpr std::uint64_t kInMemoryIndexBytesMax = 4096;
constexpr std::uint64_t kInMemoryTotalBytesMax = 64ULL << 20;
// Percentages of vm.max_map_count, the kernel's limit on memory mappings. The index cache leaves the rest for
// the heap and thread stacks.
constexpr std::uint64_t kMapsPct = 80;
constexpr std::uint64_t kWarnPct = 70;

std::uint64_t percent(std::uint64_t of, std::uint64_t pct) {
  return std::max<std::uint64_t>(of / 100 * pct + of % 100 * pct / 100, 1);
}

}  // namespace

Status SealedIndex::verify(std::uint32_t file_id, std::uint64_t file_bytes) {
  const View view(*this);
  const auto header = verify_index_file(view.bytes);
  if (!header) return header.error();
  if (header->file_id != file_id || header->file_bytes != file_bytes)
    return Error{Errc::corrupt, fmt::format("index file: describes file {} of {} bytes", header->file_id,
                                            header->file_bytes)};
  count_ = header->count;
  return {};
}

Result<std::shared_ptr<const SealedIndex>> SealedIndex::from_bytes(Bytes bytes, std::uint32_t file_id,
                                                                   std::uint64_t file_bytes) {
  auto index = std::make_shared<SealedIndex>();
  index->buffer_ = std::move(bytes);
  if (auto done = index->verify(file_id, file_bytes); !done) return std::move(done).error();
  return std::shared_ptr<const SealedIndex>(std::move(index));
}

Result<std::shared_ptr<const SealedIndex>> SealedIndex::from_mapping(std::unique_ptr<disk::Mapping> mapping,
                                                                     std::uint32_t file_id,
                                                                     std::uint64_t file_bytes) {
  auto index = std::make_shared<SealedIndex>();
  index->mapping_ = std::move(mapping);
  if (auto done = index->verify(file_id, file_bytes); !done) return std::move(done).error();
  index->release_pages();
  return std::shared_ptr<const SealedIndex>(std::move(index));
}

IndexResult SealedIndex::find(const IndexQuery& query, std::size_t records_max) const {
  note_search();
  const std::size_t from = partition_point(0, count_, [&](const IndexRecord& record) {
    return record.pid < query.pid ||
           (record.pid == query.pid && !query.satisfied_by(record.end, record.created_at));
  });
  const View view(*this);
  IndexResult result;
  result.conclusive = from > 0 && index_record_at(view.bytes, from - 1).pid == query.pid;
  result.records = records_from(view.bytes, from, query.pid, records_max);
  result.next = from + result.records.size();
  if (!result.records.empty() && result.records.front().base_offset <= query.offset) result.conclusive = true;
  return result;
}

std::vector<IndexRecord> SealedIndex::from(std::size_t from, std::uint64_t pid,
                                           std::size_t records_max) const {
  note_search();
  const View view(*this);
  return records_from(view.bytes, from, pid, records_max);
}

std::vector<IndexRecord> SealedIndex::records_from(BytesView bytes, std::size_t from, std::uint64_t pid,
                                                   std::size_t records_max) const {
  std::vector<IndexRecord> records;
  for (std::size_t i = from; i < count_ && records.size() < records_max; ++i) {
    const IndexRecord record = index_record_at(bytes, i);
    if (record.pid != pid) break;
    records.push_back(record);
  }
  return records;
}

IndexCache::IndexCache(disk::Disk& disk, Logger& log, std::uint64_t maps_limit)
    : disk_(disk),
      log_(log),
      maps_limit_(maps_limit),
      mapped_(percent(maps_limit, kMapsPct)),
      in_memory_(kInMemoryTotalBytesMax) {}

std::shared_ptr<const SealedIndex> IndexCache::find(const FileKey& key) {
  if (auto mapped = mapped_.find(key)) return mapped;
  return in_memory_.find(key);
}

IndexCache::Loaded IndexCache::insert(const FileKey& key, Loaded index) {
  if (!index) return index;
  const std::uint64_t bytes = kIndexHeaderBytes + (*index)->count() * kIndexRecordBytes;
  if (!(*index)->mapped()) return in_memory_.insert(key, std::move(*index), bytes);
  auto kept = mapped_.insert(key, std::move(*index), 1);
  warn_if_near_limit();
  return kept;
}

IndexCache::Loaded IndexCache::map(const FileKey& key, const std::string& path, std::uint64_t file_bytes) {
  auto mapping = disk_.map(path);
  if (!mapping && mapping.error().code == Errc::full) {
    // The process is out of memory mappings. Release the cached ones and retry, then fall back to reading the
    // index into memory.
    mapped_.clear();
    mapping = disk_.map(path);
  }
  if (mapping) return SealedIndex::from_mapping(std::move(*mapping), key.file_id, file_bytes);
  if (mapping.error().code != Errc::full) return std::move(mapping).error();
  auto bytes = disk::read_file(disk_, path, kInMemoryTotalBytesMax);
  if (!bytes) return std::move(bytes).error();
  return SealedIndex::from_bytes(std::move(*bytes), key.file_id, file_bytes);
}

IndexCache::Loaded IndexCache::load(const FileKey& key, const std::string& path, std::uint64_t file_bytes) {
  auto bytes = disk::read_file(disk_, path, kInMemoryIndexBytesMax);
  const bool large = !bytes && bytes.error().code == Errc::invalid;
  if (!bytes && !large) return std::move(bytes).error();
  if (large) return insert(key, map(key, path, file_bytes));
  return insert(key, SealedIndex::from_bytes(std::move(*bytes), key.file_id, file_bytes));
}

IndexCache::Loaded IndexCache::get(const FileKey& key, const std::string& path, std::uint64_t file_bytes,
                                   const OpenRecords& records) {
  if (auto cached = find(key)) return cached;
  auto loaded = load(key, path, file_bytes);
  if (loaded || loaded.error().code == Errc::unavailable) return loaded;
  return rebuild(key, path, file_bytes, records);
}

IndexCache::Loaded IndexCache::rebuild(const FileKey& key, const std::string& path, std::uint64_t file_bytes,
                                       const OpenRecords& records) {
  const MutexLock guard(rebuild_mutex_);
  if (auto made = find(key)) return made;

  auto opened = records();
  if (!opened) return std::move(opened).error();
  const auto index = index_by_scan(**opened, key.file_id, file_bytes);
  if (!index) return index.error();
  ++rebuilt_;
  log_.info("index_rebuilt", {{"path", path}, {"records", index->records.size()}});

  Bytes bytes = encode_index_file(*index);
  if (write(path, bytes))
    if (auto loaded = load(key, path, file_bytes)) return loaded;
  return insert(key, SealedIndex::from_bytes(std::move(bytes), key.file_id, file_bytes));
}

// The file is not synced, because a missing or damaged index is rebuilt from the records.
Status IndexCache::write(const std::string& path, BytesView bytes) {
  const std::string temporary = path + ".tmp";
  const auto file = disk_.open(temporary, disk::Open::create);
  if (!file) return file.error();
  auto done = (*file)->truncate(0);
  if (done) done = (*file)->pwrite(0, bytes);
  if (done) done = disk_.rename(temporary, path);
  if (!done) ignore(disk_.remove_file(temporary), "a leftover is removed at the next open");
  return done;
}

void IndexCache::put(const FileKey& key, const std::string& path, std::uint64_t file_bytes, Bytes bytes) {
  // Drop any cached index of this log file. An earlier attempt to seal the file may have cached one and then
  // failed, and the file may have grown since.
  erase(key);
  const bool written = static_cast<bool>(write(path, bytes));
  // A large index that was written is not cached here. It is mapped from disk on first use.
  if (written && bytes.size() > kInMemoryIndexBytesMax) return;
  put_in_memory(key, file_bytes, std::move(bytes));
}

void IndexCache::put_in_memory(const FileKey& key, std::uint64_t file_bytes, Bytes bytes) {
  ignore(insert(key, SealedIndex::from_bytes(std::move(bytes), key.file_id, file_bytes)),
         "the index is rebuilt on first use");
}

void IndexCache::erase(const FileKey& key) {
  mapped_.erase(key);
  in_memory_.erase(key);
}

void IndexCache::release_idle_pages() const {
  for (const auto& index : mapped_.values()) index->release_pages_if_idle();
}

void IndexCache::count_maps(std::int64_t delta) {
  other_maps_ += delta;
  if (delta > 0) warn_if_near_limit();
}

IndexMaps IndexCache::maps() const {
  return {.mapped = mapped_.cost() + static_cast<std::uint64_t>(other_maps_.load()), .limit = maps_limit_};
}

// Logs a warning, once per process, when the number of mapped index files nears vm.max_map_count.
void IndexCache::warn_if_near_limit() {
  const IndexMaps now = maps();
  if (now.mapped <= percent(now.limit, kWarnPct) || warned_.exchange(true)) return;
  log_.warn("index_maps_near_limit", {{"mapped", now.mapped}, {"vm_max_map_count", now.limit}});
}

}  // namespace queen::qlog::detail
