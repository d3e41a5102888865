// A run: an immutable file with the sorted keys of the transaction ids that were appended in an interval of
// log time. Bytes: docs/formats/dedup-index.md.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/result.h"
#include "disk/disk.h"

namespace queen::broker {

// A blocked Bloom filter over 64-bit keys: a key sets one bit in each of the eight words of one cache line
// (Putze, Sanders and Singler, "Cache-, Hash- and Space-Efficient Bloom Filters", 2007).
// Keys must be uniform in their low 58 bits. Not thread-safe.
class IdFilter {
 public:
  // Creates a Bloom filter without memory, for which may_contain() is always true.
  IdFilter() = default;
  // Creates an empty Bloom filter of about `bytes`, and of at least one cache line.
  explicit IdFilter(std::uint64_t bytes);

  void add(std::uint64_t key);
  bool may_contain(std::uint64_t key) const;
  void prefetch(std::uint64_t key) const { __builtin_prefetch(blocks_.data() + block_of(key)); }
  std::uint64_t bytes() const { return blocks_.size() * sizeof(Block); }

 private:
  struct alignas(64) Block {
    std::array<std::uint64_t, 8> words{};
  };
  // Returns the Bloom filter's block (cache line) for a key. Uses bits 26 to 57, so that ascending keys with
  // the same top bits are added in memory order.
  std::size_t block_of(std::uint64_t key) const { return ((key << 6 >> 32) * blocks_.size()) >> 32; }

  std::vector<Block> blocks_;
};

// The low 16 bits of a queue id. Each entry of the deduplication index has one, which selects the queue's
// deduplication window and so decides how long the entry is kept.
using QueueTag = std::uint16_t;

struct IdEntry {
  static constexpr unsigned kOffsetBits = 48;
  std::uint64_t key = 0;  // a hash of the partition id and the transaction id
  // Packs the low 16 bits of the queue's id (its QueueTag) above the 48 bits of the message's offset.
  std::uint64_t place = 0;

  static IdEntry of(std::uint64_t key, QueueTag tag, std::uint64_t offset);
  QueueTag tag() const { return static_cast<QueueTag>(place >> kOffsetBits); }
  std::uint64_t offset() const { return place & ((std::uint64_t{1} << kOffsetBits) - 1); }
};

struct RunInfo {
  std::uint64_t seed = 0;                  // the seed of the hash that turns transaction ids into keys
  std::int64_t from_us = 0, until_us = 0;  // the file covers the appends created in [from_us, until_us)
  std::uint64_t salt = 0;                  // the seed of the page checksums; differs between files
  // The number of entries in the file for each QueueTag (the low bits of a queue id).
  std::map<QueueTag, std::uint64_t> counts = {};
  // The first keys of evenly spaced pages of the file. They are kept in memory, and narrow a search to the
  // pages between two of them.
  std::vector<std::uint64_t> fences = {};
};

// One sorted, immutable file of the deduplication index. It stays open, so it can be read after it was
// removed. Thread-safe. Reads block and verify checksums. Errors: corrupt, unavailable.
class IdRun {
 public:
  static Result<std::shared_ptr<const IdRun>> open(disk::Disk& disk, const std::string& path);

  const std::string& path() const { return path_; }
  const RunInfo& info() const { return info_; }
  std::uint64_t entries() const { return entries_; }

 private:
  friend class RunCursor;
  IdRun() = default;
  // The state of a search for a key. The first page whose last key is at least that key is in [low, high],
  // and the key is in [low_key, high_key].
  struct PageRange {
    std::uint64_t low, high, low_key, high_key;
  };
  PageRange range_of(std::uint64_t key) const;
  // Replaces `out` with the entries of up to `count` pages.
  Status read_pages(std::uint64_t first, std::uint64_t count, std::vector<IdEntry>& out) const;

  std::string path_;
  std::unique_ptr<disk::File> file_;
  RunInfo info_;
  std::uint64_t entries_ = 0, pages_ = 0;
};
// Files of the deduplication index. They are shared between the index and the lookups that are in progress.
using IdRuns = std::vector<std::shared_ptr<const IdRun>>;

// Reads a file of the deduplication index in ascending order of keys. `run` must outlive the cursor.
class RunCursor {
 public:
  // Starts at the first entry whose key is at least `key`. Usually reads one page to find it.
  explicit RunCursor(const IdRun& run, std::uint64_t key = 0);

  // Returns false once the cursor has passed the last entry, and after a read error.
  bool valid() const { return next_ < entries_.size(); }
  const IdEntry& entry() const { return entries_[next_]; }
  void advance() {
    if (++next_ == entries_.size()) load(next_page_, kPagesPerRead);
  }
  const Status& status() const { return status_; }

 private:
  static constexpr std::uint64_t kPagesPerRead = 16;
  void load(std::uint64_t page, std::uint64_t count);
  void seek(std::uint64_t key);

  const IdRun* run_;
  std::vector<IdEntry> entries_;
  std::size_t next_ = 0;
  std::uint64_t next_page_ = 0;
  Status status_;
};

// Writes a file of the deduplication index. Calls block. Errors: full, unavailable; the file is then left for
// the caller to remove.
class RunWriter {
 public:
  RunWriter(disk::Disk& disk, const std::string& path, RunInfo info);

  // Appends an entry, whose key must not be below the previous one. A write error is returned later, by
  // finish().
  void add(const IdEntry& entry);
  // The contents of the file are durable on return.
  Status finish();

 private:
  void add_fence(std::uint64_t page, std::uint64_t key);
  void close_page();
  void write_buffer();

  RunInfo info_;
  Result<std::unique_ptr<disk::File>> file_;  // holds the first error instead of the file once a write fails
  std::vector<std::uint64_t> counts_;         // the number of entries written, indexed by QueueTag
  Bytes buffer_;
  std::uint64_t entries_ = 0, written_bytes_ = 0;
};

}  // namespace queen::broker
