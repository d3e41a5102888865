// Creating queues and changing their options.
#pragma once

#include "machine/commands/command.h"

namespace queen::machine {

// Creates or updates a queue. The maps hold only the options sent; nullopt restores an option's default.
struct ConfigureCommand {
  static constexpr std::size_t kCommandId = 4;
  using Outcome = struct ConfigureOutcome;
  std::string queue;
  bool replace = false;
  std::map<std::string, std::optional<std::int64_t>>
      integers;  // by API name, e.g. "leaseTime"; booleans are 0 or 1, and fractions are in thousandths
  std::map<std::string, std::optional<std::string>> texts;  // "namespace", "task", "retentionSinkHold"
  Uuid queue_uuid;                                          // used if the queue is created

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return 2 * kCommandBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(ConfigureCommand, (), (queue, replace, integers, texts, queue_uuid))

struct ConfigureOutcome {
  static constexpr std::size_t kOutcomeId = 4;
  store::QueueRow row;
};
BOOST_DESCRIBE_STRUCT(ConfigureOutcome, (), (row))

// Sets the options of the command that kQueueOptions has, and ignores others. Errors: bad_request, for a
// value that the option cannot have; `row` may then be partly changed. It does not check combinations.
std::optional<RequestError> set_options(store::QueueRow& row, const ConfigureCommand& configure);

using ConfigureFamily = Family<ConfigureCommand>;

namespace detail {
RequestResult<ConfigureOutcome> plan(Cycle&, const Command&, const ConfigureCommand&);
}  // namespace detail

}  // namespace queen::machine
