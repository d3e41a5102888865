// Implements Resources on this node's store and logs.
#pragma once

#include "broker/query/browse/message_reads.h"
#include "broker/query/stats/queue_reads.h"
#include "broker/query/stats/queue_status.h"
#include "broker/query/stats/resources.h"
#include "broker/query/stats/summary_cache.h"

namespace queen::broker {

class ResourceReads final : public Resources {
 public:
  ResourceReads(const store::Store& store, qlog::QueueLogs& logs, Clock& clock, Reads& reads)
      : queues_(store, logs, clock),
        messages_(store, logs, clock, reads),
        status_(store, clock),
        summaries_(store, logs, clock) {}

  std::optional<QueueView> queue(const std::string& tenant, const std::string& queue,
                                 std::size_t partitions_max) override {
    return queues_.queue(tenant, queue, partitions_max);
  }
  RequestResult<std::optional<DepthView>> depth(const std::string& tenant, const std::string& queue,
                                                const std::optional<std::string>& group) override {
    return queues_.depth(tenant, queue, group);
  }
  std::optional<SizesView> sizes(const std::string& tenant, const std::string& queue,
                                 std::size_t partitions_max) override {
    return queues_.sizes(tenant, queue, partitions_max);
  }
  RequestResult<std::optional<BusyView>> busiest(const std::string& tenant,
                                                 const std::optional<std::string>& queue, std::size_t limit,
                                                 std::size_t partitions_max) override {
    return queues_.busiest(tenant, queue, limit, partitions_max);
  }
  RequestResult<OverviewView> overview(const std::string& tenant) override {
    return queues_.overview(tenant);
  }
  std::vector<QueueSummaryView> summaries(const std::string& tenant,
                                          const std::optional<std::string>& queue) override {
    return summaries_.read(tenant, queue);
  }
  StatusView queue_status(const std::string& tenant, const QueueFilter& filter) override {
    return status_.queue_status(tenant, filter);
  }
  std::vector<QueueActivity> activity(const std::string& tenant, const QueueFilter& filter) override {
    return status_.activity(tenant, filter);
  }
  RequestResult<MessagesView> messages(const std::string& tenant, const MessageQuery& query) override {
    return messages_.messages(tenant, query);
  }
  RequestResult<std::optional<MessageDetail>> message(const std::string& tenant, std::string_view partition,
                                                      std::string_view transaction_id,
                                                      std::int64_t deadline_mono_us) override {
    return messages_.message(tenant, partition, transaction_id, deadline_mono_us);
  }

 private:
  QueueReads queues_;
  MessageReads messages_;
  StatusReads status_;
  SummaryCache summaries_;
};

}  // namespace queen::broker
