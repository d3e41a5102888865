// The interface through which the management routes read queues, partitions and messages.
#pragma once

#include <algorithm>
#include <boost/describe/class.hpp>
#include <boost/describe/enum.hpp>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/async/task.h"
#include "base/request_error.h"
#include "query/message.h"
#include "query/visibility.h"
#include "store/schema/rows.h"

namespace queen::query {

// Unconsumed messages, including leased ones.
struct Backlog {
  std::int64_t messages = 0, processing = 0;
  std::uint64_t partitions = 0;           // the partitions that have such messages
  std::optional<std::int64_t> oldest_at;  // the timestamp of the oldest message
  std::string oldest_partition;
};

// Why a group does not advance in a partition. `compacted` means that the group takes leases and its next
// record is in the base of a compacted partition, which pops cannot read.
enum class StallCause : std::uint8_t { held_lease, expired_leases, failures, hold, compacted };

// A failed read of a queue, after which a pop by namespace or task has turned to the other queues
// (broker/pipeline/unreadable_queues.h).
struct ReadFailure {
  std::string queue, group, partition, error;
};

// The partitions in which a group is stalled for one cause (stalls.h).
struct Stall {
  StallCause cause;
  std::uint64_t partitions = 1;
  // The members below describe the stalled partition with the largest backlog.
  std::string partition{};
  std::uint64_t messages = 0;
  std::uint32_t attempts = 0;             // expired leases or failures of its head message
  std::int64_t held_us = 0, left_us = 0;  // how long its lease has been held, and the time until it expires
  std::string error{};
};

// Why messages wait although consumers may be idle (stats/limits.h). The values are ordered by reach: the
// first two stop one partition, and the last two a whole group.
BOOST_DEFINE_ENUM_CLASS(Limit, hold, partition_rate, concurrency, group_rate)

// Divides the backlog of a group by what it waits for. Paused partitions are left out.
struct GroupFlow {
  std::vector<Stall> stalls;
  // The backlog of the partitions that wait only for consumers. Its `processing` is not set.
  Backlog backlog;
  std::uint64_t leased_partitions = 0;  // the partitions of `backlog` that have a live lease
  // The backlog that waits for each limit, without `processing`. A held partition also appears in `stalls`.
  std::map<Limit, Backlog> limited{};
};

// The number of messages that counts against a queue's maxSize.
struct BoundedSize {
  std::int64_t messages = 0, max_size = 0;
  std::optional<std::string> slowest_group{};

  // A queue that refuses pushes is rarely exactly full: each ack makes room, and batches are refused whole.
  bool nearly_full() const { return messages >= max_size - max_size / 10; }
};
BOOST_DESCRIBE_STRUCT(BoundedSize, (), (messages, max_size, slowest_group))

// The result of one pass over the partitions of a queue. It is not a snapshot.
struct QueueCounts {
  std::int64_t counted_at = 0;  // wall time at the end of the pass
  std::uint64_t partitions = 0;
  std::int64_t retained = 0;              // messages
  std::int64_t pushed = 0, consumed = 0;  // since the queue was created; `consumed` sums all cursors
  Backlog backlog;                        // as MessageStats::unconsumed
  std::map<std::string, Backlog, std::less<>> groups;     // as Resources::depth()
  std::map<std::string, GroupFlow, std::less<>> flows{};  // of the groups that have a backlog
  std::map<std::string, store::GroupKind, std::less<>> kafka_groups{};
  bool compacted = false;
  std::map<std::string, Backlog> sinks{};  // for a compacted queue: what each sink has yet to commit
};

// Messages per second between two passes, over all nodes.
struct QueueRates {
  double pushed = 0, consumed = 0;
};

struct QueueSummaryView {
  std::string name;
  store::QueueRow row;
  std::int64_t dead_letters = 0, retained_bytes = 0;  // always current
  std::optional<QueueCounts> counts;                  // empty until the first pass has ended
  std::optional<QueueRates> rates;                    // empty until the second pass has ended
  std::optional<std::string> paused_partition{};      // the name of the first partition in `row.pauses`
  std::int32_t topic_partitions = 0;                  // 0 unless it is a declared Kafka topic
  bool keyed = false;
  std::int64_t dropped = 0, removed_dead_letters = 0;  // see store::QueueCounters
  std::int64_t last_drop_us = 0;
  std::optional<BoundedSize> size{};  // always current
};

// Message counts of one partition, or the sum over several.
struct MessageStats {
  std::int64_t total = 0;  // retained
  // The retained messages after the cursor of the slowest named group. Without a named group the cursor of
  // queue mode counts, and without any cursor all messages do. A group's redriven messages add to its
  // backlog.
  std::int64_t unconsumed = 0;
  std::int64_t processing = 0;  // inside live leases, at most `unconsumed`; each message counts once
  std::int64_t dead_letter = 0;
  std::int64_t retained_bytes = 0;

