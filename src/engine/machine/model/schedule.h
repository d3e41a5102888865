// The times of a schedule, which is a timer with a store::Recurrence.
//
// The timer's row has the time of the next occurrence. The leader works out the one after that, and the entry
// that pushes the message also stores it. So an occurrence is neither doubled nor lost, whoever leads next
// and whatever consumers do, and apply needs no zone data. If several occurrences have passed, the last one
// fires, and counts the others as missed. Times are log times in µs.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/request_error.h"
#include "store/schema/rows.h"

namespace queen::cron {
class Expression;
}

namespace queen::machine {

// The headers of an occurrence's message.
inline constexpr std::string_view kDueAtHeader = "queen-due-at", kMissedHeader = "queen-missed";

// Returns the transaction id of the message of an occurrence.
std::string occurrence_id(std::string_view key, std::int64_t due_us);
// Returns that of the next message of any timer, if it fires on time.
std::string next_transaction_id(std::string_view key, const store::TimerRow& timer);

struct Occurrence {
  std::int64_t due_us = 0;
  std::uint64_t missed = 0;  // the occurrences between the last that has fired and this one
  std::int64_t next_us = 0;
};

class Schedule {
 public:
  // Errors: bad_request.
  static RequestResult<Schedule> of(const store::Recurrence& recurrence);

  // Returns the first time after `now_us`, and not before `start_us`. An interval counts from `start_us`, or
  // else from now. These two return nullopt if there is no such time.
  std::optional<std::int64_t> first(std::optional<std::int64_t> start_us, std::int64_t now_us) const;
  std::optional<std::int64_t> after(std::int64_t occurrence_us) const;
  // Returns whether a schedule that started at `start_us` could by now have `next_us` as its next occurrence.
  bool has_reached(std::int64_t start_us, std::int64_t next_us, std::int64_t now_us) const;

  // Returns what fires at `now_us`, if the next occurrence was due at `due_us`.
  Occurrence catch_up(std::int64_t due_us, std::int64_t now_us) const;

 private:
  std::int64_t interval_us_ = 0;
  std::shared_ptr<const cron::Expression> cron_;  // null with an interval
};

}  // namespace queen::machine
