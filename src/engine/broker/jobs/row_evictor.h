// Keeps the append rows within their memory budget. When the rows approach the budget, every replica adds
// their ids to its id index. When they exceed it, the leader evicts the older half of the rows.
#pragma once

#include <functional>

#include "broker/dedup/id_index.h"
#include "broker/pipeline/submit.h"

namespace queen::broker {

class RowEvictor {
 public:
  // The functions through which a RowEvictor uses its replica. All are thread-safe.
  struct Host {
    Submit submit;
    std::function<bool()> leading;
    std::function<EntryIndex()> durable;  // returns the index of the last durable checkpoint
    std::function<bool()> memory_pressure, storage_full;
  };
  // The referenced objects must outlive the evictor.
  RowEvictor(const ReplicaContext& context, IdIndex& index, Host host)
      : context_(context), index_(index), host_(std::move(host)) {}

  Task<void> run(Job& job);

 private:
  // Relates a time to a log index: every batch that was appended before `time_us` is in the entries up to
  // `index`.
  struct Mark {
    EntryIndex index;
    std::int64_t time_us = 0;
  };

  Result<bool> update_index();
  void advance_marks();
  std::uint64_t budget() const;
  std::uint64_t counted_bytes();
  Task<bool> evict(Job& job);

  const ReplicaContext context_;
  IdIndex& index_;
  const Host host_;
  // A recently applied log index and its time. Once a checkpoint includes that index, every batch appended
  // before that time is checkpointed, and `durable_us_` advances.
  Mark next_mark_;
  // Every batch that was appended before this time is included in a checkpoint.
  std::int64_t durable_us_ = 0;
  // The next eviction drops from memory the metadata and transaction ids of the batches appended before this
  // time; 0 = not chosen yet.
  std::int64_t older_half_us_ = 0;
  // True if the rows of appended batches were near their memory budget at the last check.
  bool was_due_ = false;
  // The bytes of append metadata that the last eviction had to leave in memory. They do not count against the
  // memory budget that triggers evictions.
  std::uint64_t held_bytes_ = 0;
  std::int64_t held_at_us_ = 0;      // The monotonic time at which `held_bytes_` was measured.
  std::int64_t maintain_at_us_ = 0;  // The monotonic time of the next maintenance of the deduplication index.
};

}  // namespace queen::broker
