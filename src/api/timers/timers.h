// /api/v1/timers: scheduling, cancelling and inspecting delayed messages.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "api/common/encryption.h"
#include "broker/query/state/timer_reads.h"
#include "broker/quota/tenant_limiter.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {

// An error from the timer routes, rendered as `{"error":…,"reason":…,"detail":…}`.
struct TimerError {
  // In a transaction, a `shape` (malformed request) error is a 400, `value` and `name` are rollbacks, and
  // `overloaded` is a 429.
  enum class Kind : std::uint8_t { shape, value, name, overloaded } kind = Kind::shape;
  int status = 400;
  std::string error = "timers_bad_request";
  std::string reason, detail;
};
http::Response timer_error_response(const TimerError& error);
// Renders a broker error in the timer format if its code has a mapping, and in the standard format otherwise.
http::Response timer_request_error_response(const broker::RequestError& error);

struct TimerLimits {
  std::size_t ops_max = SIZE_MAX;
  std::int64_t horizon_s = 0, payload_bytes_max = 0;
  std::uint64_t raw_bytes_max = 0;  // total decompressed bytes per request
  // Returns true if the queue encrypts payloads. If null, no queue does.
  std::function<bool(std::string_view queue)> encrypts;
  // Called with the bytes decompressed so far; returns false if there is no memory for them. May be null.
  std::function<bool(std::uint64_t)> reserve = nullptr;
};
// Returns the per-request limits. `encrypts` reads this node's queue configuration.
TimerLimits timer_limits(const SharedContext& context, const std::string& tenant);
// Adds the limits of the request's policy and of the body budget. Borrows the request's reply.
TimerLimits timer_limits(const SharedContext& context, const std::string& tenant, const Inbound& inbound);
// Returns the first validation error. Message ids are assigned later by prepare_timers().
tl::expected<machine::TimersCommand, TimerError> parse_timer_ops(const std::vector<JsonValue>& elements,
                                                                 std::string_view tenant,
                                                                 const TimerLimits& limits);
tl::expected<machine::TimersCommand, TimerError> parse_timers(std::string_view body, std::string_view tenant,
                                                              const TimerLimits& limits);
// Returns an error if the names are too long. check_timer_path() also rejects empty and non-UTF-8 names.
std::optional<TimerError> check_timer_name(std::string_view tenant, std::string_view queue,
                                           std::string_view key, std::string_view partition = {});
std::optional<TimerError> check_timer_path(std::string_view tenant, std::string_view queue,
                                           std::string_view key);
// Records `producer`, unless it is empty, as the producer of each scheduled timer.
void set_producer(machine::TimersCommand& command, const std::string& producer);
// Assigns a message id to each scheduled timer and encrypts its payload if the queue requires it.
void prepare_timers(machine::TimersCommand& command, std::int64_t wall_us, Random& random,
                    const broker::PayloadEncryptor& encryptor);
// The quota charged for scheduled timers. Null if the request only cancels.
using TimerCharge = std::shared_ptr<broker::TenantLimiter::Charge>;
enum class Within : std::uint8_t { call, transaction };
tl::expected<TimerCharge, broker::Denied> charge_timers(broker::TenantLimiter& limiter,
                                                        const std::string& tenant,
                                                        const machine::TimersCommand& command, Within within);

// The request fields needed to render the result of one operation.
struct TimerEcho {
  bool schedules = false;
  std::string queue, key;
};
std::vector<TimerEcho> echo_of(const machine::TimersCommand& command);
// Writes the fields of one result into an open JSON object.
void write_timer_result(JsonWriter& out, const TimerEcho& echo, const machine::TimerOpOutcome& outcome);
std::string render_timers(const std::vector<TimerEcho>& echo, const machine::TimersOutcome& outcome);

std::string render_peek(std::string_view queue, std::string_view key,
                        const std::optional<broker::TimerView>& timer);
std::string render_timer_page(std::string_view queue, const broker::TimerPage& page);

void handle_timers(const SharedContext& context, Inbound inbound);
void handle_timer_cancel(const SharedContext& context, Inbound inbound);
void handle_timer_peek(const SharedContext& context, Inbound inbound);
void handle_timer_list(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
