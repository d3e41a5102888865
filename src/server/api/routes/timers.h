// Operations on timers and their results, which transactions also contain.
#pragma once

#include "api/routes/operations.h"

namespace queen::api::timer_routes {

// Milliseconds, possibly with a fraction. Saturates at a quarter of the range of `us`.
struct Delay {
  static constexpr std::string_view kSchema = R"("type":"number")", kExpected = "a number of milliseconds";
  bool read(const JsonValue& json);
  std::int64_t us = 0;
};
struct Base64 {
  static constexpr std::string_view kSchema = R"("type":"string","contentEncoding":"base64")";
  static constexpr std::string_view kExpected = "base64, padded";
  bool read(const JsonValue& json);
  void write(JsonWriter& out) const { out.text(base64(bytes)); }
  Bytes bytes;
};

struct TimerName {
  std::string queue, timer_key;
  static constexpr std::array kFields{
      field("queue").required().non_empty().reason("timers_queue_required"),
      field("timer_key", "A queue has at most one pending timer for each key.").required().non_empty()};
};
BOOST_DESCRIBE_STRUCT(TimerName, (), (queue, timer_key))

struct TimerMessage : TimerName, wire::MetadataInput {
  std::optional<Delay> delay_ms;
  std::optional<std::int64_t> every_ms;
  std::optional<Instant> at;
  std::optional<std::string> cron, time_zone;
  std::string txn, partition{request::kDefaultPartition};
  std::optional<bool> encrypted;
  bool payload_zstd = false, binary = false;
  Base64 payload;
  static constexpr std::array kFields{
      field("delay_ms", "From the commit; 0 or less is due at once. A schedule starts then.")
          .in_milliseconds(),
      field("at", "A time, in place of delayMs."),
      field("every_ms", "Makes a schedule that fires at this interval.")
          .range(1'000, 3'153'600'000'000)
          .in_milliseconds(),
      field("cron", "Makes a schedule: five fields, six with the second first, or a name such as @daily.")
          .non_empty(),
      field("time_zone", "The IANA time zone of `cron`; UTC by default.").non_empty(),
      field("txn",
            "The transactionId of the message; at most 65,535 bytes. Required, except for a schedule, which "
            "takes none.")
          .non_empty(),
      field("partition").non_empty(),
      field("encrypted", "The client encrypted the payload. Not allowed where the broker encrypts."),
      field("payload_zstd", "The payload is compressed with zstd. It is delivered decompressed."),
      field("binary", "The payload is delivered as a binary value, in payloadBase64."),
      field("payload")
          .required("payload is missing", "timers_payload_required")
          .reason("timers_payload_not_base64")};
};
BOOST_DESCRIBE_STRUCT(TimerMessage, (TimerName, wire::MetadataInput),
                      (delay_ms, at, every_ms, cron, time_zone, txn, partition, encrypted, payload_zstd,
                       binary, payload))

struct TimerSchedule : Op<"schedule">, TimerMessage {};
BOOST_DESCRIBE_STRUCT(TimerSchedule, (Op<"schedule">, TimerMessage), ())

struct TimerReschedule : Op<"reschedule">, TimerMessage {};
BOOST_DESCRIBE_STRUCT(TimerReschedule, (Op<"reschedule">, TimerMessage), ())

struct TimerEcho {
  std::string txn;
  static constexpr std::array kFields{
      field("txn", "Returned in the result if no timer is pending.").non_empty()};
};
BOOST_DESCRIBE_STRUCT(TimerEcho, (), (txn))

struct TimerCancel : Op<"cancel">, TimerName, TimerEcho {};
BOOST_DESCRIBE_STRUCT(TimerCancel, (Op<"cancel">, TimerName, TimerEcho), ())

using TimerOperation = std::variant<TimerSchedule, TimerReschedule, TimerCancel>;

// Whether Request::reserve() refused a decompressed payload, or the cluster is being upgraded.
inline bool is_refusal(const OperationError& fault) {
  return fault.error == ErrorCode::overloaded || fault.error == ErrorCode::body_too_large ||
         fault.error == ErrorCode::retry;
}
// Returns the first fault: timers_bad_request, timer_horizon_exceeded, payload_too_large, name_too_long, or
// one for which is_refusal() is true.
Rejection read_timers(Request& request, const Operations<TimerOperation>& operations,
                      machine::TimersCommand& out);

// What the tenant's quota limits.
struct TimerUsage {
  broker::UsageDelta adds;
  std::int64_t delay_us_max = 0;
};
TimerUsage usage_of(const Request& request, const machine::TimersCommand& command);

// Returns the command to submit, with message ids, the producer and encrypted payloads. `read` keeps its own
// payloads only if this node has a key, because only then can submit_encrypting() prepare it again.
machine::TimersCommand prepare_timers(const Request& request, machine::TimersCommand& read);

struct TimerResult {
  bool ok;
  machine::TimerOpOutcome::Status status;
  std::string_view queue, timer_key;
  std::optional<std::string_view> txn{};
  Omitted<Uuid> message_id{};
  Omitted<Instant> deliver_at{};
  Omitted<std::vector<Instant>> next{};
  static constexpr std::array kFields{field("ok", "False if a cancel found no timer; it may have fired."),
                                      field("next", "The next three times of a schedule.")};
};
BOOST_DESCRIBE_STRUCT(TimerResult, (), (ok, status, queue, timer_key, txn, message_id, deliver_at, next))
// Borrows from both arguments.
TimerResult result_of(const machine::TimerOp& op, const machine::TimerOpOutcome& outcome);

}  // namespace queen::api::timer_routes
