// Parses timer requests. Validation order: body structure, operation count, then each operation.
#include <algorithm>
#include <array>
#include <cmath>
#include <limits>
#include <set>

#include "api/common/names.h"
#include "api/timers/timers.h"
#include "base/text.h"
#include "base/time_units.h"
#include "broker/leader/due_timers.h"
#include "qlog/format/record.h"
#include "store/schema/keys.h"

namespace queen::api {
namespace {

using machine::TimerOp;
using MaybeTimerError = std::optional<TimerError>;
using TimerErrorKind = TimerError::Kind;

constexpr std::array<std::string_view, 14> kServerOwned = {
    "producerSub", "producer_sub", "messageId", "message_id", "tenant",      "tenantId",     "tenant_id",
    "deliverAt",   "deliver_at",   "attempts",  "claimToken", "claim_token", "claimedUntil", "delaySeconds"};

TimerError bad_timer_op(std::string reason, std::string detail) {
  return {TimerErrorKind::shape, 400, "timers_bad_request", std::move(reason), std::move(detail)};
}
// For errors that have no reason code. The message is sent as the `reason`.
TimerError bad_timer_op(std::string reason) {
  return bad_timer_op(std::move(reason), {});
}

bool is_server_owned(std::string_view name) {
  return name.starts_with('_') || name == "delay_seconds" ||
         std::find(kServerOwned.begin(), kServerOwned.end(), name) != kServerOwned.end();
}

// Converts milliseconds to microseconds, saturating at a quarter of the int64 range.
std::int64_t micros_of(const JsonValue& number) {
  constexpr std::int64_t kMost = std::numeric_limits<std::int64_t>::max() / 4;
  if (const auto whole = integral_of(number); whole && *whole >= -kMost / kMsUs && *whole <= kMost / kMsUs)
    return *whole * kMsUs;
  const double us = std::strtod(std::string(number.text).c_str(), nullptr) * kMsUs;
  return static_cast<std::int64_t>(
      std::llround(std::clamp(us, -static_cast<double>(kMost), static_cast<double>(kMost))));
}

class TimerOpReader {
 public:
  TimerOpReader(const JsonFields& fields, std::string_view tenant, const TimerLimits& limits,
                std::uint64_t& raw_bytes)
      : fields_(fields), tenant_(tenant), limits_(limits), raw_bytes_(raw_bytes) {}

  tl::expected<TimerOp, TimerError> run() {
    using Step = MaybeTimerError (TimerOpReader::*)();
    for (const Step step :
         {&TimerOpReader::check_owned, &TimerOpReader::read_kind, &TimerOpReader::read_name,
          &TimerOpReader::read_delay, &TimerOpReader::read_transaction_id, &TimerOpReader::read_partition,
          &TimerOpReader::read_encrypted, &TimerOpReader::read_payload, &TimerOpReader::check_name})
      if (auto error = (this->*step)()) return tl::unexpected(*std::move(error));
    return std::move(op_);
  }

 private:
  MaybeTimerError check_owned() {
    for (const std::string_view name : fields_.names())
      if (is_server_owned(name))
        return bad_timer_op("timers_server_owned_field",
                            fmt::format("{} is set by the broker", json_string(name)));
    return std::nullopt;
  }

  MaybeTimerError read_kind() {
    const JsonValue* value = fields_.find("op");
    const auto name = value != nullptr ? string_of(*value) : std::nullopt;
    if (name == "cancel")
      op_.kind = TimerOp::Kind::cancel;
    else if (name != "schedule" && name != "reschedule")
      return bad_timer_op("timers_bad_op", "op must be schedule, reschedule or cancel");
    return std::nullopt;
  }

  // Reads a string into `out`. Returns false if the field is absent, null, empty or of another type.
  bool text(std::string_view name, std::string& out) {
    const JsonValue* value = fields_.find_set(name);
    auto given = value != nullptr ? string_of(*value) : std::nullopt;
    if (given) out = *std::move(given);
    return !out.empty();
  }

