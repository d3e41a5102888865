// Queue and partition statistics for the management routes.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "query/browse/message_reads.h"
#include "query/queue_list.h"
#include "query/read/reader.h"
#include "query/resources.h"
#include "query/stats/partition_report.h"
#include "query/stats/summary_cache.h"
#include "store/store.h"

namespace queen::query {

class QueueReads final : public Resources {
 public:
  QueueReads(const store::SharedStore& store, qlog::QueueLogs& logs, Clock& clock, const Reader& reader,
             SearchThread search_thread)
      : store_(store),
        logs_(logs),
        clock_(clock),
        reader_(reader),
        messages_(reader, clock, search_thread),
        summaries_(store, logs, clock) {}

  // Lists the tenant's queues, newest first, with the statistics that `detail` asks for.
  QueuesResponse queues(const std::string& tenant, QueueDetail detail, const QueueChoice& choice = {});

  std::optional<QueueView> queue(const std::string& tenant, const std::string& queue,
                                 std::size_t partitions_max) override;
  RequestResult<std::optional<DepthView>> depth(const std::string& tenant, const std::string& queue,
                                                const std::optional<std::string>& group) override;
  RequestResult<PartitionReport> partition(const PartitionQuery& query) override {
    return report_partition(reader_, clock_, query);
  }
  std::optional<SizesView> sizes(const std::string& tenant, const std::string& queue,
                                 std::size_t partitions_max) override;
  RequestResult<std::optional<BusyView>> busiest(const std::string& tenant,
                                                 const std::optional<std::string>& queue, std::size_t limit,
                                                 std::size_t partitions_max,
                                                 const Visibility& visible) override;
  RequestResult<OverviewView> overview(const std::string& tenant, const Visibility& visible) override;
  StatusView queue_status(const std::string& tenant, const QueueFilter& filter) override;
  std::vector<QueueActivity> activity(const std::string& tenant, const QueueFilter& filter) override;
  std::vector<QueueSummaryView> summaries(const std::string& tenant,
                                          const std::optional<std::string>& queue) override {
    return summaries_.read(tenant, queue);
  }
  Task<RequestResult<MessagesView>> messages(const std::string& tenant, const MessageQuery& query,
                                             const Resume& resume) override {
    return messages_.messages(tenant, query, resume);
  }
  Task<RequestResult<SearchPage>> search(const SearchQuery& query, const Resume& resume) override {
    return messages_.search(query, resume);
  }
  Task<RequestResult<std::optional<MessageDetail>>> message(const std::string& tenant,
                                                            std::string_view partition,
                                                            std::string_view transaction_id,
                                                            std::int64_t deadline_mono_us,
                                                            const Resume& resume) override {
    return messages_.message(tenant, partition, transaction_id, deadline_mono_us, resume);
  }

 private:
  std::optional<store::QueueRow> row_of(const std::string& tenant, const std::string& queue) const;
  std::vector<QueueInfo> queues_of(const std::string& tenant) const;
  void count(const std::string& tenant, QueueSummary& summary);
  PartitionView view_of(const store::View& view, Pid pid, const store::Partition& row,
                        const CursorStates& cursors) const;
  RequestResult<std::optional<DepthView>> depth_of_group(const std::string& tenant, const std::string& queue,
                                                         const std::string& group);
  Status add_queue(const std::string& tenant, const std::string& queue, OverviewView& out);
  void add_partitions(const std::string& tenant, QueueActivity& queue);
  void add_dead_letters(const std::string& tenant, const std::string& queue, StatusView& out);

  const store::SharedStore& store_;
  qlog::QueueLogs& logs_;
  Clock& clock_;
  const Reader& reader_;
  MessageReads messages_;
  SummaryCache summaries_;
};

}  // namespace queen::query
