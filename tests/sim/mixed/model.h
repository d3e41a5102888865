// The rules of a mixed history. The model does not predict what a command does. It is told what clients ask
// for and sees every state of the store, and it requires a cause for each change: a message may leave the
// log, or a group's debt, only if a request or an option covers it. So features need no rules about each
// other.
#pragma once

#include "lake/record_reader.h"
#include "sim/mixed/state.h"

namespace queen::sim {

inline constexpr int kShareDeliveryLimit = 2;

class MixedModel {
 public:
  // Anything that a client sends with a payload. Its id is in the payload, and is never sent again.
  struct Record {
    enum class Kind : std::uint8_t { message, staged, timer, trace, state };
    enum class Fate : std::uint8_t { unknown, refused, stored };
    std::string id;
    PartitionName where;
    Kind kind = Kind::message;
    std::int64_t sent_us = 0;              // log time
    std::int64_t accepted_us = INT64_MAX;  // a log time by which the broker had it
    Fate fate = Fate::unknown;
    std::optional<std::int64_t> offset = {};
    bool deleted = false;  // with its partition, whose name and offsets may have been used again
    std::optional<std::string> key = {};  // of a Kafka record
    std::string other_partition = {};     // where that goes if its topic has become one of the other kind
    bool tombstone = false;               // its value is null, and a header has the payload instead
  };
  // A request that can remove or return messages. One without a response may take effect at any later time.
  struct Request {
    enum class Kind : std::uint8_t {
      settle,   // completes or skips the group's messages in [first, last]
      unblock,  // the same by an operator, which ends a hold; `first` is negative for a release
      move,     // puts the group's cursor before `first`, or anywhere if that is negative
      trim,     // DeleteRecords through `last`
      purge,
      forced_purge,
      erase,
      deletion,         // of a partition, after the sink has committed it
      forced_deletion,  // of a partition or a queue
      give_up,          // ends the wait of removed messages for the sink
      delete_group,
      redrive,
      configure,  // sets `retention`
      expire_table,
    };
    Kind kind = Kind::settle;
    PartitionName where;  // an empty partition means all
    std::string group = {};
    std::int64_t first = -1, last = INT64_MAX;
    RetentionRules retention = {};
    std::int64_t began_us = 0, ended_us = INT64_MAX;  // log time
    bool whole_partition = false;                     // of an erasure
  };
  struct Message {
    std::size_t record = 0;
    std::int64_t ts_us = 0;
    std::int64_t frame_bytes = 0;  // or its part of a stored batch
    bool lost = false;             // it left the log before the sink had committed it
    bool awaited = false;          // it left its queue before that, and the log must keep it for the sink
    bool copied = false;           // into a dead letter, which has the time of the failure instead
  };
  // A message that was removed before any node could read it is missing.
  using Messages = std::map<std::int64_t, Message>;

  using RowId = std::tuple<std::string, std::int64_t, std::int64_t>;  // partition, offset and timestamp
  // What a latest table needs of a message.
  struct Content {
    // Whether the history table gets it. One that is `lost` may have been read just before it left the log.
    enum class Fate : std::uint8_t { mirrored, lost, perhaps_erased };
    std::optional<std::string> key = {};
    std::string json = {};  // empty for a binary or null value
    bool is_null = false;
    Fate fate = Fate::mirrored;

    static Content of(const MessageContent& content);
  };
  using LakeMessages = std::map<RowId, Content>;
  // What has happened to a queue's lake, on any node.
  struct LakePast {
    struct Erased {
      std::int64_t asked_before = 0, done_before = 0;
    };
    LakeMessages rows;                                   // that the history table has had
    std::map<std::string, Erased> erased;                // by partition
    std::int64_t requested_us = 0, acknowledged_us = 0;  // of the latest table, at the last time
    // By version of the latest table: where the history table began when that was first published.
    std::map<std::string, std::int64_t> history_starts;
  };

  MixedModel(Harness& harness, const MixedPlan& plan);
  // Returns the model of a node that is restored from a backup, after the one that this model has watched.
  // `began` and `ended` are the model of the backup's node, as it was when the backup did.
  MixedModel restored(const MixedModel& began, const MixedModel& ended) const;
  bool is_restored() const { return restored_; }

