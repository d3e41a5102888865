// Tracks pushes and their responses, and checks which messages must, may and must not be in the logs.
#pragma once

#include <compare>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "sim/runtime/node.h"
#include "sim/runtime/trace.h"

namespace queen::sim {

struct PartitionName {
  std::string queue, partition;
  auto operator<=>(const PartitionName&) const = default;
};

// Derives a payload from the transaction id, so that any reader can verify it. About one in eight is
// extended. An id that ends with `*` and a number gets plain JSON with that many bytes of padding.
// See also kAvroMark and kShapeMark.
std::string payload_of(std::string_view transaction_id);

// A record read from the node.
struct LogRecord {
  std::uint64_t offset = 0;
  std::int64_t ts_us = 0;
  std::string transaction_id, payload;
  bool timestamp_known = true;
  bool encrypted = false;  // in the log; `payload` is not
};
struct PartitionRead {
  std::uint64_t log_start = 0, end = 0;
  std::vector<LogRecord> records;
};

// The messages that retention must preserve.
enum class Kept : std::uint8_t { all, unread, nothing };

// The queue settings that the model needs. A `retention_us` of 0 means forever.
struct QueueRules {
  std::int64_t retention_us = 0;
  bool exists = false;  // its creation was acknowledged
  bool encrypted = false;
  Kept kept = Kept::all;
};

class MessageModel {
 public:
  explicit MessageModel(Trace& trace) : trace_(trace) {}

  void set_rules(const std::string& queue, QueueRules rules) { rules_[queue] = rules; }
  const QueueRules& rules(const std::string& queue) { return rules_[queue]; }
  // Records a push in flight. From now on the message may appear in the log, at any offset.
  void sending(const PartitionName& where, const std::string& transaction_id);
  // Records that the push of an earlier sending() certainly had no effect.
  void rejected(const PartitionName& where, const std::string& transaction_id) {
    --partitions_[where].sent[transaction_id].pushes;
  }
  // Records that each batch must be appended atomically, whatever the response.
  void expect_atomic(const std::vector<std::pair<PartitionName, std::vector<std::string>>>& batches);
  // Records an acknowledgement and the log times around the call. `before_us` is unset for a duplicate.
  void stored(const PartitionName& where, const std::string& transaction_id, std::uint64_t offset,
              std::optional<std::int64_t> before_us, std::int64_t after_us);
  // Checks and records a message that a client received.
  void seen(const PartitionName& where, const LogRecord& record);

  const std::string& transaction_at(const PartitionName& where, std::uint64_t offset) {
    return partitions_[where].at.at(offset);
  }

  // Returns, for each partition, the offset after the last message that a client has learnt of.
  std::vector<std::pair<PartitionName, std::uint64_t>> known_ends() const;

  // Reads every partition in full and checks it against the model.
  void check(SimNode& node);
  // Returns the known messages below `offset`, in order. For one that was never read, `ts_us` is only an
  // upper bound.
  std::vector<LogRecord> gone(const PartitionName& where, std::uint64_t offset) const;
  // Reads a whole partition. On failure, reports a violation and returns nullopt.
  std::optional<PartitionRead> read(SimNode& node, const PartitionName& where,
                                    std::string_view tenant = kDefaultTenant);
  // Returns the logs read by the last check().
  const std::map<PartitionName, PartitionRead>& logs() const { return logs_; }
  std::uint64_t messages() const { return messages_; }

 private:
  struct Sent {
    std::optional<std::uint64_t> offset;  // set once acknowledged
    std::optional<std::int64_t> before_us;
    std::int64_t after_us = INT64_MAX;
    int pushes = 0;  // that may have stored it
  };
  struct Partition {
    std::map<std::string, Sent> sent;
    std::map<std::uint64_t, std::string> at;  // transaction ids by offset
    std::map<std::uint64_t, std::int64_t> timestamps;
  };

  void check_partition(const PartitionName& where, const Partition& partition, const PartitionRead& log,
                       std::int64_t now_us);
  void check_records(const PartitionName& where, const Partition& partition, const PartitionRead& log);
  void check_partition_lists(SimNode& node);
  void check_atomic_batches();
  void record_offset(const PartitionName& where, std::uint64_t offset, const std::string& transaction_id);

  Trace& trace_;
  std::map<PartitionName, Partition> partitions_;
  std::map<std::string, QueueRules> rules_;
  std::map<PartitionName, PartitionRead> logs_;
  std::vector<std::pair<PartitionName, std::vector<std::string>>> atomic_batches_;
  std::set<std::pair<PartitionName, std::string>> repeated_;  // sent by a later push as well
  std::uint64_t messages_ = 0;
};

}  // namespace queen::sim
