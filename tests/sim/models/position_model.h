// Predicts where a consumer group resumes. Requires one client per group, which knows every call's outcome.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <variant>
#include <vector>

#include "sim/models/message_model.h"

namespace queen::sim {

// A position in a partition.
struct AtOffset {
  std::int64_t offset = 0;
};
struct SinceTimestamp {  // the first message at or after this timestamp
  std::int64_t us = 0;
};
struct AtEnd {  // the end of the partition at some log time in (before, after]
  std::int64_t before_us = 0, after_us = 0;
};
using GroupPosition = std::variant<AtOffset, SinceTimestamp, AtEnd>;

class PositionModel {
 public:
  PositionModel(Trace& trace, std::string queue) : trace_(trace), queue_(std::move(queue)) {}

  // Sets where the group starts in partitions without a cursor, unless it is already registered.
  void registered(const std::string& group, GroupPosition start);
  bool is_registered(const std::string& group) const {
    const auto found = groups_.find(group);
    return found != groups_.end() && found->second.start.has_value();
  }
  // Records a pop whose default position is `start`. A single-partition pop does not register the group; it
  // creates a cursor only if it delivered messages or starts at the end.
  void popped(const std::string& group, const std::optional<std::string>& partition, GroupPosition start,
              bool delivered);
  // Changes the subscription policy. Existing cursors are unaffected.
  void subscribed(const std::string& group, std::int64_t from_us);
  void set_position(const std::string& group, const std::string& partition, GroupPosition position);
  void clear_position(const std::string& group, const std::string& partition);
  void deleted(const std::string& group, bool registration_too);
  // Stops tracking the group after a call with an unknown outcome.
  void lost(const std::string& group) { groups_.erase(group); }
  // Records a delivery that starts at offset `first`.
  void delivered(const std::string& group, const std::string& partition, std::int64_t first);

  // Checks where each delivery started, and the positions that the node reports.
  void check(const std::map<PartitionName, PartitionRead>& logs, SimNode& node);

 private:
  struct Group {
    std::optional<GroupPosition> start;
    std::map<std::string, GroupPosition> positions;  // by partition
  };
  struct Delivery {
    std::string group, partition;
    GroupPosition position;
    std::int64_t first;
  };
  bool fits(const GroupPosition& position, std::int64_t first, const std::vector<LogRecord>& records) const;

  Trace& trace_;
  const std::string queue_;
  std::map<std::string, Group> groups_;
  std::vector<Delivery> deliveries_;
};

}  // namespace queen::sim
