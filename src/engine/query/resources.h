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
  std::uint64_t partitions = 0;           // how many partitions have unconsumed messages
  std::optional<std::int64_t> oldest_at;  // the timestamp of the oldest unconsumed message
  std::string oldest_partition;
};

// Why a consumer group does not advance in a partition. `hold` means that a message has no retries left and
// waits for an operator. `compacted` means that the group takes leases and its next record has been
// compacted, so that pops cannot read it.
enum class StallCause : std::uint8_t { held_lease, expired_leases, failures, hold, compacted };

// A failed read of one queue, which a pop over several queues (by namespace or task) has skipped in order to
// serve the others (broker/pipeline/unreadable_queues.h).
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
  std::uint32_t attempts = 0;  // the expired leases or failures of the message that blocks the partition
  // For how long the partition's lease has been held, and has left to run.
  std::int64_t held_us = 0, left_us = 0;
  std::string error{};
};

// Why messages wait although consumers may be idle (stats/limits.h). `hold` (a failed message waits for an
// operator) and `partition_rate` stop one partition, and the other two a whole consumer group.
BOOST_DEFINE_ENUM_CLASS(Limit, hold, partition_rate, concurrency, group_rate)

// Divides the backlog of a consumer group by what it waits for: a stalled message, a limit or consumers.
// Paused partitions are left out.
struct GroupFlow {
  std::vector<Stall> stalls;
  // The messages that wait only for consumers, and not for a limit or a stalled message. Backlog::processing
  // is not set.
  Backlog backlog;
  // How many of the partitions that wait only for consumers have a live lease.
  std::uint64_t leased_partitions = 0;
  // The backlog that waits for each kind of limit. Backlog::processing is not set. A partition that waits for
  // an operator (Limit::hold) also appears in `stalls`.
  std::map<Limit, Backlog> limited{};
};

// The number of messages that counts against a queue's maxSize.
struct BoundedSize {
  std::int64_t messages = 0, max_size = 0;
  std::optional<std::string> slowest_group{};

  // Returns whether the backlog is within 10% of maxSize. A queue that refuses pushes is rarely exactly full:
  // each ack makes room, and batches are refused whole.
  bool nearly_full() const { return messages >= max_size - max_size / 10; }
};
BOOST_DESCRIBE_STRUCT(BoundedSize, (), (messages, max_size, slowest_group))

// The message counts of a queue, from one scan of its partitions. The queue can change during the scan, so
// they are not a snapshot.
struct QueueCounts {
  std::int64_t counted_at = 0;  // the wall time at which the scan of the queue's partitions ended
  std::uint64_t partitions = 0;
  std::int64_t retained = 0;              // how many messages the queue retains
  std::int64_t pushed = 0, consumed = 0;  // messages since the queue was created; `consumed` sums all groups
  // The messages that the slowest group of each partition has not consumed (see MessageStats::unconsumed).
  Backlog backlog;
  std::map<std::string, Backlog, std::less<>> groups;  // the unconsumed messages of each consumer group
  // For each consumer group that has a backlog: what the backlog waits for.
  std::map<std::string, GroupFlow, std::less<>> flows{};
  std::map<std::string, store::GroupKind, std::less<>> kafka_groups{};
  bool compacted = false;
  std::map<std::string, Backlog> sinks{};  // for a compacted queue: what each sink has yet to commit
};

// The messages per second that were pushed to and consumed from a queue, through all nodes, between two scans
// of its partitions.
struct QueueRates {
  double pushed = 0, consumed = 0;
};

