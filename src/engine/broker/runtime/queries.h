// Reads without a lease, and the long polls that wait for the next append to a partition.
#pragma once

#include <map>
#include <set>

#include "base/mutex.h"
#include "broker/consume/wake_ups.h"
#include "broker/pipeline/submitter.h"
#include "broker/query_service.h"
#include "query/read/reader.h"
#include "query/state/queue_names.h"
#include "query/state/state_reads.h"

namespace queen::broker {

class Queries final : public QueryService {
 public:
  // The arguments must outlive this object.
  Queries(const Submitter& submitter, const query::Reader& reader, query::History& history)
      : submitter_(submitter), reader_(reader), history_(history) {}

  Task<RequestResult<query::FetchResults>> read(const std::string& tenant,
                                                std::span<const query::FetchEntry> entries,
                                                const query::FetchLimits& limits) override {
    return reader_.read(tenant, entries, limits, on_readers_);
  }
  Task<RequestResult<std::vector<query::OffsetEntryResponse>>> offsets(
      const std::string& tenant, std::span<const query::OffsetEntry> entries) override;
  RequestResult<query::FetchResults> fetch(const std::string& tenant,
                                           std::span<const query::FetchEntry> entries) override {
    return reader_.fetch(tenant, entries, {.log_only = true});
  }
  RequestResult<query::AppendsRead> read_appends(const std::string& tenant, query::AppendsRequest request,
                                                 query::VisitAppend visit) override {
    return reader_.read_appends(tenant, std::move(request), visit);
  }
  ChangedResponse changed(const std::string& tenant, std::span<const ChangedEntry> entries) override;
  query::History* history() override { return &history_; }
  const query::StateReads& state() const override { return state_; }
  WaitId on_partition_append(const std::string& tenant, std::span<const query::FetchEntry> entries,
                             UniqueFunction<void()> wake) override;
  void cancel_wait(WaitId id) override { take_wait(id); }
  Task<RequestResult<void>> barrier() override { return submitter_.barrier(); }
  void post(UniqueFunction<void()> work) override {
    submitter_.context().threads.readers->post(std::move(work));
  }

  // wake() runs the callbacks that wait for an append to the partitions or queues named in `wake_ups`.
  // wake_all() runs all waiting callbacks.
  void wake(std::span<const WakeUp> wake_ups);
  void wake_all();
  bool has_waits() const;

 private:
  struct Wait {
    std::vector<PartitionKey> partitions;
    UniqueFunction<void()> wake;
  };
  ChangedEntryResponse changed_one(const std::string& tenant, const ChangedEntry& entry);
  void locate(std::span<ChangedPartition> partitions, std::uint64_t queue_id, std::int64_t time_us) const;
  UniqueFunction<void()> take_wait(WaitId id);

  const Submitter& submitter_;
  const query::Reader& reader_;
  query::History& history_;
  const store::SharedStore& store_ = submitter_.context().store;
  const query::Resume on_readers_{[this](UniqueFunction<void()> work) { post(std::move(work)); }};
  query::QueueNames queue_names_;
  const query::StateReads state_{store_, &queue_names_};
  mutable Mutex mutex_;
  WaitId last_wait_ GUARDED_BY(mutex_) = 0;
  std::map<WaitId, Wait> waits_ GUARDED_BY(mutex_);
  std::set<std::pair<PartitionKey, WaitId>> waits_by_partition_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
