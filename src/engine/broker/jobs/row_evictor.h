// Keeps the append rows within their memory budget. When the rows approach the budget, every replica adds
// their ids to its id index. When they exceed it, the leader evicts the older half of the rows.
#pragma once

#include <functional>

#include "broker/dedup/id_index.h"
#include "broker/pipeline/submit.h"

namespace queen::broker {

class RowEvictor {
 public:
  // All are thread-safe.
  struct Host {
    Submit submit;
    std::function<bool()> leading;
    std::function<EntryIndex()> durable;  // the last checkpoint
    std::function<bool()> memory_pressure, storage_full;
  };
  // The referenced objects must outlive the evictor.
  RowEvictor(const ReplicaContext& context, IdIndex& index, Host host)
      : context_(context), index_(index), host_(std::move(host)) {}

  Task<void> run(Job& job);

 private:
  // A point of the applied state: every append created before `time_us` is in the entries up to `index`.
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
  Mark next_mark_;                   // becomes `durable_us_` once a checkpoint includes it
  std::int64_t durable_us_ = 0;      // the time of the last mark that a checkpoint includes
  std::int64_t older_half_us_ = 0;   // the rows created before this time are evicted next; 0 = now
  bool was_due_ = false;             // the rows were near their budget at the last check
  std::uint64_t held_bytes_ = 0;     // rows that could not be evicted, which the budget does not count
  std::int64_t held_at_us_ = 0;      // monotonic; when `held_bytes_` was measured
  std::int64_t maintain_at_us_ = 0;  // monotonic
};

}  // namespace queen::broker
