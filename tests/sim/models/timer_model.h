// Tracks timer operations and checks which timers must and must not have fired.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "sim/models/message_model.h"
#include "sim/runtime/trace.h"

namespace queen::sim {

struct TimerName {
  std::string queue, key;
  auto operator<=>(const TimerName&) const = default;
};
// An acknowledged schedule operation. Its log time is `deliver_at` minus the delay.
struct TimerSet {
  std::string transaction_id;  // unique
  std::string partition;
  std::int64_t timestamp_us = 0, deliver_at = 0;
  bool rescheduled = false;  // replaced a pending timer
};
// Log times around a call.
struct CallTimes {
  std::int64_t before_us = 0, after_us = 0;
};

class TimerModel {
 public:
  explicit TimerModel(Trace& trace) : trace_(trace) {}

  // Records a request in flight; the id is empty for a cancel. It may take effect at any time until one of
  // the following methods records its response.
  void sending(const TimerName& name, const std::string& transaction_id);
  void scheduled(const TimerName& name, const TimerSet& set, CallTimes times);
  void cancelled(const TimerName& name, const std::string& transaction_id, CallTimes times);
  void absent(const TimerName& name, CallTimes times);
  // Records that the operation had no effect.
  void rejected(const TimerName& name, const std::string& transaction_id);

  // Checks that each timer fired once, or was replaced or cancelled. No timer may be pending.
  void check(const std::map<PartitionName, PartitionRead>& logs);

 private:
  struct Fired {
    PartitionName where;
    std::int64_t ts_us = 0;
  };
  struct Cancel {
    std::string transaction_id;
    CallTimes times;
  };
  struct Timer {
    std::vector<TimerSet> sets;       // in response order
    std::vector<Cancel> cancels;      // cancels that removed a timer
    std::vector<CallTimes> absences;  // cancels that found nothing
    std::set<std::string> sent, rejected;
    int in_flight = 0;  // operations without a response
  };
  using FiredById = std::map<std::string, Fired, std::less<>>;

  void check_timer(const TimerName& name, const Timer& timer, const FiredById& fired);
  void check_set(const TimerName& name, const Timer& timer, const TimerSet& set, const FiredById& fired);
  void check_cancels(const TimerName& name, const Timer& timer, const FiredById& fired);
  bool may_replace(const Timer& timer, const TimerSet& set, const FiredById& fired) const;

  Trace& trace_;
  std::map<TimerName, Timer> timers_;
};

}  // namespace queen::sim
