// Reads without a lease, and the long polls that wait for the next append to a queue.
#pragma once

#include <map>
#include <set>

#include "base/mutex.h"
#include "broker/consume/pop_waiters.h"
#include "broker/pipeline/submitter.h"
#include "broker/query/state/queue_names.h"
#include "broker/query/state/state_reads.h"
#include "broker/read/reader.h"

namespace queen::broker {

class Queries final : public QueryService {
 public:
  // The arguments outlive it.
  Queries(const Submitter& submitter, const Reader& reader, History& history)
      : submitter_(submitter), reader_(reader), history_(history) {}

  Task<RequestResult<FetchResults>> read(const std::string& tenant, std::span<const FetchEntry> entries,
                                         const FetchLimits& limits) override {
    return reader_.read(tenant, entries, limits, on_readers_);
  }
  Task<RequestResult<std::vector<OffsetEntryResponse>>> offsets(
      const std::string& tenant, std::span<const OffsetEntry> entries) override;
  RequestResult<FetchResults> fetch(const std::string& tenant, std::span<const FetchEntry> entries) override {
    return reader_.fetch(tenant, entries, {.log_only = true});
  }
  ChangedResponse changed(const std::string& tenant, std::span<const ChangedEntry> entries) override;
  History* history() override { return &history_; }
  const StateReads& state() const override { return state_; }
  WaitId on_append(const std::string& tenant, std::vector<std::string> queues,
                   UniqueFunction<void()> wake) override;
  WaitId on_partition_append(const std::string& tenant, std::span<const FetchEntry> entries,
                             UniqueFunction<void()> wake) override;
  void cancel_wait(WaitId id) override { take_wait(id); }
  Task<RequestResult<void>> barrier() override { return submitter_.barrier(); }
  void post(UniqueFunction<void()> work) override {
    submitter_.node().threads.readers->post(std::move(work));
  }

  // Run the on_append() callbacks of one queue, of the partitions of `records`, or of all.
  void wake(const QueueName& name);
  void wake_partitions(std::span<const qlog::MessageToWrite> records);
  void wake_all();

 private:
  struct Wait {
    std::string tenant;
    std::vector<std::string> queues;
    UniqueFunction<void()> wake;
    std::vector<Pid> partitions{};
  };
  ChangedEntryResponse changed_one(const std::string& tenant, const ChangedEntry& entry);
  WaitId add_wait(Wait wait);
  UniqueFunction<void()> take_wait(WaitId id);

  const Submitter& submitter_;
  const Reader& reader_;
  History& history_;
  const store::SharedStore& store_ = submitter_.node().store;
  const Resume on_readers_{[this](UniqueFunction<void()> work) { post(std::move(work)); }};
  QueueNames queue_names_;
  const StateReads state_{store_, &queue_names_};
  Mutex mutex_;
  WaitId last_wait_ GUARDED_BY(mutex_) = 0;
  std::map<WaitId, Wait> waits_ GUARDED_BY(mutex_);
  std::map<QueueName, std::set<WaitId>> waits_by_queue_ GUARDED_BY(mutex_);
  std::set<std::pair<Pid, WaitId>> waits_by_partition_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