  // Returns the id of a new record whose payload has `padding` more bytes than the least.
  std::string sending(const PartitionName& where, Record::Kind kind, std::size_t padding);
  // Changes some fields of the JSON values that are sent from now on, if the plan has a shape.
  void change_shape(Rng& rng);
  // Like sending(), for the copy that replays the dead letter of this offset.
  std::string copying(const PartitionName& where, std::int64_t offset);
  // The record is a Kafka record for the partition with this number.
  void produced(const std::string& id, std::int32_t partition, const std::string& key, bool tombstone);
  void accepted(const std::string& id) { record_of(id).accepted_us = log_time_us(); }
  // The record is, or will be, a message.
  void stored(const std::string& id, std::optional<std::int64_t> offset = {});
  void refused(const std::string& id);
  // Returns the number for ended().
  std::size_t began(Request request);
  void ended(std::size_t request) { requests_.at(request).ended_us = log_time_us(); }
  // An operator continues the queue's lake, although the log may have records that it lacks.
  void accept_loss(const std::string& queue) { accepted_losses_[queue] = booted_us_; }

  // Takes a new state in three steps. The first forgets the partitions that have been deleted.
  void notice_deletions(const NodeState& next);
  // The second takes each new record of a log.
  void appended(const PartitionName& where, const LogRecord& record,
                std::optional<std::int64_t> bytes_in_batch = {});
  // The third checks the change from state() to `next`.
  void advance(NodeState next);
  const NodeState& state() const { return state_; }

  // A read that began at the virtual time `began_us` returned this payload, which may be extended.
  void read(const PartitionName& where, std::int64_t offset, BytesView payload, std::int64_t began_us);
  // The same for a pop.
  void delivered(const PartitionName& where, const std::string& group, const query::Message& message,
                 std::int64_t began_us);
  // The same for a share fetch, which gave the record this delivery count.
  void acquired(const PartitionName& where, const std::string& group, std::int64_t offset, BytesView payload,
                int deliveries, std::int64_t began_us);
  // A fetch left out the offsets [from, end).
  void skipped(const PartitionName& where, std::int64_t from, std::int64_t end, std::int64_t began_us);
  // Such a read was told that the offset is out of range, or that its range never reached the lake.
  void denied(const PartitionName& where, std::int64_t offset, std::int64_t began_us);
  void reported_lost(const std::string& queue, std::string_view error);
  // Checks the rows of the table that the queue's commit pointer names.
  void check_table(const std::string& queue, const std::vector<const lake::ReadRecord*>& rows);
  // Call it when no timer or transaction is left.
  void check_all_arrived();

  const Messages& messages(const PartitionName& where) const { return partitions_.at(where).messages; }
  // Returns all messages that the queue's name has had in this log.
  LakeMessages lake_messages(const std::string& queue) const;
  // Returns the first offset from `from` on that a fetch must return, or the partition's end.
  std::int64_t next_readable(const PartitionName& where, std::int64_t from) const;
  // Returns the first offset that a drained group must have been given, or the partition's end.
  std::int64_t first_owed(const PartitionName& where, const std::string& group) const;
  // Returns whether anybody has asked to delete the queue, or one of its partitions or groups.
  bool has_deletions(const std::string& queue) const;
  // Returns whether anybody has asked for the queue to be read beyond retention.
  bool has_had_history(const std::string& queue) const;
  // Returns whether an operator's command may have ended a lease since this log time. An empty partition
  // means any.
  bool may_end_lease(const PartitionName& where, const std::string& group, std::int64_t since_us) const;
  // Returns the timestamp of the oldest retained or awaited message that the sink has yet to commit, or
  // INT64_MAX.
  std::int64_t oldest_unmirrored_us(const PartitionName& where) const;
  // Returns how many more records the table lacks than the sink reports, as of the last check_table().
  std::int64_t unreported_losses(const std::string& queue) const;
  // Returns whether `retentionSeconds` has yet to remove a message that is older than `before_us`.
  bool awaits_expiry(const PartitionName& where, std::int64_t before_us) const;
  // Returns whether `retentionMessages` or `retentionBytes` has more to remove from the partition.
  bool exceeds_limit(const PartitionName& where) const;
  // Returns whether a bound on the queue's dead letters has more to remove, now or as they age.
  bool exceeds_dead_letter_bounds(const std::string& queue) const;
  // Returns whether the partition is compacted, and still has two records with one key.
  bool awaits_compaction(const PartitionName& where) const;
  // Returns the id of a record that occurs in `text` and that `erasure` covers; empty if there is none.
  std::string erased_id_in(BytesView text, const PartitionName& where,
                           const store::ErasureRow& erasure) const;

  std::set<Uuid> leases_by_label;  // of the pops by namespace that have yet to claim
  // By queue and field id: what the first column with that id held. The lake outlives a restore, and so do
  // these.
  std::map<std::string, std::map<int, std::string>> field_meanings;
  std::map<std::string, LakePast> lake_pasts;  // by queue; likewise