  std::int64_t waiting() const { return unconsumed - processing; }
  std::int64_t completed() const { return std::max<std::int64_t>(0, total - unconsumed - dead_letter); }
  MessageStats& operator+=(const MessageStats& other);
};

// What has happened to a message that a group has not settled.
struct Attempts {
  std::uint32_t deliveries = 0, failures = 0, expired_leases = 0;
  std::optional<std::string> last_error;
};

struct PartitionQuery {
  std::string tenant, queue, partition;
  std::optional<std::string> group;  // if empty, all groups are reported
};
struct PartitionReport;

struct PartitionView {
  std::string name;
  Uuid id;
  std::int64_t created_at = 0;
  MessageStats stats;
  std::int64_t consumed = 0;  // by all cursors together
  std::int64_t last_write_at = 0;
  // Timestamps of the first and last retained message.
  std::optional<std::int64_t> oldest_at, newest_at;
};
struct QueueView {
  store::QueueRow row;
  std::vector<PartitionView> partitions;  // by name; the first `partitions_max` in creation order
  bool truncated = false;
  std::uint64_t segments = 0;
  MessageStats totals;  // of the whole queue
};

// The backlog of a group, or of the slowest group in each partition.
struct DepthView {
  struct Partition {
    std::string name;
    std::int64_t pending = 0, processing = 0;  // processing is a part of pending
    std::int64_t ready() const { return pending - processing; }
  };
  std::vector<Partition> partitions;  // in creation order
  bool conflation = false;            // false if no group was specified
  std::int64_t limited = 0;           // the group's ready messages that wait for a Limit
};

struct SizesView {
  std::vector<std::pair<std::string, std::int64_t>> partitions;  // in creation order
  bool truncated = false;
};

struct BusyPartition {
  std::string queue, name;
  Uuid id;
  std::int64_t pending = 0, processing = 0;
  std::optional<std::int64_t> oldest_unconsumed_at;  // empty if no message is unread
};
struct BusyView {
  std::vector<BusyPartition> partitions;  // most pending first
  bool truncated = false;                 // not every partition was scanned
  std::int64_t now_us = 0;
};

struct OverviewView {
  std::uint64_t queues = 0, partitions = 0, namespaces = 0, tasks = 0;
  MessageStats totals;
  // The sum and the maximum of a lag over the partitions with unconsumed messages; 0 if there are none.
  struct Lag {
    std::int64_t sum = 0, max = 0;
  };
  std::uint64_t lagging = 0;
  Lag time_us;  // age of the first unconsumed message
  Lag offsets;
  std::int64_t now_us = 0;
};

// Selects queues by name and labels. An unset field matches all; a missing label matches the empty string.
struct QueueFilter {
  std::optional<std::string> queue, namespace_name, task;
  bool matches(std::string_view name, const store::QueueRow& row) const;
};
struct QueueActivity {
  std::string name;
  store::QueueRow row;
  std::uint64_t partitions = 0;
  MessageStats stats;
  std::int64_t consumed = 0;  // by all cursors together
  std::uint64_t leases = 0, leased_partitions = 0;
  std::int64_t leased_messages = 0;
  // The groups that are registered or have a cursor, including queue mode.
  std::uint64_t groups = 0;
  // Partitions that were written, or created, within the last hour, day or week.
  std::uint64_t written_in_hour = 0, written_in_day = 0, written_in_week = 0, created_in_day = 0;
  // The earliest and the latest of the partitions' last writes; empty if none was written.
  std::optional<std::int64_t> oldest_write_at, newest_write_at;
};
struct StatusView {
  std::vector<QueueActivity> queues;  // by name
  // `errors` counts dead letters by error text, most frequent first. It covers the first kDeadLettersMax dead
  // letters and the first kErrorsMax distinct texts.
  static constexpr std::uint64_t kDeadLettersMax = 100'000;
  static constexpr std::size_t kErrorsMax = 1'000;
  std::vector<std::pair<std::string, std::uint64_t>> errors;
  std::uint64_t dead_letters_seen = 0, dead_partitions = 0;
};

enum class MessageStatus : std::uint8_t { pending, processing, completed, dead_letter };
BOOST_DESCRIBE_ENUM(MessageStatus, pending, processing, completed, dead_letter)

struct MessageQuery {
  std::optional<std::string> queue, partition, namespace_name, task;
  std::optional<MessageStatus> status;
  std::int64_t from_us = 0, to_us = 0;  // `to_us` is exclusive
  std::uint64_t limit = 200, offset = 0;
  std::uint64_t payload_bytes_max = 32ULL << 20;  // of the whole page
  Visibility visible{};
  // The page ends where its transaction ids, as JSON, would exceed this size.
  std::uint64_t id_bytes_max = 32ULL << 20;
};

struct QueueInfo {
  std::string name;
  store::QueueRow row;
};
struct MessageView {
  std::shared_ptr<const QueueInfo> queue;  // shared by the messages of a queue
  std::string partition;
  Uuid partition_id;
  std::uint64_t offset = 0;
  std::uint64_t append_base = 0;  // first offset of its append
  std::int64_t created_at = 0;
  // If the message cannot be read, its id is empty and the members from here to `payload` are not set.
  std::optional<Uuid> id;
  std::string transaction_id;
  std::optional<Uuid> trace_id;
  std::optional<std::string> producer_sub;
  bool encrypted = false;  // stored encrypted
  bool null_payload = false;
  bool payload_available = false;
  std::string payload;  // JSON text as the producer wrote it