struct QueueSummaryView {
  std::string name;
  store::QueueRow row;
  std::int64_t dead_letters = 0, retained_bytes = 0;  // read on each call, unlike the cached `counts`
  std::optional<QueueCounts> counts;  // empty until the queue's partitions have been scanned once
  std::optional<QueueRates> rates;    // empty until the queue's partitions have been scanned twice
  std::optional<std::string> paused_partition{};  // the name of the queue's first paused partition, if any
  // The queue's number of Kafka partitions; 0 unless a Kafka client has declared it as a topic.
  std::int32_t topic_partitions = 0;
  bool keyed = false;
  // The messages that failed for good and left no dead letter, and the dead letters that the queue's limits
  // on their age and number have removed.
  std::int64_t dropped = 0, removed_dead_letters = 0;
  std::int64_t last_drop_us = 0;
  std::optional<BoundedSize> size{};  // the backlog that counts against maxSize, if set; read on each call
};

// Message counts of one partition, or the sum over several.
struct MessageStats {
  std::int64_t total = 0;  // all retained messages
  // The retained messages after the cursor of the slowest named consumer group. Without a named group, the
  // cursor of the default group (queue mode) counts, and without any cursor all messages do. Dead letters
  // that await redelivery to a group add to its backlog.
  std::int64_t unconsumed = 0;
  std::int64_t processing = 0;  // messages under a live lease, each counted once; at most `unconsumed`
  std::int64_t dead_letter = 0;
  std::int64_t retained_bytes = 0;

  std::int64_t waiting() const { return unconsumed - processing; }
  std::int64_t completed() const { return std::max<std::int64_t>(0, total - unconsumed - dead_letter); }
  MessageStats& operator+=(const MessageStats& other);
};

// The delivery history of a message that a consumer group has not finished with.
struct Attempts {
  std::uint32_t deliveries = 0, failures = 0, expired_leases = 0;
  std::optional<std::string> last_error;
};

struct PartitionQuery {
  std::string tenant, queue, partition;
  std::optional<std::string> group;  // the consumer group to report on; if empty, all groups
};
struct PartitionReport;

struct PartitionView {
  std::string name;
  Uuid id;
  std::int64_t created_at = 0;
  MessageStats stats;
  std::int64_t consumed = 0;  // the messages consumed from the partition, summed over all groups
  std::int64_t last_write_at = 0;
  // Timestamps of the first and last retained message.
  std::optional<std::int64_t> oldest_at, newest_at;
};
struct QueueView {
  store::QueueRow row;
  // The first `partitions_max` partitions that were created, sorted by name.
  std::vector<PartitionView> partitions;
  bool truncated = false;
  std::uint64_t segments = 0;
  MessageStats totals;  // the message counts of the whole queue, including partitions that are not listed
};

// The backlog in each partition of a queue, for one consumer group or for the partition's slowest group.
struct DepthView {
  struct Partition {
    std::string name;
    std::int64_t pending = 0, processing = 0;  // unconsumed messages, and how many of them are leased
    std::int64_t ready() const { return pending - processing; }
  };
  std::vector<Partition> partitions;  // in creation order
  // The group gets only the newest message of each partition. False if no group was specified.
  bool conflation = false;
  std::string filter = {};  // GroupRow::filter
  // How many of the group's unleased messages wait for a Limit, such as a rate limit.
  std::int64_t limited = 0;
};

struct SizesView {
  // The name and retained bytes of each partition, in creation order.
  std::vector<std::pair<std::string, std::int64_t>> partitions;
  bool truncated = false;
};

struct BusyPartition {
  std::string queue, name;
  Uuid id;
  std::int64_t pending = 0, processing = 0;
  // When the partition's oldest unconsumed message was pushed; empty if there is none.
  std::optional<std::int64_t> oldest_unconsumed_at;
};
struct BusyView {
  std::vector<BusyPartition> partitions;  // the partitions with the largest backlog, largest first
  bool truncated = false;                 // not every partition was scanned
  std::int64_t now_us = 0;
};

struct OverviewView {
  std::uint64_t queues = 0, partitions = 0, namespaces = 0, tasks = 0;
  MessageStats totals;
  // The sum and the maximum of the consumer lag, in time or in messages, over the partitions with unconsumed
  // messages; 0 if there are none.
  struct Lag {
    std::int64_t sum = 0, max = 0;
  };
  std::uint64_t lagging = 0;
  Lag time_us;  // the lag as the age of each partition's first unconsumed message
  Lag offsets;
  std::int64_t now_us = 0;
};

