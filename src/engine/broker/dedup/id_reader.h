// Collects the entries of a new run from the append rows, or from the logs if those are evicted.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "broker/dedup/run_chain.h"

namespace queen::broker {

// Reads the transaction ids for a new file of the deduplication index, in the order of partition ids and
// offsets. Append rows may be evicted from memory between any two calls. Use it on one thread, without the
// store lock.
class IdReader {
 public:
  // Reads the transaction ids of the messages appended from `run.from_us` until `run.until_us`, except those
  // that are too old to matter for deduplication. All appends of that interval must have been applied. The
  // arguments must outlive the reader.
  IdReader(const ReplicaContext& context, const RunInfo& run)
      : context_(context), run_(run), cutoffs_(id_cutoffs(context)) {}

  // Replaces entries() with the next transaction ids, which may be none. Blocks on the disk, but not while it
  // holds the store's lock. A damaged log record is logged and skipped. Errors: corrupt or unavailable if a
  // log's index cannot be read; unavailable while a record waits for its repair.
  Status read();
  std::span<const IdEntry> entries() const { return entries_; }
  bool done() const { return done_; }

 private:
  // An offset range of the current partition whose rows were evicted from memory, so that only the log has
  // its transaction ids.
  struct Evicted {
    LogId queue;
    std::int64_t since_us = 0;
    std::uint64_t end = 0;  // the offset after the range's last message
  };

  std::optional<Evicted> read_rows();
  std::optional<std::int64_t> needed_since_us(const store::Partition& partition, LogId queue) const;
  bool read_appends(const store::View& view, LogId queue);
  Status read_log(const Evicted& evicted);
  void add(LogId queue, std::uint64_t base_offset, BytesView hashes);
  void move_to(Pid pid);

  const ReplicaContext& context_;
  const RunInfo& run_;
  const IdCutoffs cutoffs_;
  Pid pid_;
  std::int64_t offset_ = 0;  // the next offset to read in pid_
  std::vector<IdEntry> entries_;
  bool done_ = false;
};

}  // namespace queen::broker