  MaybeTimerError read_name() {
    if (!text("queue", op_.queue))
      return bad_timer_op("timers_queue_required", "queue must be a non-empty string");
    if (!text("timerKey", op_.key)) return bad_timer_op("timerKey must be a non-empty string");
    return std::nullopt;
  }

  bool schedules() const { return op_.kind == TimerOp::Kind::schedule; }

  MaybeTimerError read_delay() {
    if (!schedules()) return std::nullopt;
    const JsonValue* value = fields_.find_set("delayMs");
    if (value == nullptr) return bad_timer_op("timers_delay_required", "delayMs is missing");
    if (value->kind != JsonKind::number) return bad_timer_op("delayMs must be a number of milliseconds");
    op_.delay_us = micros_of(*value);
    if (op_.delay_us > limits_.horizon_s * kSecondUs)
      return TimerError{TimerErrorKind::value, 400, "timer_horizon_exceeded", "timers_horizon",
                        fmt::format("the delay must be at most {} seconds", limits_.horizon_s)};
    return std::nullopt;
  }

  MaybeTimerError read_transaction_id() {
    const bool given = fields_.find_set("txn") != nullptr;
    if (!schedules() && !given) return std::nullopt;
    if (!text("txn", op_.transaction_id)) return bad_timer_op("txn must be a non-empty string");
    if (op_.transaction_id.size() > kTransactionIdBytesMax)
      return bad_timer_op("txn is longer than 65535 bytes");
    return std::nullopt;
  }

  MaybeTimerError read_partition() {
    if (!schedules()) return std::nullopt;
    op_.partition = kDefaultPartition;
    if (fields_.find_set("partition") == nullptr) return std::nullopt;
    op_.partition.clear();
    if (!text("partition", op_.partition)) return bad_timer_op("partition must be a non-empty string");
    return std::nullopt;
  }

  MaybeTimerError flag(std::string_view name, bool& out) {
    const JsonValue* value = fields_.find_set(name);
    if (value == nullptr) return std::nullopt;
    if (value->kind != JsonKind::boolean) return bad_timer_op(std::string(name) + " must be true or false");
    out = value->is_true();
    return std::nullopt;
  }

  MaybeTimerError read_encrypted() {
    if (!schedules()) return std::nullopt;
    // The field says that the client encrypted the payload. It must not set the broker's flag, which would
    // make the broker decrypt any ciphertext that a client has copied.
    bool by_client = false;
    if (auto error = flag("encrypted", by_client)) return error;
    if (fields_.find_set("encrypted") != nullptr && limits_.encrypts && limits_.encrypts(op_.queue)) {
      TimerError error = bad_timer_op("timers_encrypted_conflict",
                                      "the broker encrypts this queue's payloads; omit the encrypted field");
      error.kind = TimerErrorKind::value;
      return error;
    }
    return std::nullopt;
  }

  MaybeTimerError read_payload() {
    if (!schedules()) return std::nullopt;
    bool zstd = false;
    if (auto error = flag("payloadZstd", zstd)) return error;
    const JsonValue* value = fields_.find_set("payload");
    if (value == nullptr) return bad_timer_op("timers_payload_required", "payload is missing");
    const auto text = string_of(*value);
    auto bytes = text ? base64_decode(*text) : std::nullopt;
    if (!bytes) return bad_timer_op("timers_payload_not_base64", "payload must be base64, padded");
    if (bytes->size() > static_cast<std::uint64_t>(limits_.payload_bytes_max)) return too_large();
    op_.payload = *std::move(bytes);
    if (zstd) {
      if (auto error = decompress()) return error;
    }
    op_.raw = !is_utf8(op_.payload) || !is_json(op_.payload);
    return std::nullopt;
  }

