// Tracks pushes to a queue and deletions of it, and uses log time to decide which messages must, may and must
// not exist.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "sim/models/message_model.h"
#include "sim/runtime/trace.h"

namespace queen::sim {

class RecreateModel {
 public:
  explicit RecreateModel(Trace& trace) : trace_(trace) {}

  // The call's log time is in (before_us, after_us].
  struct Times {
    std::int64_t before_us = 0, after_us = 0;
  };
  // Records a push or a retry in flight.
  void sending(const std::string& partition, const std::string& id);
  void stored(const std::string& partition, const std::string& id, std::uint64_t offset, bool duplicate,
              Times times);
  void rejected(const std::string& partition, const std::string& id);
  void deleting() { ++deletions_in_flight_; }
  void deleted(bool existed, Times times);
  void not_deleted() { --deletions_in_flight_; }
  void delivered(const std::string& partition, const std::string& group, const LogRecord& record,
                 Times times);

  // Checks the final logs, and that each group received all of their messages.
  void check(const std::map<std::string, PartitionRead>& logs, const std::set<std::string>& groups);
  // Checks that an existing dead letter does not predate a deletion.
  void check_dead_letter(const std::string& transaction_id, std::int64_t failed_at);

 private:
  struct Push {
    std::uint64_t offset = 0;
    Times times;
  };
  struct Message {
    std::vector<Push> stored;
    int in_flight = 0;  // pushes without a response
  };
  using MessageKey = std::pair<std::string, std::string>;  // partition and id

  bool surely_gone(std::int64_t timestamp_us, std::int64_t by_us) const;
  bool may_be_deleted(Times first, Times second) const;
  void check_log(const std::string& partition, const PartitionRead& log, const std::set<std::string>& groups);
  void check_stored(const std::string& partition, const std::string& id, const Message& message,
                    const std::map<std::string, PartitionRead>& logs);
  void check_orders();

  Trace& trace_;
  std::map<MessageKey, Message> messages_;
  std::vector<Times> deletions_;  // those that found the queue
  int deletions_in_flight_ = 0;
  std::map<std::pair<std::string, std::string>, std::set<std::pair<std::string, std::int64_t>>> delivered_;
};

}  // namespace queen::sim