// Selects queues by name and by their labels `namespace` and `task`. An unset field matches all queues; a
// queue without a label matches the empty string.
struct QueueFilter {
  std::optional<std::string> queue, namespace_name, task;
  bool matches(std::string_view name, const store::QueueRow& row) const;
};
struct QueueActivity {
  std::string name;
  store::QueueRow row;
  std::uint64_t partitions = 0;
  MessageStats stats;
  std::int64_t consumed = 0;  // the messages consumed from the queue, summed over all groups
  std::uint64_t leases = 0, leased_partitions = 0;
  std::int64_t leased_messages = 0;
  // The number of consumer groups that are registered or have a cursor, including the default group (queue
  // mode).
  std::uint64_t groups = 0;
  // Partitions that were written, or created, within the last hour, day or week.
  std::uint64_t written_in_hour = 0, written_in_day = 0, written_in_week = 0, created_in_day = 0;
  // The earliest and the latest of the partitions' last writes; empty if none was written.
  std::optional<std::int64_t> oldest_write_at, newest_write_at;
};
struct StatusView {
  std::vector<QueueActivity> queues;  // sorted by name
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
  std::int64_t from_us = 0, to_us = 0;  // the range of message timestamps to list; `to_us` is exclusive
  std::uint64_t limit = 200, offset = 0;
  // Limits the total size of the payloads in a page of messages.
  std::uint64_t payload_bytes_max = 32ULL << 20;
  Visibility visible{};
  // A page of messages ends where their transaction ids, as JSON, would exceed this size in total.
  std::uint64_t id_bytes_max = 32ULL << 20;
};

struct QueueInfo {
  std::string name;
  store::QueueRow row;
};
struct MessageView {
  std::shared_ptr<const QueueInfo> queue;  // the message's queue; one copy is shared by all its messages
  std::string partition;
  Uuid partition_id;
  std::uint64_t offset = 0;
  std::uint64_t append_base = 0;  // the first offset of the append that wrote the message
  std::int64_t created_at = 0;
  // If the message cannot be read, its id is empty and the members from here to `payload` are not set.
  std::optional<Uuid> id;
  std::string transaction_id;
  std::optional<Uuid> trace_id;
  std::optional<std::string> producer_sub;
  bool encrypted = false;  // the payload is stored encrypted
  bool null_payload = false;
  bool payload_available = false;
  std::string payload;  // JSON text as the producer wrote it

  // The message's status over all consumer groups, derived from their cursors and dead letters
  // (MessageStatuses).
  MessageStatus status = MessageStatus::pending;
  // The message's status for the default consumer group (queue mode), if that group has a cursor.
  std::optional<MessageStatus> queue_status;
  // How many named consumer groups have consumed this message, and how many read its partition.
  std::uint32_t consumed_by = 0, groups = 0;
  // When the message's lease ends, if its status is `processing`.
  std::optional<std::int64_t> lease_expires_at;
};
struct ModeView {
  bool queue_mode = false;
  std::uint64_t groups = 0;
};
struct MessagesView {
  std::vector<MessageView> messages;  // newest first by (timestamp, offset)
  ModeView mode;  // whether the queried queues are read by the default group, and by how many named groups
  // The page was cut short because its transaction ids reached MessageQuery::id_bytes_max.
  bool ended_early = false;
};

struct SearchQuery;
struct SearchPage;

struct MessageDetail {
  MessageView message;
  // The error of the message's latest dead letter, or else of its last failure.
  std::optional<std::string> error;
  // The message's failed acks and expired leases, in the group that has the most.
  std::uint32_t retry_count = 0;
  struct Group {
    std::string name;
    std::int64_t committed = -1;
    bool consumed = false;
    // When the group's lease on the partition ends, if it is live.
    std::optional<std::int64_t> lease_expires_at;
  };
  std::vector<Group> groups;
  ModeView mode;
};

