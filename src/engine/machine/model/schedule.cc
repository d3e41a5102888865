#include "machine/model/schedule.h"

#include <algorithm>

#include "base/invariant.h"
#include "base/text.h"
#include "cron/cron.h"

namespace queen::machine {

std::string occurrence_id(std::string_view key, std::int64_t due_us) {
  std::string id(key);
  append_iso_micros(id += '@', due_us);
  return id;
}

std::string next_transaction_id(std::string_view key, const store::TimerRow& timer) {
  return timer.recurrence ? occurrence_id(key, timer.deliver_at) : timer.transaction_id;
}

RequestResult<Schedule> Schedule::of(const store::Recurrence& recurrence) {
  INVARIANT(recurrence.valid(), "a schedule needs either an interval or a cron expression");

  Schedule out;
  out.interval_us_ = recurrence.interval_us;
  if (recurrence.cron.empty()) return out;

  auto expression = cron::Expression::parse(recurrence.cron, recurrence.zone);
  if (!expression) return RequestError{ErrorCode::bad_request, to_valid_utf8(expression.error().what)};
  out.cron_ = std::make_shared<const cron::Expression>(*std::move(expression));
  return out;
}

std::optional<std::int64_t> Schedule::first(std::optional<std::int64_t> start_us, std::int64_t now_us) const {
  if (cron_) return cron_->next_after(std::max(now_us, start_us.value_or(0) - 1));
  if (start_us > now_us) return start_us;
  return catch_up(start_us.value_or(now_us), now_us).next_us;
}

std::optional<std::int64_t> Schedule::after(std::int64_t occurrence_us) const {
  return cron_ ? cron_->next_after(occurrence_us) : occurrence_us + interval_us_;
}

bool Schedule::has_reached(std::int64_t start_us, std::int64_t next_us, std::int64_t now_us) const {
  const bool is_in_step = cron_ || (next_us - start_us) % interval_us_ == 0;
  return is_in_step && start_us <= next_us && next_us <= first(start_us, now_us);
}

Occurrence Schedule::catch_up(std::int64_t due_us, std::int64_t now_us) const {
  INVARIANT(due_us <= now_us, "an occurrence at {} fires at {}", due_us, now_us);

  if (cron_) {
    const cron::Passed later = cron_->passed(due_us, now_us);
    return {.due_us = later.count > 0 ? later.last_us : due_us,
            .missed = later.count,
            .next_us = later.next_us.value_or(INT64_MAX)};
  }

  const std::int64_t missed = (now_us - due_us) / interval_us_;
  return {.due_us = due_us + missed * interval_us_,
          .missed = static_cast<std::uint64_t>(missed),
          .next_us = due_us + (missed + 1) * interval_us_};
}

}  // namespace queen::machine
