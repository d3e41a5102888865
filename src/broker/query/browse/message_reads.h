// Message browsing and single-message lookup.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/async/pool.h"
#include "broker/query/append_index.h"
#include "broker/query/browse/message_search.h"
#include "broker/query/stats/partition_stats.h"
#include "broker/query/stats/resources.h"
#include "broker/read/reader.h"

namespace queen::broker {

// Derives the status of a partition's messages from its cursors and dead letters.
class MessageStatuses {
 public:
  // Takes the store's read lock. Keeps 16 bytes for each dead letter and redriven message in the offsets
  // `from`..`to`.
  MessageStatuses(const store::SharedStore& store, Clock& clock, Pid pid, std::int64_t from, std::int64_t to);

  MessageStatus of(std::int64_t offset) const;
  // Returns the status according to the queue-mode cursor, or nullopt if there is none.
  std::optional<MessageStatus> in_queue_mode(std::int64_t offset) const;
  // Returns disjoint ranges, in ascending order, outside of which no message has the status.
  OffsetRanges candidates(MessageStatus status) const;
  // Returns when the last live lease on the message ends.
  std::optional<std::int64_t> leased_until(std::int64_t offset) const;
  // Returns whether the group has settled the message, and it has not been redriven since.
  bool consumed(const CursorState& cursor, std::int64_t offset) const;
  const CursorStates& cursors() const { return cursors_; }

 private:
  CursorStates cursors_;
  std::int64_t completed_to_ = -1;
  OffsetRanges leased_, dead_, redriven_;
  std::map<std::string, OffsetRanges, std::less<>> redriven_by_group_;
};

// Implements the message methods of Resources.
class MessageReads {
 public:
  MessageReads(const store::SharedStore& store, qlog::QueueLogs& logs, Clock& clock, Reads& reads)
      : store_(store), logs_(logs), clock_(clock), reads_(reads), appends_(store, logs) {}

  RequestResult<MessagesView> messages(const std::string& tenant, const MessageQuery& query);
  RequestResult<SearchPage> search(const SearchQuery& query);
  RequestResult<std::optional<MessageDetail>> message(const std::string& tenant, std::string_view partition,
                                                      std::string_view transaction_id,
                                                      std::int64_t deadline_mono_us);

 private:
  // A message's location and sort key. Pages are ordered newest first.
  struct Location {
    std::int64_t timestamp = 0, offset = 0;
    Pid pid;
    std::uint32_t in_append = 0;  // index within its append
    MessageStatus status = MessageStatus::pending;
    bool newer_than(const Location& other) const;
  };
  // A bounded heap of the newest locations.
  class Newest;
  struct Partition {
    Pid pid;
    std::uint64_t queue_id = 0;
    store::Partition row;
  };
  struct NamedPartition : Partition {
    std::string tenant, queue, name;
  };
  using Queues = std::map<std::string, std::shared_ptr<const QueueInfo>>;

  // The consumer groups of the queried queues.
  struct Readers {
    std::set<std::string> named;
    bool queue_mode = false;
    void add(std::string group);
    ModeView mode() const { return {queue_mode, named.size()}; }
  };

  Queues queues_of(const std::string& tenant, const MessageQuery& query) const;
  void add_registered(const std::string& tenant, const std::string& queue, Readers& readers) const;
  // Sets `latest` to the partition whose history may reach furthest, if any has one.
  Status collect_queue(const std::string& tenant, const MessageQuery& query, const std::string& queue,
                       Newest& newest, std::optional<Pid>& latest);
  RequestResult<void> collect_lake(const PartitionHistory& latest, const MessageQuery& query, Newest& newest);
  RequestResult<void> collect_history(const PartitionHistory& partition, const MessageQuery& query,
                                      Newest& newest);
  void add_history(const PartitionHistory& partition, std::span<const Message> messages,
                   const MessageQuery& query, Newest& newest) const;
  RequestResult<std::optional<Location>> locate_in_lake(Pid pid, std::string_view transaction_id,
                                                        std::int64_t deadline_mono_us);
  RequestResult<std::optional<Location>> locate(const NamedPartition& partition,
                                                std::string_view transaction_id,
                                                std::int64_t deadline_mono_us);
  // These return false once older messages are of no use.
  Result<bool> collect(const Partition& partition, const MessageQuery& query, Newest& newest);
  Result<bool> collect_range(const Partition& partition, const MessageQuery& query, OffsetRange wanted,
                             const MessageStatuses* statuses, Newest& newest);
  RequestResult<void> fill_page(const std::string& tenant, const Queues& queues, const MessageQuery& query,
                                const std::vector<Location>& locations, Readers& readers,
                                std::vector<MessageView>& page);
  std::optional<NamedPartition> partition_of(const std::string& tenant, Pid pid) const;
  MessageView view_of(const NamedPartition& partition, std::shared_ptr<const QueueInfo> queue,
                      const Location& location, const MessageStatuses& statuses) const;
  RequestResult<void> read_into(const NamedPartition& partition, const std::vector<MessageView*>& ascending,
                                std::uint64_t& payload_left);

  std::optional<NamedPartition> resolve_partition(const std::string& tenant, std::string_view text) const;
  RequestResult<std::optional<std::int64_t>> offset_of(const NamedPartition& partition, const Hash128& hash,
                                                       std::int64_t deadline_mono_us);
  std::optional<std::int64_t> offset_in_rows(const Partition& partition, const Hash128& hash) const;
  void add_failures(const std::string& tenant, const NamedPartition& partition,
                    const MessageStatuses& statuses, MessageDetail& out) const;

  const store::SharedStore& store_;
  qlog::QueueLogs& logs_;
  Clock& clock_;
  Reads& reads_;
  AppendIndex appends_;
  ThreadPool searcher_{"queen-search", 1}, lake_searchers_{"queen-search-l", History::kWaitingThreadsMax};
};

class MessageReads::Newest {
 public:
  explicit Newest(std::size_t max_count) : max_count_(max_count) {}
  // Returns false if the heap is full and the message is older than everything in it.
  bool add(const Location& location) {
    if (heap_.size() == max_count_) {
      if (!location.newer_than(heap_.front())) return false;
      std::pop_heap(heap_.begin(), heap_.end(), newer);
      heap_.pop_back();
    }
    heap_.push_back(location);
    std::push_heap(heap_.begin(), heap_.end(), newer);
    return true;
  }
  // No earlier message can still enter the heap.
  std::int64_t oldest_wanted() const {
    return heap_.size() < max_count_ ? INT64_MIN : heap_.front().timestamp;
  }

  // Newest first, without the first `skip`.
  std::vector<Location> page(std::size_t skip) {
    std::sort_heap(heap_.begin(), heap_.end(), newer);
    heap_.erase(heap_.begin(), heap_.begin() + static_cast<std::ptrdiff_t>(std::min(skip, heap_.size())));
    // Retention may have moved a message to the lake while both were searched.
    const auto place = [](const Location& one) { return std::pair(one.pid, one.offset); };
    heap_.erase(std::ranges::unique(heap_, {}, place).begin(), heap_.end());
    return std::move(heap_);
  }

 private:
  static bool newer(const Location& a, const Location& b) { return a.newer_than(b); }
  const std::size_t max_count_;
  std::vector<Location> heap_;
};

}  // namespace queen::broker
