// The options of a queue. The planner, the requests and responses of the API, OpenAPI and queenctl all follow
// from the table here, so a new option is a member of QueueRow and a line of the table.
#pragma once

#include <array>
#include <variant>

#include "machine/model/data_version.h"
#include "store/schema/rows.h"

namespace queen::machine {

struct QueueOption {
  using Row = store::QueueRow;
  using Label = std::optional<std::string>;
  // `thousandths`: clients see a fraction, while commands and the row have a thousand times that.
  enum class Unit : std::uint8_t { none, seconds, milliseconds, thousandths };

  std::string_view name;  // in JSON and in ConfigureCommand
  std::variant<bool Row::*, std::int32_t Row::*, std::int64_t Row::*, std::string Row::*, Label Row::*>
      member;
  std::string_view flag = {};  // of queenctl; empty if the option is only stored, for compatibility
  std::string_view help = "Stored for compatibility, without effect";  // without the unit or a full stop
  Unit unit = Unit::none;
  std::int64_t min = INT32_MIN, max = INT32_MAX;
  bool clamps = false;  // a number beyond a limit becomes the limit, instead of an error
  std::uint32_t data_version = kDataVersionMin;  // that any value but 0 needs

  constexpr QueueOption within(std::int64_t low, std::int64_t high = INT32_MAX) const {
    return {name, member, flag, help, unit, low, high, clamps, data_version};
  }
  constexpr QueueOption clamped(std::int64_t low, std::int64_t high = INT32_MAX) const {
    return {name, member, flag, help, unit, low, high, true, data_version};
  }
  constexpr QueueOption since(std::uint32_t version) const {
    return {name, member, flag, help, unit, min, max, clamps, version};
  }
  template <class Value>
  constexpr bool is() const {
    return std::holds_alternative<Value Row::*>(member);
  }
};

// In the order of responses, which have the labels elsewhere.
inline constexpr auto kQueueOptions = [] {
  using enum QueueOption::Unit;
  using Option = QueueOption;
  using Row = store::QueueRow;
  return std::to_array<Option>({
      {"priority", &Row::inactive_priority},
      {"leaseTime", &Row::lease_time, "--lease-time", "How long a consumer has to acknowledge a pop",
       seconds},
      {"retryLimit", &Row::retry_limit, "--retry-limit", "Redeliveries after failed acks"},
      {"retryDelay", &Row::retry_delay, "--retry-delay",
       "How long a failed ack holds the partition for that group", milliseconds},
      Option{"maxDeliveries", &Row::max_deliveries, "--max-deliveries",
             "Expired leases after which a message is dead-lettered; 0 is off"}
          .within(0),
      {"maxSize", &Row::inactive_max_size},
      {"maxQueueSize", &Row::inactive_max_size, {}, "An older name of maxSize"},
      {"ttl", &Row::ttl},
      {"deadLetterQueue", &Row::dead_letter_queue, "--dead-letter-queue",
       "Dead-letters a message that exceeds the retry limit"},
      {"dlqAfterMaxRetries", &Row::dlq_after_max_retries, "--dlq-after-max-retries",
       "The same as deadLetterQueue; set both to false to turn it off"},
      {"delayedProcessing", &Row::delayed_processing, "--delayed-processing",
       "The time from a push until its messages can be popped", seconds},
      {"windowBuffer", &Row::window_buffer, "--window-buffer",
       "How long a partition collects messages before it delivers them", seconds},
      Option{"windowBufferMaxSeconds", &Row::window_buffer_max_seconds, "--window-buffer-max",
             "The longest wait of the oldest message while pushes keep arriving", seconds}
          .clamped(0),
      {"retentionSeconds", &Row::retention_seconds, "--retention",
       "The age at which messages are removed, consumed or not; 0 is off", seconds},
      {"completedRetentionSeconds", &Row::completed_retention_seconds, "--completed-retention",
       "The age at which consumed messages are removed; 0 is off", seconds},
      {"retentionEnabled", &Row::retention_enabled, "--retention-enabled",
       "Enables retentionSeconds and completedRetentionSeconds"},
      {"encryptionEnabled", &Row::encryption_enabled, "--encryption",
       "Encrypts new payloads with QUEEN_ENCRYPTION_KEY"},
      {"maxWaitTimeSeconds", &Row::max_wait_time_seconds, "--max-wait-time",
       "The age at which messages are removed in any case; 0 is off", seconds},
      Option{"minPopWaitTime", &Row::min_pop_wait_time}.clamped(0, 60'000),
      Option{"dedupWindowSeconds", &Row::dedup_window_seconds, "--dedup-window",
             "How long a partition remembers a transaction id", seconds}
          .clamped(0),
      {"retentionSinkHold", &Row::retention_sink_hold, "--sink-hold",
       "A sink that must commit a message before retention removes it"},
      Option{"retentionSinkHoldMaxSeconds", &Row::retention_sink_hold_max_seconds, "--sink-hold-max",
             "The age at which the sink's hold ends; a minute to 365 days", seconds}
          .within(60, 31'536'000),
      Option{"retryMultiplier", &Row::retry_multiplier_permille, "--retry-multiplier",
             "Multiplies the retry delay after each further failure; 1 to 100", thousandths}
          .within(1000, 100'000),
      Option{"retryDelayMax", &Row::retry_delay_max, "--retry-delay-max",
             "The longest retry delay; 0 is no limit", milliseconds}
          .within(0),
      Option{"retryJitter", &Row::retry_jitter_permille, "--retry-jitter",
             "Shortens each retry delay at random by up to this fraction; 0 to 1", thousandths}
          .within(0, 1000),
      {"readBeyondRetention", &Row::read_beyond_retention, "--read-beyond-retention",
       "Reads what retention has removed from the lake. Sets the sink's hold, without an end"},
      Option{"retentionMessages", &Row::retention_messages, "--retention-messages",
             "How many of its newest messages each partition keeps; 0 is no limit"}
          .within(0, INT64_MAX)
          .since(kKafkaStorageVersion),
      Option{"retentionBytes", &Row::retention_bytes, "--retention-bytes",
             "How many bytes of its newest messages each partition keeps, uncompressed; 0 is no limit"}
          .within(0, INT64_MAX)
          .since(kKafkaStorageVersion),
      {"namespace", &Row::namespace_name, "--namespace", "A label by which a pop can select queues"},
      {"task", &Row::task, "--task", "A second label by which a pop can select queues"},
  });
}();

}  // namespace queen::machine
