// A ring of the appends that were applied last, so that consumers that keep up do not read the log.
//
// Nothing is ever invalidated: an applied entry is never truncated, and neither a pid nor an offset is
// reused. The planner decides which messages still exist when it claims them.
#pragma once

#include <array>
#include <deque>
#include <span>

#include "base/async/executor.h"
#include "base/mutex.h"
#include "broker/response.h"
#include "machine/commands/pop.h"
#include "qlog/queue_logs.h"
#include "query/message.h"

namespace queen::broker {

// Returns for how many messages a reader of `claims` should reserve room: all, up to a limit.
std::size_t expected_messages(std::span<const machine::PopClaim> claims);

// An in-memory cache of the appends that were applied last. Thread-safe; never waits for the disk.
class RecentMessages {
 public:
  // Cached appends are dropped after one to two of these periods, so that an idle replica holds no memory for
  // them.
  static constexpr std::int64_t kKeepUs = 2'000'000;
  // The most that one copy() returns. It bounds the time for which a pop holds the lock and an HTTP thread.
  static constexpr std::size_t kCopyBytesMax = 1 << 20;

  // A copy of the cached appends for some of the offset ranges that a pop has leased. It shares no memory
  // with the cache. Not thread-safe.
  class Copy {
   public:
    std::size_t claims() const { return claims_; }  // the number of leased ranges that were copied
    std::size_t bytes() const { return buffer_ ? buffer_->size() : 0; }
    // Adds the partition's messages at offsets `first`..`last` to the empty `out`, up to about `bytes_max`.
    // Their views point into buffer(). Returns false, and leaves `out` empty, if the messages were not copied
    // or cannot be decoded.
    bool read(Pid pid, std::uint64_t first, std::uint64_t last, std::uint64_t bytes_max,
              query::Messages& out) const;
    std::shared_ptr<const Bytes> buffer() const { return buffer_; }  // null if no message was copied

   private:
    friend RecentMessages;
    struct Append {
      Pid pid;
      std::uint64_t base_offset;
      std::int64_t created_at;
      std::uint32_t count, stored_bytes;
      std::uint32_t decompressed_bytes;  // 0 unless the append is compressed
    };
    struct Part {
      Append append;
      BytesView frames;
    };
    bool decompress();

    // The copied appends. Those of one leased range are adjacent and in offset order.
    std::vector<Part> parts_;
    std::shared_ptr<Bytes> buffer_;
    std::size_t claims_ = 0;
  };

  // `bytes_max` limits the memory of the cache, including its index; with 0, nothing is cached. `timers` must
  // be stopped before this is destroyed.
  RecentMessages(std::uint64_t bytes_max, Executor& timers);

  // Copies the message records of an applied entry into the cache. It skips records above 256 KiB or an
  // eighth of `bytes_max`, and stored Kafka batches, because Kafka's consumers do not read from this cache.
  void add(std::span<const qlog::MessageToWrite> records);
  // Copies the messages of each leased offset range that is completely in the cache, as far as kCopyBytesMax
  // allows.
  Copy copy(std::span<const machine::PopClaim> claims) const;
  std::uint64_t bytes() const;

 private:
  using Append = Copy::Append;
  // One set of the message cache's index. The index is set-associative by partition id and offset, so that a
  // search has one address to prefetch and dropping old appends costs nothing. A full set loses its oldest
  // key, and that append is then read from the log.
  struct alignas(64) Set {
    static constexpr std::size_t kWays = 8;
    // The set's entries, newest first; 0 = free. Each has the position of an append in the cache, followed by
    // 8 bits of the hash of its partition id and offset.
    std::array<std::uint64_t, kWays> keys{};
  };
  struct Block {
    // A sequence of records, each an Append struct followed by the append's stored bytes. Never reallocated.
    Bytes records;
    std::int64_t written_mono_us = 0;
  };

  static Copy::Part part_at(const char* record);
  std::size_t set_of(std::uint64_t hash) const REQUIRES(mutex_);
  void each_candidate(Pid pid, std::uint64_t offset, const auto& visit) const REQUIRES(mutex_);
  void prefetch(std::span<const machine::PopClaim> claims) const REQUIRES(mutex_);
  std::optional<Copy::Part> find(Pid pid, std::uint64_t offset) const REQUIRES(mutex_);
  std::optional<std::size_t> find_claim(const machine::PopClaim& claim, std::size_t bytes_max,
                                        std::vector<Copy::Part>& parts) const REQUIRES(mutex_);
  void insert(const Append& append, BytesView stored, std::int64_t now_us) REQUIRES(mutex_);
  void insert_sections(const qlog::MessageToWrite& record, std::int64_t now_us) REQUIRES(mutex_);
  Block take_oldest() REQUIRES(mutex_);
  std::uint64_t used_bytes() const REQUIRES(mutex_);
  void schedule_expiry() REQUIRES(mutex_);

  const std::uint64_t bytes_max_;
  const std::size_t block_bytes_;
  Executor& timers_;
  mutable Mutex mutex_;
  std::deque<Block> blocks_ GUARDED_BY(mutex_);  // the buffers that hold the cached appends, oldest first
  // The number of the oldest buffer in `blocks_`. The position of a cached append consists of its buffer's
  // number and its byte offset in that buffer.
  std::uint64_t first_block_ GUARDED_BY(mutex_) = 1;
  // Finds a cached append by partition and offset. Empty while nothing is cached.
  std::vector<Set> index_ GUARDED_BY(mutex_);
  bool expiry_scheduled_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::broker
