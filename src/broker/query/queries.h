// Reads without a lease, and the long polls that wait for the next append to a queue.
#pragma once

#include <map>
#include <mutex>
#include <set>

#include "broker/consume/pop_waiters.h"
#include "broker/pipeline/submitter.h"
#include "broker/query/state/queue_names.h"
#include "broker/query/state/state_reads.h"
#include "broker/read/reader.h"

namespace queen::broker {

class Queries final : public QueryService {
 public:
  // The arguments outlive it.
  Queries(const Submitter& submitter, const PayloadDecryptor& decryptor, History& history)
      : submitter_(submitter), decryptor_(decryptor), history_(history) {}

  RequestResult<std::vector<FetchEntryResponse>> fetch(const std::string& tenant,
                                                       std::span<const FetchEntry> entries) override;
  RequestResult<std::vector<OffsetEntryResponse>> offsets(const std::string& tenant,
                                                          std::span<const OffsetEntry> entries) override;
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
  struct PartitionBounds {
    Pid pid;
    std::uint64_t queue_id = 0;
    std::uint64_t log_start = 0, end = 0;  // end exclusive
    Uuid id;
    bool has_history = false;
  };
  bool queue_exists(const store::View& view, const std::string& tenant, const std::string& queue) const;
  std::optional<PartitionBounds> bounds_of(const store::View& view, const std::string& tenant,
                                           const std::string& queue, const std::string& partition) const;
  // Fills in the bounds and messages of the partition `at`.
  RequestResult<void> fetch_one(const FetchEntry& entry, const std::optional<PartitionBounds>& at,
                                FetchEntryResponse& response);
  RequestResult<OffsetEntryResponse> offset_of(const std::string& tenant, const OffsetEntry& entry);
  ChangedEntryResponse changed_one(const std::string& tenant, const ChangedEntry& entry);
  WaitId add_wait(Wait wait);
  UniqueFunction<void()> take_wait(WaitId id);

  const Submitter& submitter_;
  const PayloadDecryptor& decryptor_;
  History& history_;
  const store::SharedStore& store_ = submitter_.node().store;
  qlog::QueueLogs& logs_ = submitter_.node().logs;
  QueueNames queue_names_;
  const StateReads state_{store_, &queue_names_};
  std::mutex mutex_;  // guards everything below
  WaitId last_wait_ = 0;
  std::map<WaitId, Wait> waits_;
  std::map<QueueName, std::set<WaitId>> waits_by_queue_;
  std::set<std::pair<Pid, WaitId>> waits_by_partition_;
};

}  // namespace queen::broker