  // The message's status, as MessageStatuses (browse/message_reads.h) derives it.
  MessageStatus status = MessageStatus::pending;
  std::optional<MessageStatus> queue_status;     // by the queue-mode cursor, if there is one
  std::uint32_t consumed_by = 0, groups = 0;     // named groups past this message, and in total
  std::optional<std::int64_t> lease_expires_at;  // while processing
};
struct ModeView {
  bool queue_mode = false;
  std::uint64_t groups = 0;
};
struct MessagesView {
  std::vector<MessageView> messages;  // newest first by (timestamp, offset)
  ModeView mode;                      // of the queried queues
  bool ended_early = false;           // the page was cut at MessageQuery::id_bytes_max
};

struct SearchQuery;
struct SearchPage;

struct MessageDetail {
  MessageView message;
  std::optional<std::string> error;  // from the message's latest dead letter, or else its last failure
  std::uint32_t retry_count = 0;     // failed acks and expired leases, in the group with the most
  struct Group {
    std::string name;
    std::int64_t committed = -1;
    bool consumed = false;
    std::optional<std::int64_t> lease_expires_at;  // of a live lease
  };
  std::vector<Group> groups;
  ModeView mode;
};

// Thread-safe. Methods block on the disk and may scan every partition of a tenant, so call them through
// AdminService::post(). The store lock is released between batches, so results are not snapshots. Nullopt
// means that the queue or message does not exist. Errors: internal (the log index is unreadable).
class Resources {
 public:
  virtual ~Resources() = default;
  virtual std::optional<QueueView> queue(const std::string& tenant, const std::string& queue,
                                         std::size_t partitions_max) = 0;
  // Counts the messages that `group` has not completed. In a partition where the group has no cursor, the
  // count begins where the group will start. If no group is given, counts as MessageStats does.
  virtual RequestResult<std::optional<DepthView>> depth(const std::string& tenant, const std::string& queue,
                                                        const std::optional<std::string>& group) = 0;
  // Describes one partition (partition_report.h), and scans no other. Errors: not_found.
  virtual RequestResult<PartitionReport> partition(const PartitionQuery& query) = 0;
  virtual std::optional<SizesView> sizes(const std::string& tenant, const std::string& queue,
                                         std::size_t partitions_max) = 0;
  // Returns the `limit` partitions with the largest backlog among the first `partitions_max`.
  virtual RequestResult<std::optional<BusyView>> busiest(const std::string& tenant,
                                                         const std::optional<std::string>& queue,
                                                         std::size_t limit, std::size_t partitions_max,
                                                         const Visibility& visible) = 0;
  virtual RequestResult<OverviewView> overview(const std::string& tenant, const Visibility& visible) = 0;
  // Returns all queues by name, or only `queue`. It takes a bounded time, so the counts of a tenant with many
  // partitions can be minutes old (summary_cache.h).
  virtual std::vector<QueueSummaryView> summaries(const std::string& tenant,
                                                  const std::optional<std::string>& queue) = 0;
  // Summarises the queues that match `filter`.
  virtual StatusView queue_status(const std::string& tenant, const QueueFilter& filter) = 0;
  // Returns only the `queues` of queue_status(). It is cheaper, because it does not read the dead letters.
  virtual std::vector<QueueActivity> activity(const std::string& tenant, const QueueFilter& filter) = 0;

  // messages(), search() and message() may wait for the lake, and can then also fail with the errors of
  // LakeReader. They borrow their arguments until they end.

  // Returns a page of messages. Uses 32 bytes for each of offset + limit messages, plus at most
  // `query.payload_bytes_max` of payloads and `query.id_bytes_max` of ids. A payload that does not fit is
  // not `payload_available`.
  virtual Task<RequestResult<MessagesView>> messages(const std::string& tenant, const MessageQuery& query,
                                                     const Resume& resume) = 0;
  static constexpr std::uint64_t kBrowseOffsetMax = 1'000'000;

  // Runs one step of a search, and ends on the search thread. See browse/message_search.h, also for the
  // errors.
  virtual Task<RequestResult<SearchPage>> search(const SearchQuery& query, const Resume& resume) = 0;
  // Returns the first message with `transaction_id`, searching the rows in RAM, the log and the lake.
  // `partition` is a number or a UUID. Errors: timeout (`deadline_mono_us` passed during the search),
  // internal.
  virtual Task<RequestResult<std::optional<MessageDetail>>> message(const std::string& tenant,
                                                                    std::string_view partition,
                                                                    std::string_view transaction_id,
                                                                    std::int64_t deadline_mono_us,
                                                                    const Resume& resume) = 0;
};

}  // namespace queen::query
