#include "cron/cron.h"

#include <fmt/format.h>

#include <string>

#include "base/invariant.h"
#include "base/time_units.h"

// Implemented in bridge/src/lib.rs, whose structs these must match. Times are in seconds.
extern "C" {

struct CronText {
  const char* data;
  std::size_t size;
};
struct CronPassed {
  std::uint64_t count;
  std::int64_t last, next;  // `next` is 0 for never
};

ZonedCron* queen_cron_parse(CronText expression, CronText zone, void (*on_error)(void*, CronText),
                            void* context);
CronPassed queen_cron_passed(const ZonedCron* cron, std::int64_t after, std::int64_t until);
void queen_cron_free(ZonedCron* cron);
}

namespace queen::cron {

Expression::Expression(ZonedCron* parsed) : parsed_(parsed, queen_cron_free) {}

Result<Expression> Expression::parse(std::string_view text, std::string_view zone) {
  constexpr std::size_t kBytesMax = 512;
  if (text.empty() || zone.empty() || text.size() > kBytesMax || zone.size() > kBytesMax)
    return Error{Errc::invalid, fmt::format("cron and timeZone must each have 1 to {} bytes", kBytesMax)};

  std::string reason;
  const auto keep_reason = [](void* context, CronText why) {
    static_cast<std::string*>(context)->assign(why.data, why.size);
  };
  ZonedCron* const parsed =
      queen_cron_parse({text.data(), text.size()}, {zone.data(), zone.size()}, keep_reason, &reason);
  if (parsed == nullptr) return Error{Errc::invalid, std::move(reason)};
  return Expression(parsed);
}

Passed Expression::passed(std::int64_t after_us, std::int64_t until_us) const {
  INVARIANT(0 <= after_us && after_us <= until_us, "{} to {} is no span of time", after_us, until_us);

  const CronPassed found = queen_cron_passed(parsed_.get(), after_us / kSecondUs, until_us / kSecondUs);
  Passed out{.count = found.count, .last_us = found.last * kSecondUs};
  if (found.next != 0) out.next_us = found.next * kSecondUs;
  return out;
}

}  // namespace queen::cron
