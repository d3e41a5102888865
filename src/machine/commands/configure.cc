#include "machine/commands/configure.h"

#include <algorithm>

#include "machine/model/queue_options.h"
#include "machine/model/retention_policy.h"
#include "machine/model/sink_keys.h"
#include "machine/plan/cycle.h"

namespace queen::machine {

std::optional<RequestError> set_options(store::QueueRow& row, const ConfigureCommand& configure) {
  const store::QueueRow defaults = store::QueueRow::configure_defaults();
  for (const QueueOption& option : kQueueOptions) {
    const auto set = [&]<class Value>(Value store::QueueRow::* member) {
      if constexpr (std::is_integral_v<Value>) {
        const auto given = configure.integers.find(std::string(option.name));
        if (given == configure.integers.end()) return true;
        const std::int64_t number = given->second.value_or(defaults.*member);
        row.*member = static_cast<Value>(std::clamp(number, option.min, option.max));
        return option.clamps || (number >= option.min && number <= option.max);
      } else {
        const auto given = configure.texts.find(std::string(option.name));
        if (given != configure.texts.end())
          row.*member = given->second ? Value(*given->second) : defaults.*member;
        return true;
      }
    };
    if (std::visit(set, option.member)) continue;
    const std::int64_t scale = option.unit == QueueOption::Unit::thousandths ? store::QueueRow::kPermille : 1;
    return RequestError{ErrorCode::bad_request, fmt::format("{} must be within {}..{}", option.name,
                                                            option.min / scale, option.max / scale)};
  }
  if (is_sink_hold_name(row.retention_sink_hold)) return std::nullopt;
  return RequestError{ErrorCode::bad_request,
                      "retentionSinkHold must be at most 64 characters of A-Z a-z 0-9 . _ -"};
}

namespace detail {
namespace {

// Returns an empty string unless some options cannot be combined.
std::string_view conflict_of(const store::QueueRow& row) {
  if (row.read_beyond_retention && row.retention_sink_hold.empty())
    return "readBeyondRetention needs retentionSinkHold; turn both off, or neither";
  if (row.read_beyond_retention && row.max_wait_time_seconds > 0)
    return "maxWaitTimeSeconds discards messages, and readBeyondRetention keeps them; use retentionSeconds";
  if (row.read_beyond_retention && RetentionLimits(row).any())
    return "readBeyondRetention needs retention by age; set retentionMessages and retentionBytes to 0";
  return {};
}

}  // namespace

RequestResult<ConfigureOutcome> plan(Cycle& cycle, const Command& command,
                                     const ConfigureCommand& configure) {
  const auto* old = queue_row(cycle.view, command.tenant, configure.queue);
  store::QueueRow row = old && !configure.replace ? *old : store::QueueRow::configure_defaults();
  row.uuid = old ? old->uuid : configure.queue_uuid;
  row.created_at = old ? old->created_at : cycle.now;
  if (old) row.pauses = old->pauses;
  if (auto error = set_options(row, configure)) return *std::move(error);
  for (const QueueOption& option : kQueueOptions)
    if (const auto given = configure.integers.find(std::string(option.name));
        option.data_version > kDataVersionMin && given != configure.integers.end() &&
        given->second.value_or(0) != 0)
      if (auto error = require_data_version(cycle.view, option.name, option.data_version))
        return *std::move(error);
  if (const std::string_view conflict = conflict_of(row); !conflict.empty())
    return RequestError{ErrorCode::bad_request, std::string(conflict)};
  if (old && row.read_beyond_retention && !old->read_beyond_retention) {
    const store::Queue& queue = *cycle.view.find_queue(command.tenant, configure.queue);
    if (cleaning_policy(cycle.view, queue).compacts || !bases_of(cycle.view, queue).empty())
      return RequestError{
          ErrorCode::bad_request,
          "readBeyondRetention cannot be set on a topic that is compacted or has compacted "
          "records; set cleanup.policy=delete, and let retention or DeleteRecords remove them"};
  }
  if (old) keep_history_times(row, *old, cycle.now);
  if (!old || *old != row) cycle.emit(QueueUpsert{command.tenant, configure.queue, row});
  return ConfigureOutcome{std::move(row)};
}

}  // namespace detail
}  // namespace queen::machine