// Reads queues, partitions and messages for the management routes. Thread-safe. Methods block on the disk and
// may scan every partition of a tenant, so call them through AdminService::post(). The store lock is released
// between batches, so results are not snapshots. Nullopt means that the queue or message does not exist.
// Errors: internal (the log index is unreadable).
class Resources {
 public:
  virtual ~Resources() = default;
  virtual std::optional<QueueView> queue(const std::string& tenant, const std::string& queue,
                                         std::size_t partitions_max) = 0;
  // Counts, for each partition, the messages that `group` has not completed. Where the group has no cursor,
  // the count begins where the group will start. If no group is given, counts for each partition's slowest
  // group.
  virtual RequestResult<std::optional<DepthView>> depth(const std::string& tenant, const std::string& queue,
                                                        const std::optional<std::string>& group) = 0;
  // Reports where each consumer group stands in one partition, and why its next message is not being
  // delivered. Scans no other partition. Errors: not_found.
  virtual RequestResult<PartitionReport> partition(const PartitionQuery& query) = 0;
  virtual std::optional<SizesView> sizes(const std::string& tenant, const std::string& queue,
                                         std::size_t partitions_max) = 0;
  // Returns the `limit` partitions with the largest backlog among the first `partitions_max`.
  virtual RequestResult<std::optional<BusyView>> busiest(const std::string& tenant,
                                                         const std::optional<std::string>& queue,
                                                         std::size_t limit, std::size_t partitions_max,
                                                         const Visibility& visible) = 0;
  virtual RequestResult<OverviewView> overview(const std::string& tenant, const Visibility& visible) = 0;
  // Returns the message counts and rates of all queues, sorted by name, or only of `queue`. It takes a
  // bounded time, so the counts of a tenant with many partitions can be minutes old (summary_cache.h).
  virtual std::vector<QueueSummaryView> summaries(const std::string& tenant,
                                                  const std::optional<std::string>& queue) = 0;
  // Returns the activity of the queues that match `filter`, and the most frequent errors of their dead
  // letters.
  virtual StatusView queue_status(const std::string& tenant, const QueueFilter& filter) = 0;
  // Returns the message counts, leases and write times of the queues that match `filter`. It is cheaper than
  // queue_status(), because it does not read the dead letters.
  virtual std::vector<QueueActivity> activity(const std::string& tenant, const QueueFilter& filter) = 0;

  // messages(), search() and message() may wait for the lake, and can then also fail with the errors of
  // LakeReader. They borrow their arguments until they end.

  // Returns a page of the newest messages that match `query`. Uses 32 bytes for each of offset + limit
  // messages, plus at most `query.payload_bytes_max` of payloads and `query.id_bytes_max` of ids. A message
  // whose payload does not fit has `payload_available` false.
  virtual Task<RequestResult<MessagesView>> messages(const std::string& tenant, const MessageQuery& query,
                                                     const Resume& resume) = 0;
  static constexpr std::uint64_t kBrowseOffsetMax = 1'000'000;

  // Returns the next page of results of a message search. The task ends on the search thread.
  // browse/message_search.h lists the errors.
  virtual Task<RequestResult<SearchPage>> search(const SearchQuery& query, const Resume& resume) = 0;
  // Returns the partition's first message with `transaction_id`, searching the store in memory, the log and
  // the lake. `partition` is a numeric id or a UUID. Errors: timeout (`deadline_mono_us` passed during the
  // search), internal.
  virtual Task<RequestResult<std::optional<MessageDetail>>> message(const std::string& tenant,
                                                                    std::string_view partition,
                                                                    std::string_view transaction_id,
                                                                    std::int64_t deadline_mono_us,
                                                                    const Resume& resume) = 0;
};

}  // namespace queen::query
