// Cron expressions in IANA time zones. The zone data is compiled in, so nothing here does I/O, and every node
// of a release finds the same times.
//
// Each local time that matches is one instant. If daylight saving skips it, that is the end of the gap, and
// if it is repeated, the first of the two. Local times with the same instant fire once.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include "base/result.h"

struct ZonedCron;

namespace queen::cron {

// The occurrences in a span of time. Times are microseconds since the epoch.
struct Passed {
  std::uint64_t count = 0;
  std::int64_t last_us = 0;                  // of the last one, if there is any
  std::optional<std::int64_t> next_us = {};  // of the first after the span, unless there never is one
};

// Thread-safe.
class Expression {
 public:
  // `text` has five fields, or six with the second first, or is a name such as `@daily`. Errors: invalid.
  static Result<Expression> parse(std::string_view text, std::string_view zone);

  // Counts the occurrences after `after_us` and up to `until_us`. It takes one search for each hour with any.
  Passed passed(std::int64_t after_us, std::int64_t until_us) const;
  std::optional<std::int64_t> next_after(std::int64_t us) const { return passed(us, us).next_us; }

 private:
  explicit Expression(ZonedCron* parsed);

  std::shared_ptr<ZonedCron> parsed_;
};

}  // namespace queen::cron
