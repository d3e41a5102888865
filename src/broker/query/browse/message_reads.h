// Message browsing and single-message lookup.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "broker/query/append_index.h"
#include "broker/query/reads.h"
#include "broker/query/stats/partition_stats.h"
#include "broker/query/stats/resources.h"

namespace queen::broker {

// Derives the status of a partition's messages from its cursors and dead letters.
class MessageStatuses {
 public:
  // Takes the store's read lock. Keeps 8 bytes for each dead letter in the offsets `from`..`to`.
  MessageStatuses(const store::Store& store, Clock& clock, Pid pid, std::int64_t from, std::int64_t to);

  MessageStatus of(std::int64_t offset) const;
  // Returns the status according to the queue-mode cursor, or nullopt if there is none.
  std::optional<MessageStatus> in_queue_mode(std::int64_t offset) const;
  // Messages up to this offset are completed, except for dead letters.
  std::int64_t completed_to() const { return completed_to_; }
  // Returns when the last live lease ends. While there is one, all incomplete messages count as processing.
  std::optional<std::int64_t> leased_until() const { return leased_until_; }
  // Returns the dead-lettered offsets in the range, sorted and distinct.
  const std::vector<std::int64_t>& dead() const { return dead_; }
  bool is_dead(std::int64_t offset) const;
  const CursorStates& cursors() const { return cursors_; }

 private:
  CursorStates cursors_;
  std::int64_t completed_to_ = -1;
  std::optional<std::int64_t> leased_until_;
  std::vector<std::int64_t> dead_;
};

// Implements the message methods of Resources.
class MessageReads {
 public:
  MessageReads(const store::Store& store, qlog::QueueLogs& logs, Clock& clock, Reads& reads)
      : store_(store), logs_(logs), clock_(clock), reads_(reads), appends_(store, logs) {}

  RequestResult<MessagesView> messages(const std::string& tenant, const MessageQuery& query);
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
  struct OffsetRange {
    std::int64_t first = 0, last = 0;  // offsets, both inclusive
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
  Status collect_queue(const std::string& tenant, const MessageQuery& query, const std::string& queue,
                       Newest& newest);
  Status collect(const Partition& partition, const MessageQuery& query, Newest& newest);
  Status collect_range(const Partition& partition, const MessageQuery& query, OffsetRange wanted,
                       const MessageStatuses* statuses, Newest& newest);
  Status collect_dead(const Partition& partition, const MessageQuery& query, const MessageStatuses& statuses,
                      Newest& newest);
  void fill_page(const std::string& tenant, const Queues& queues, const MessageQuery& query,
                 const std::vector<Location>& locations, Readers& readers, std::vector<MessageView>& page);
  std::optional<NamedPartition> partition_of(const std::string& tenant, Pid pid) const;
  MessageView view_of(const NamedPartition& partition, std::shared_ptr<const QueueInfo> queue,
                      const Location& location, const MessageStatuses& statuses) const;
  void read_into(const NamedPartition& partition, const std::vector<MessageView*>& ascending,
                 std::uint64_t& payload_left);

  std::optional<NamedPartition> resolve_partition(const std::string& tenant, std::string_view text) const;
  RequestResult<std::optional<std::int64_t>> offset_of(const NamedPartition& partition, const Hash128& hash,
                                                       std::int64_t deadline_mono_us);
  std::optional<std::int64_t> offset_in_rows(const Partition& partition, const Hash128& hash) const;
  void add_failures(const std::string& tenant, const NamedPartition& partition,
                    const MessageStatuses& statuses, MessageDetail& out) const;

  const store::Store& store_;
  qlog::QueueLogs& logs_;
  Clock& clock_;
  Reads& reads_;
  AppendIndex appends_;
};

}  // namespace queen::broker
