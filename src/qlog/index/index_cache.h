// Caches the indexes of sealed files, with limits on the number of mappings and on heap bytes.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <mutex>
#include <string>

#include "base/log.h"
#include "disk/disk.h"
#include "qlog/index/sealed_index.h"
#include "qlog/read/lru_cache.h"

namespace queen::qlog::detail {

struct IndexMaps {
  std::uint64_t mapped = 0;  // index and directory files mapped now
  std::uint64_t limit = 0;   // vm.max_map_count
};

// Thread-safe. rebuild_mutex_ is held across I/O, but only while an index is rebuilt.
class IndexCache {
 public:
  using OpenRecords = std::function<Result<std::shared_ptr<disk::File>>()>;

  // `maps_limit`: vm.max_map_count of the process. `disk` and `log` outlive the cache.
  IndexCache(disk::Disk& disk, Logger& log, std::uint64_t maps_limit);

  // Returns the index at `path` for a sealed file of size `file_bytes`. A missing or invalid index is rebuilt
  // from the records. Errors: corrupt (the records are damaged), unavailable.
  Result<std::shared_ptr<const SealedIndex>> get(const FileKey& key, const std::string& path,
                                                 std::uint64_t file_bytes, const OpenRecords& records);
  // Writes a new index to `path`. Keeps it in memory if it is small or the write fails.
  void put(const FileKey& key, const std::string& path, std::uint64_t file_bytes, Bytes bytes);
  // Caches an encoded index in memory without writing it.
  void put_in_memory(const FileKey& key, std::uint64_t file_bytes, Bytes bytes);
  void erase(const FileKey& key);

  // Releases the pages of indexes that were not searched since the previous call.
  void release_idle_pages() const;

  // Adjusts the count of mappings held outside the cache, which are the directory files.
  void count_maps(std::int64_t delta);
  IndexMaps maps() const;
  // Returns the number of indexes that this cache has rebuilt.
  std::uint64_t rebuilt() const { return rebuilt_.load(); }

 private:
  using Loaded = Result<std::shared_ptr<const SealedIndex>>;

  std::shared_ptr<const SealedIndex> find(const FileKey& key);
  Loaded load(const FileKey& key, const std::string& path, std::uint64_t file_bytes);
  Loaded map(const FileKey& key, const std::string& path, std::uint64_t file_bytes);
  Loaded rebuild(const FileKey& key, const std::string& path, std::uint64_t file_bytes,
                 const OpenRecords& records);
  std::shared_ptr<const SealedIndex> insert(const FileKey& key, std::shared_ptr<const SealedIndex> index,
                                            std::uint64_t bytes);
  Status write(const std::string& path, BytesView bytes);
  void warn_if_near_limit();

  disk::Disk& disk_;
  Logger& log_;
  const std::uint64_t maps_limit_;
  LruCache<const SealedIndex> mapped_;     // cost: 1 each
  LruCache<const SealedIndex> in_memory_;  // cost: bytes
  std::atomic<std::int64_t> other_maps_{0};
  std::atomic<bool> warned_{false};
  std::atomic<std::uint64_t> rebuilt_{0};
  std::mutex rebuild_mutex_;  // concurrent rebuilds could share a temporary file name
};

}  // namespace queen::qlog::detail