  // The decompressed payloads of one request share a limit, which bounds decompression bombs.
  MaybeTimerError decompress() {
    auto plain = qlog::decompress_client_data(op_.payload, limits_.raw_bytes_max - raw_bytes_);
    if (!plain && plain.error().code == Errc::full) {
      TimerError error = too_large();
      error.detail += fmt::format(", and those of one request {} bytes together", limits_.raw_bytes_max);
      return error;
    }
    if (!plain) return bad_timer_op("payload is not zstd");
    raw_bytes_ += plain->size();
    if (limits_.reserve && !limits_.reserve(raw_bytes_))
      return TimerError{TimerErrorKind::overloaded, 429, "overloaded", {}, std::string(kBodyBudgetFull)};
    op_.payload = *std::move(plain);
    return std::nullopt;
  }

  TimerError too_large() const {
    return {TimerErrorKind::value, 413, "payload_too_large", "timers_payload_too_large",
            fmt::format("a payload must be at most {} bytes", limits_.payload_bytes_max)};
  }

  MaybeTimerError check_name() { return check_timer_name(tenant_, op_.queue, op_.key, op_.partition); }

  const JsonFields& fields_;
  const std::string_view tenant_;
  const TimerLimits& limits_;
  std::uint64_t& raw_bytes_;
  TimerOp op_;
};

}  // namespace

MaybeTimerError check_timer_name(std::string_view tenant, std::string_view queue, std::string_view key,
                                 std::string_view partition) {
  if (names_fit(tenant, queue, partition) &&
      store::timer_due_key(0, tenant, queue, key).size() <= store::kKeyBytesMax)
    return std::nullopt;
  return TimerError{
      TimerErrorKind::name, 413, "name_too_long", {}, "queue, partition or timerKey is too long"};
}

tl::expected<machine::TimersCommand, TimerError> parse_timer_ops(const std::vector<JsonValue>& elements,
                                                                 std::string_view tenant,
                                                                 const TimerLimits& limits) {
  if (elements.size() > limits.ops_max)
    return tl::unexpected(
        bad_timer_op("timers_too_many_ops", fmt::format("at most {} operations per call", limits.ops_max)));
  machine::TimersCommand out;
  std::uint64_t raw_bytes = 0;
  std::set<std::pair<std::string, std::string>> named;
  for (const JsonValue& element : elements) {
    const auto fields = JsonFields::of(element);
    if (!fields) return tl::unexpected(bad_timer_op("timers_bad_op", "an operation must be an object"));
    auto op = TimerOpReader(*fields, tenant, limits, raw_bytes).run();
    if (!op) return tl::unexpected(std::move(op).error());
    if (!named.emplace(op->queue, op->key).second)
      return tl::unexpected(bad_timer_op("a timer may be named once per call"));
    out.ops.push_back(*std::move(op));
  }
  return out;
}

// Accepts either an array or an object with an `operations` array.
tl::expected<machine::TimersCommand, TimerError> parse_timers(std::string_view body, std::string_view tenant,
                                                              const TimerLimits& limits) {
  const auto value = body_value(body);
  std::optional<std::vector<JsonValue>> elements;
  if (value && value->kind == JsonKind::array) elements = elements_of(*value);
  const auto top = value ? JsonFields::of(*value) : std::nullopt;
  if (top) {
    const JsonValue* list = top->find("operations");
    if (list != nullptr) elements = elements_of(*list);
  }
  if (!elements)
    return tl::unexpected(
        bad_timer_op("timers_bad_body", R"(the body must be an array, or {"operations":[...]})"));
  return parse_timer_ops(*elements, tenant, limits);
}

void prepare_timers(machine::TimersCommand& command, std::int64_t wall_us, Random& random,
                    const broker::PayloadEncryptor& encryptor) {
  for (TimerOp& op : command.ops) {
    if (op.kind != TimerOp::Kind::schedule) continue;
    op.message_id = make_uuid_v7(wall_us, random);
    if (!encryptor.should_encrypt(op.queue)) continue;
    // Encrypt the JSON that consumers will receive, so wrap a raw payload first.
    op.payload = encryptor.encrypt(op.raw ? broker::raw_message(op.payload) : std::string(op.payload));
    op.raw = false;
    op.encrypted = true;
  }
}

}  // namespace queen::api