 private:
  struct Erasure {
    store::ErasureRow row;
    std::int64_t seen_us = 0;  // virtual time
  };
  struct Partition {
    Messages messages = {};
    Messages before_restore =
        {};  // a backup may have only the end of an append, whose whole size still counts
    std::vector<Erasure> erasures = {};  // in order
    std::map<std::pair<std::string, std::int64_t>, std::int64_t> settled_us =
        {};  // virtual; by group and offset
    // By group: a pop passed the removed messages below this offset while the queue had no history.
    std::map<std::string, std::int64_t> passed = {};
    std::set<std::tuple<std::string, std::int64_t, int>> acquired = {};  // group, offset and delivery count
    bool had_base = false;
    bool erased_as_key =
        false;  // the last erasure was in a keyed topic, so it also means records of that key
    // Of the earlier partitions of this name: their messages with offsets, and when the last was seen to be
    // gone.
    std::vector<std::pair<std::int64_t, Message>> deleted = {};
    std::int64_t deleted_us = -1;  // virtual time
  };
  // One partition, before and after some entries.
  struct Change {
    PartitionName where;
    const QueueState &old_queue, &queue;
    const PartitionState &old, &now;
    std::vector<RetentionRules> rules;  // all that may have been in force
    std::int64_t time_us = 0;
    std::uint64_t index = 0;  // of the last entry
  };

  std::int64_t log_time_us() const { return state_.time_us; }
  Record& record_of(std::string_view id);
  const Record* find_record(std::string_view id) const;
  Record* record_in(const PartitionName& where, std::int64_t offset, BytesView payload);
  Record* identify(const PartitionName& where, std::int64_t offset, BytesView payload);
  void locate(Record& record, std::int64_t offset);
  bool is_open(const Request& request, Request::Kind kind, const PartitionName& where) const;
  bool is_open(
      Request::Kind kind, const PartitionName& where,
      FunctionRef<bool(const Request&)> matches = [](const Request&) { return true; }) const;
  bool may_be_deleted(const Record& record) const;
  bool spans_deletion(const PartitionName& where, std::int64_t began_us) const {
    return partitions_.at(where).deleted_us >= began_us;
  }
  bool covers(const store::ErasureRow& erasure, const Record& record) const;
  bool left_history(const PartitionName& where, const QueueState& queue, std::int64_t offset) const;

  void left_unmirrored(Message& message, bool forced);
  void excuse_awaited(const PartitionName& where, const QueueState& queue, std::int64_t time_us);
  void forget_partition(const PartitionName& where, const QueueState& queue);
  // Visits the messages of the queue's name that neither an erasure nor the table's retention has removed.
  void each_for_table(const std::string& queue, FunctionRef<void(const RowId&, const Message&)> visit) const;
  bool was_passed_over(const std::string& queue, std::int64_t ts_us) const;
  void check_row(const std::string& queue, const lake::ReadRecord& row);
  void check_queue(const std::string& name, const QueueState& queue, const NodeState& next);
  void check_erasure(const Change& change);
  void check_removal(const Change& change, std::int64_t offset);
  bool is_beyond_limit(const Change& change, std::int64_t offset, std::int64_t ts_us);
  // These three are in compaction.cc.
  void check_base(const Change& change);
  void check_moved(const Change& change, std::int64_t offset);
  bool was_cleaned(const Change& change, std::int64_t offset);
  void check_debt(const Change& change, const std::string& group);
  void check_hold(const Change& change, const std::string& group, const Debt& old, const Debt& now);
  bool may_settle(const Change& change, const std::string& group, const Debt& old, std::int64_t offset) const;
  void check_bytes(const Change& change);
  void count(MixedEvent event, std::uint64_t times = 1) { harness_->mixed_counts.add(event, times); }

  Harness* harness_;
  NodeState state_;
  bool avro_ = false, has_limits_ = false, has_accounts_ = false, lake_option_ = false;
  std::string shape_;
  bool restored_ = false;
  std::int64_t booted_us_ = 0;  // wall time, of a restored node
  // In check_queue(): what the broker counts as dropped after its last attempt or as a dead letter beyond the
  // queue's bounds, less those that were missed. The LimitChecker sees that the options allow each.
  std::int64_t discarded_ = 0;
  std::vector<Record> records_;  // by the number in the id
  std::vector<Request> requests_;
  std::map<PartitionName, Partition> partitions_;
  std::map<std::string, std::int64_t> no_history_us_;  // by queue: when readBeyondRetention was last seen off
  std::map<std::string, std::set<RowId>> tables_;      // by queue: the rows at the last check_table()
  // By queue: the lake was continued although it may lack messages from before this log time.
  std::map<std::string, std::int64_t> accepted_losses_;
};

}  // namespace queen::sim
