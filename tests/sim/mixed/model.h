// The rules of a mixed history. The model does not predict what a command does. It is told what clients ask
// for and sees every state of the store, and it requires a cause for each change: a message may leave the
// log, or a group's debt, only if a request or an option covers it. So features need no rules about each
// other.
#pragma once

#include "lake/record_reader.h"
#include "sim/mixed/state.h"

namespace queen::sim {

inline constexpr int kShareDeliveryLimit = 2;
inline constexpr std::array kPoppingGroups{"ship", "bill"};
inline constexpr const char* kKafkaGroup = "report";

class MixedModel {
 public:
  // Anything that a client sends with a payload. Its id is in the payload, and is never sent again.
  struct Record {
    enum class Kind : std::uint8_t { message, staged, timer, trace };
    enum class Fate : std::uint8_t { unknown, refused, stored };
    std::string id;
    PartitionName where;
    Kind kind = Kind::message;
    std::int64_t sent_us = 0;              // log time
    std::int64_t accepted_us = INT64_MAX;  // a log time by which the broker had it
    Fate fate = Fate::unknown;
    std::optional<std::int64_t> offset = {};
    bool lost = false;                      // it left the log before the sink had committed it
    std::optional<std::uint64_t> key = {};  // of a Kafka record in a numbered topic
    bool tombstone = false;                 // its value is null, and a header has the payload instead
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
      redrive,
      configure,  // sets `retention`
      expire_table,
    };
    Kind kind = Kind::settle;
    PartitionName where;  // an empty partition means all
    std::string group = {};
    std::int64_t first = -1, last = INT64_MAX;
    RetentionRules retention = {};
    std::int64_t ended_us = INT64_MAX;  // log time
  };
  struct Message {
    std::size_t record = 0;
    std::int64_t ts_us = 0;
    std::int64_t frame_bytes = 0;  // or its part of a stored batch
    bool copied = false;           // into a dead letter, which has the time of the failure instead
  };
  // A message that was removed before any node could read it is missing.
  using Messages = std::map<std::int64_t, Message>;

  MixedModel(Harness& harness, const MixedPlan& plan);
  // Returns the model of a node that is restored from a backup. `began` is a copy of this model from when the
  // backup began, and `requests` was requests() when it ended.
  MixedModel restored(const MixedModel& began, std::size_t requests) const;
  bool is_restored() const { return restored_; }

  // Returns the id of a new record whose payload has `padding` more bytes than the least.
  std::string sending(const PartitionName& where, Record::Kind kind, std::size_t padding);
  void keyed(const std::string& id, std::uint64_t key, bool tombstone) {
    record_of(id).key = key;
    record_of(id).tombstone = tombstone;
  }
  void accepted(const std::string& id) { record_of(id).accepted_us = log_time_us(); }
  // The record is, or will be, a message.
  void stored(const std::string& id, std::optional<std::int64_t> offset = {});
  void refused(const std::string& id);
  // Returns the number for ended().
  std::size_t began(Request request);
  void ended(std::size_t request) { requests_.at(request).ended_us = log_time_us(); }
  std::size_t requests() const { return requests_.size(); }

  // Call this with each new record of a log, before advance().
  void appended(const PartitionName& where, const LogRecord& record,
                std::optional<std::int64_t> bytes_in_batch = {});
  // Checks the change from state() to `next`.
  void advance(NodeState next);
  const NodeState& state() const { return state_; }

  // A read that began at the virtual time `began_us` returned this payload, which may be extended.
  void read(const PartitionName& where, std::int64_t offset, BytesView payload, std::int64_t began_us);
  // The same for a pop.
  void delivered(const PartitionName& where, const std::string& group, const broker::Message& message,
                 std::int64_t began_us);
  // The same for a share fetch, which gave the record this delivery count.
  void acquired(const PartitionName& where, const std::string& group, std::int64_t offset, BytesView payload,
                int deliveries, std::int64_t began_us);
  // A fetch left out the offsets [from, end).
  void skipped(const PartitionName& where, std::int64_t from, std::int64_t end);
  // Such a read was told that the offset is out of range, or that its range never reached the lake.
  void denied(const PartitionName& where, std::int64_t offset, std::int64_t began_us);
  void reported_lost(const std::string& queue, std::string_view error);
  // Checks the rows of the table that the queue's commit pointer names.
  void check_table(const std::string& queue, const std::vector<const lake::ReadRecord*>& rows);
  // Call it when no timer or transaction is left.
  void check_all_arrived();

  const Messages& messages(const PartitionName& where) const { return partitions_.at(where).messages; }
  // Returns the first offset from `from` on that a fetch must return, or the partition's end.
  std::int64_t next_readable(const PartitionName& where, std::int64_t from) const;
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

 private:
  struct Erasure {
    store::ErasureRow row;
    std::int64_t seen_us = 0;  // virtual time
  };
  struct Partition {
    Messages messages;
    Messages before_restore;  // a backup may have only the end of an append, whose whole size still counts
    std::vector<Erasure> erasures;                                            // in order
    std::map<std::pair<std::string, std::int64_t>, std::int64_t> settled_us;  // virtual; by group and offset
    // By group: a pop passed the removed messages below this offset while the queue had no history.
    std::map<std::string, std::int64_t> passed;
    std::set<std::tuple<std::string, std::int64_t, int>> acquired;  // group, offset and delivery count
    bool had_base = false;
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
  Record* identify(const PartitionName& where, std::int64_t offset, BytesView payload);
  void locate(Record& record, std::int64_t offset);
  bool is_open(const Request& request, Request::Kind kind, const PartitionName& where) const;
  bool is_open(
      Request::Kind kind, const PartitionName& where,
      FunctionRef<bool(const Request&)> matches = [](const Request&) { return true; }) const;
  bool covers(const store::ErasureRow& erasure, const Record& record) const;
  bool left_history(const PartitionName& where, const QueueState& queue, std::int64_t offset) const;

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
  bool avro_ = false;
  bool restored_ = false;
  // In check_queue(): the dead letters that the queue's bounds have removed, less those that were missed. The
  // LimitChecker sees which they are.
  std::int64_t trimmed_ = 0;
  std::vector<Record> records_;  // by the number in the id
  std::vector<Request> requests_;
  std::map<PartitionName, Partition> partitions_;
  std::map<std::string, std::int64_t> no_history_us_;  // by queue: when readBeyondRetention was last seen off
};

}  // namespace queen::sim
