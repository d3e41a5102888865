// The history of a queue with readBeyondRetention: the messages that have left the log and are in its lake.
// See docs/internals/history.md.
#pragma once

#include <atomic>

#include "query/history/lake_reader.h"
#include "store/typed/rows.h"

namespace queen::store {
class SharedStore;
}

namespace queen::query {

// A partition that has offsets below its log, as this node has applied it.
struct PartitionHistory {
  Pid pid;
  store::Partition row;
  std::string tenant, queue, sink;
  bool encrypted = false;      // the queue is
  LakeRange range;             // all of them, until the caller narrows it
  std::int64_t newest_us = 0;  // none of them is later

  // Returns false if no message in the range is at or after `since_us`.
  bool may_have(std::int64_t since_us) const { return std::max(range.times.from, since_us) <= newest_us; }
  // Narrows the range to the offsets `first`..`last`.
  PartitionHistory only(std::uint64_t first, std::uint64_t last) const;
};

// Thread-safe. Methods take the store's read lock. Tasks borrow their arguments, may end on the reader's
// thread, which must not block, and have the errors of LakeReader.
class History {
 public:
  explicit History(const store::SharedStore& store) : store_(store) {}

  // Until this call, reads fail. `reader` must outlive the broker's threads.
  void attach(LakeReader& reader) { reader_ = &reader; }
  RequestResult<std::string> sink_of(const std::string& tenant, const std::string& queue) const;
  // Fails with lake_not_maintained if the log has messages that `sink` has skipped, which retention would
  // take out of the history unnoticed. It may visit every partition before it first waits.
  Task<RequestResult<void>> check_nothing_skipped(std::string tenant, std::string queue,
                                                  std::string sink) const;

  bool enabled(const std::string& tenant, const std::string& queue) const;
  // Return nullopt unless the partition has a history.
  std::optional<PartitionHistory> of(Pid pid) const;
  std::optional<PartitionHistory> of(const std::string& tenant, const std::string& queue,
                                     std::string_view partition) const;

  // As in LakeReader, but the partitions may be of several queues.
  Task<std::vector<RequestResult<LakeMessages>>> read(std::span<const PartitionHistory> partitions,
                                                      std::uint64_t bytes_max) const;
  Task<RequestResult<LakeMessages>> read(PartitionHistory partition) const;
  // Returns the first message at or after `since_us`, or the offset at which the log starts.
  Task<RequestResult<LakeOffset>> find(PartitionHistory partition, std::int64_t since_us) const;
  // These two concern the whole queue of `any`.
  Task<RequestResult<LakeStep>> scan(const PartitionHistory& any, LakePosition position) const;
  Task<RequestResult<void>> visit_newest(const PartitionHistory& any, TimeSpan times,
                                         LakeReader::Visit visit) const;

 private:
  RequestResult<LakeSource> source_of(const PartitionHistory& partition) const;

  const store::SharedStore& store_;
  std::atomic<LakeReader*> reader_ = nullptr;
};

}  // namespace queen::query
