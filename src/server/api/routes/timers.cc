// Timers: scheduling, cancelling and inspecting delayed messages.
#include "api/routes/timers.h"

#include <cmath>
#include <set>

#include "api/page.h"
#include "api/resources.h"
#include "base/time_units.h"
#include "broker/jobs/occurrences.h"
#include "compression/decompress.h"
#include "machine/model/schedule.h"
#include "query/read/payload_decryptor.h"
#include "query/state/timer_reads.h"
#include "request/topic_placement.h"
#include "store/schema/tables.h"

namespace queen::api::timer_routes {
namespace {

using machine::TimerOp;

// An error that has no reason code sends its text as the reason.
OperationError invalid(std::string_view reason, std::string detail = {}) {
  return {ErrorCode::timers_bad_request, std::string(reason), std::move(detail)};
}

http::Response reject(const OperationError& rejection) {
  const bool usual_form = rejection.error == ErrorCode::name_too_long || is_refusal(rejection);
  return usual_form ? error_response({rejection.error, rejection.detail}) : rejection_response(rejection);
}

http::Response timer_error_response(const RequestError& error) {
  constexpr ErrorWording kWording{"timers_", ErrorCode::timers_unavailable, ErrorCode::timers_error,
                                  ErrorCode::bad_request};
  return kWording.render(error);
}

bool is_server_owned(std::string_view name) {
  constexpr auto kNames = std::to_array<std::string_view>(
      {"producerSub", "producer_sub", "messageId", "message_id", "tenant", "tenantId", "tenant_id",
       "deliverAt", "deliver_at", "attempts", "claimToken", "claim_token", "claimedUntil", "delaySeconds",
       "delay_seconds"});
  return name.starts_with('_') || std::ranges::count(kNames, name) > 0;
}

Rejection check_lengths(std::string_view tenant, std::string_view queue, std::string_view key,
                        std::string_view partition) {
  if (request::names_fit(tenant, queue, partition) &&
      store::kTimersDue.key(0, tenant, queue, key).size() <= store::kKeyBytesMax)
    return std::nullopt;
  return OperationError{ErrorCode::name_too_long, {}, "queue, partition or timerKey is too long"};
}

// A route without a key is checked as if it had the shortest one.
Rejection check_path(const Request& request) {
  const std::string& queue = request.param("queue");
  const std::string key = request.find_param("timerKey").value_or("k");
  if (queue.empty()) return invalid("timers_queue_required", "queue must not be empty");
  if (key.empty()) return invalid("timerKey must not be empty");
  if (!is_utf8(queue) || !is_utf8(key)) return invalid("queue and timerKey must be UTF-8");
  return check_lengths(request.tenant, queue, key, {});
}

// Returns how long from now the timer first fires, or a schedule starts.
std::int64_t delay_of(const Request& request, const TimerOp& op) {
  return op.at_us ? *op.at_us - request.context->clock.wall_us() : op.delay_us;
}

// Reads what makes a timer a schedule, if it has that.
Rejection read_recurrence(const TimerMessage& message, TimerOp& op) {
  using store::Recurrence;
  if (message.time_zone && !message.cron) return invalid("timeZone needs cron");
  if (message.cron && message.every_ms) return invalid("a schedule has cron or everyMs, not both");
  if (!message.cron && !message.every_ms) return std::nullopt;
  if (!op.transaction_id.empty())
    return invalid("a schedule takes no txn; the id of each message is made from timerKey and its due time");

  op.recurrence =
      message.cron ? Recurrence{.cron = trim(*message.cron), .zone = trim(message.time_zone.value_or("UTC"))}
                   : Recurrence{.interval_us = message.every_ms.value() * kMsUs};
  if (!op.recurrence->valid()) return invalid("cron and timeZone must not be blank");

  // The planner does this again, but would stop all writes while it searched for a time that never comes.
  const auto times = machine::Schedule::of(*op.recurrence);
  if (!times) return invalid("timers_bad_schedule", times.error().error);
  if (!times->first(std::nullopt, 0)) return invalid("timers_bad_schedule", "cron never fires");
  return std::nullopt;
}

// Reads the operations of one request.
class TimerReader {
 public:
  explicit TimerReader(Request& request) : request_(request), settings_(request.settings()) {}

  Rejection read(const JsonValue& json, TimerOp& op) {
    const auto fields = JsonFields::of(json);
    if (!fields) return invalid("timers_bad_op", "an operation must be an object");
    for (const std::string_view name : fields->names())
      if (is_server_owned(name))
        return invalid("timers_server_owned_field",
                       fmt::format("{} is set by the broker", json_string(name)));
    const auto index = find_op(*fields, kOpNames<TimerOperation>);
    if (!index) return invalid("timers_bad_op", "op must be schedule, reschedule or cancel");
    TimerOperation in;
    if (const auto error = read_op(json, *index, in))
      return error->reason.empty() ? invalid(error->error) : invalid(error->reason, error->error);

    auto* message = part_of<TimerMessage>(in);
    op.kind = message != nullptr ? TimerOp::Kind::schedule : TimerOp::Kind::cancel;
    op.queue = part_of<TimerName>(in)->queue;
    op.key = part_of<TimerName>(in)->timer_key;
    op.transaction_id = std::move(message != nullptr ? message->txn : part_of<TimerEcho>(in)->txn);
    if (op.transaction_id.size() > request::kTransactionIdBytesMax)
      return invalid("txn is longer than 65535 bytes");
    if (auto rejection = message != nullptr ? take_message(*message, op) : std::nullopt) return rejection;
    if (auto rejection = check_lengths(request_.tenant, op.queue, op.key, op.partition)) return rejection;
    if (!named_.emplace(op.queue, op.key).second) return invalid("a timer may be named once per call");
    return std::nullopt;
  }

 private:
  Rejection read_times(const TimerMessage& message, TimerOp& op) const {
    if (auto rejection = read_recurrence(message, op)) return rejection;
    if (message.at && message.delay_ms) return invalid("a timer has delayMs or at, not both");
    if (!op.recurrence && !message.at && !message.delay_ms)
      return invalid("timers_delay_required", "delayMs is missing");
    if (!op.recurrence && op.transaction_id.empty()) return invalid("txn must be a non-empty string");

    if (message.at) op.at_us = std::max<std::int64_t>(message.at->us, 0);
    if (message.delay_ms)
      op.delay_us = op.recurrence ? std::max<std::int64_t>(message.delay_ms->us, 1) : message.delay_ms->us;
    if (delay_of(request_, op) > settings_.timers_horizon_s * kSecondUs)
      return OperationError{ErrorCode::timer_horizon_exceeded, "timers_horizon",
                            fmt::format("the delay must be at most {} seconds", settings_.timers_horizon_s)};

    if (!op.at_us && !op.recurrence) return std::nullopt;
    const auto refusal =
        request_.broker().queries().state().require_upgrade_complete("a timer with at, everyMs or cron");
    return refusal ? Rejection(OperationError{refusal->code, {}, refusal->error}) : std::nullopt;
  }

  Rejection take_message(TimerMessage& message, TimerOp& op) {
    if (auto rejection = read_times(message, op)) return rejection;
    op.partition = std::move(message.partition);
    op.payload = std::move(message.payload.bytes);

    // The field must not set op.encrypted, or the broker would decrypt any ciphertext that a client has
    // copied.
    if (message.encrypted.has_value() &&
        request_.broker().queries().state().encrypts(request_.tenant, op.queue))
      return invalid("timers_encrypted_conflict",
                     "the broker encrypts this queue's payloads; omit the encrypted field");
    const std::int64_t sent_bytes = std::ssize(op.payload);
    if (sent_bytes > settings_.timers_payload_bytes_max) return too_large({});
    if (auto rejection = message.payload_zstd ? decompress(op.payload) : std::nullopt) return rejection;
    op.raw = !message.binary && (!is_utf8(op.payload) || !is_json(op.payload));
    return extend_payload(message, op, sent_bytes);
  }

  Rejection extend_payload(const TimerMessage& message, TimerOp& op, std::int64_t sent_bytes) const {
    auto metadata = message.encode_with({.binary = message.binary});
    if (!metadata) return invalid("timers_bad_op", metadata.error().error);
    if (metadata->empty()) return std::nullopt;
    if (sent_bytes + std::ssize(*metadata) > settings_.timers_payload_bytes_max)
      return too_large(", including its key and headers");
    if (std::exchange(op.raw, false)) op.payload = broker::raw_message(op.payload);
    if (!message.binary) op.payload = trim(op.payload);
    MessageContent content = MessageContent::of(*metadata);
    if (message.binary || op.payload != "null") content.value = op.payload;
    op.payload = content.encode();
    return std::nullopt;
  }

  // The payloads of one request share a limit, which bounds decompression bombs.
  Rejection decompress(Bytes& payload) {
    const auto bytes_max = request_.decompressed_limit(request_.broker().writes().options().entry_bytes_max);
    const std::uint64_t input_bytes = request_.size.input_bytes;
    RequestResult<void> reserved;
    const auto reserve = [&](std::size_t more) {
      request_.size.input_bytes += more;
      reserved = request_.reserve();
      return reserved ? Status() : Status(Error{Errc::busy, {}});
    };
    auto plain = decompressor_.decompress(compression::Format::zstd, payload,
                                          {bytes_max - decompressed_bytes_}, reserve);
    if (!reserved) return OperationError{reserved.error().code, {}, reserved.error().error};
    if (!plain && plain.error().code == Errc::full)
      return too_large(fmt::format(", and those of one request {} bytes together", bytes_max));
    if (!plain && plain.error().what == compression::too_costly().what) return invalid(plain.error().what);
    if (!plain) return invalid("payload is not zstd");
    payload = *std::move(plain);
    decompressed_bytes_ += payload.size();
    request_.size.input_bytes = input_bytes + payload.size();  // the decompressor asks for more than it needs
    return std::nullopt;
  }

  OperationError too_large(std::string_view more) const {
    return {ErrorCode::payload_too_large, "timers_payload_too_large",
            fmt::format("a payload must be at most {} bytes{}", settings_.timers_payload_bytes_max, more)};
  }

  Request& request_;
  const ApiSettings& settings_;
  compression::Decompressor decompressor_;
  std::uint64_t decompressed_bytes_ = 0;
  std::set<std::pair<std::string, std::string>> named_;
};

struct TimerResults {
  std::vector<TimerResult> results;
};
BOOST_DESCRIBE_STRUCT(TimerResults, (), (results))

Task<Reply<TimerResults>> batch(Request& request) {
  const auto operations = read_batch<TimerOperation>(request.http.body);
  if (!operations) co_return reject(invalid("timers_bad_body", kNotABatch));
  if (const std::size_t most = request.settings().timers_ops_max; operations->size() > most)
    co_return reject(invalid("timers_too_many_ops", fmt::format("at most {} operations per call", most)));
  machine::TimersCommand timers;
  if (const auto rejection = read_timers(request, *operations, timers)) co_return reject(*rejection);
  if (auto refusal = request.authorize([&](Decision& decision) { require(decision, request, timers); }))
    co_return *refusal;
  if (timers.ops.empty()) co_return TimerResults{};
  if (auto rejection = request.check_content(timers)) co_return *rejection;

  const TimerUsage usage = usage_of(request, timers);
  const bool schedules = usage.adds.timers > 0, cancels = usage.adds.timers < std::ssize(timers.ops);
  if (cancels && request.http.principal && request.http.principal->push_only)
    co_return json_response(
        403, ErrorBody{.error = "Insufficient permissions", .detail = "a cancel needs read-write access"});
  // A limit that rejects the schedules of a batch also rejects its cancels.
  const auto with_hint = [&](http::Response response) {
    if (schedules && cancels)
      response.headers.emplace_back(
          "x-queen-timers-hint",
          "to cancel regardless of limits, use DELETE /api/v1/timers/{queue}/{timerKey}");
    return response;
  };
  auto charge = schedules ? request.context->limiter.timers(request.tenant, usage.adds, usage.delay_us_max)
                          : broker::TenantLimiter::ChargeResult();
  if (!charge) co_return with_hint(denied_response(charge.error()));

  const auto prepare = [&] { return request.command(prepare_timers(request, timers)); };
  const auto outcome = co_await submit_encrypting<machine::TimersOutcome>(request, prepare);
  if (!outcome) {
    const RequestError& error = outcome.error();
    if (broker::had_no_effect(error)) charge->refund();
    if (error.code != ErrorCode::storage_full && error.code != ErrorCode::memory_pressure) co_return error;
    co_return with_hint(error_response(error));
  }
  TimerResults out;
  for (std::size_t i = 0; i < outcome->ops.size(); ++i)
    out.results.push_back(result_of(timers.ops[i], outcome->ops[i]));
  co_return json_response(200, out, static_cast<std::size_t>(usage.adds.timers));
}

Task<Reply<TimerResult>> cancel(Request& request, Query<TimerEcho> query) {
  if (const auto rejection = check_path(request)) co_return reject(*rejection);
  if (!is_utf8(query.txn) || query.txn.size() > request::kTransactionIdBytesMax)
    co_return reject(invalid("txn must be UTF-8"));
  machine::TimersCommand command;
  TimerOp& op = command.ops.emplace_back();
  op.kind = TimerOp::Kind::cancel;
  op.queue = request.param("queue");
  op.key = request.param("timerKey");
  op.transaction_id = query.txn;
  if (auto refusal = request.authorize([&](Decision& decision) { require(decision, request, command); }))
    co_return *refusal;
  const auto outcome = co_await request.submit(command);
  if (!outcome) co_return outcome.error();
  co_return result_of(op, outcome->ops.at(0));
}

struct PendingTimer {
  Omitted<bool> found{};
  std::string_view queue, timer_key, partition;
  Instant deliver_at;
  Omitted<std::int64_t> every_ms{};
  Omitted<std::string_view> cron{}, time_zone{};
  std::string txn;
  Uuid message_id;
  Omitted<Base64> payload{};
  bool payload_zstd = false, encrypted;
  std::optional<std::string_view> producer_sub;
  std::int64_t attempts;
  std::optional<std::string_view> last_error;
  bool claimed = false;
  Instant created_at, updated_at;
  Omitted<bool> binary{};
  wire::ContentFields content{};
  static constexpr std::array kFields{
      field("content").flatten(),
      field("encrypted", "Describes `payload` where that is returned, and otherwise the stored payload."),
      field("attempts", "How often pushing its message has failed."),
      field("updated_at", "When it was last scheduled.")};
};
BOOST_DESCRIBE_STRUCT(PendingTimer, (),
                      (found, queue, timer_key, partition, deliver_at, every_ms, cron, time_zone, txn,
                       message_id, payload, payload_zstd, encrypted, producer_sub, attempts, last_error,
                       claimed, created_at, updated_at, binary, content))

PendingTimer pending_timer(std::string_view queue, const query::TimerView& timer) {
  const store::TimerRow& row = timer.row;
  PendingTimer out{.queue = queue,
                   .timer_key = timer.key,
                   .partition = row.partition,
                   .deliver_at = row.deliver_at,
                   .txn = machine::next_transaction_id(timer.key, row),
                   .message_id = row.message_id,
                   .encrypted = row.encrypted,
                   .producer_sub = row.producer_sub,
                   .attempts = row.attempts,
                   .last_error = row.last_error,
                   .created_at = row.created,
                   .updated_at = row.updated};
  if (!row.recurrence) return out;

  if (row.recurrence->cron.empty()) {
    out.every_ms = row.recurrence->interval_us / kMsUs;
  } else {
    out.cron = row.recurrence->cron;
    out.time_zone = row.recurrence->zone;
  }
  return out;
}

struct NoTimer {
  bool found;
  std::string_view queue, timer_key;
};
BOOST_DESCRIBE_STRUCT(NoTimer, (), (found, queue, timer_key))

Task<Reply<PendingTimer, NoTimer>> peek(Request& request) {
  if (const auto rejection = check_path(request)) co_return reject(*rejection);
  const auto ready = co_await read_barrier(request, Cost::bounded);
  if (!ready) co_return ready.error();
  const query::StateReads& state = request.broker().queries().state();
  const std::string_view queue = request.param("queue"), key = request.param("timerKey");
  if (auto refusal = request.authorize(Action::read, Resource::timers(queue, key))) co_return *refusal;
  auto timer = query::TimerReads(state).peek(request.tenant, queue, key);
  if (!timer) co_return NoTimer{false, queue, key};

  PendingTimer out = pending_timer(queue, *timer);
  Bytes& payload = timer->row.payload;
  if (out.encrypted) {
    auto text =
        query::PayloadDecryptor(request.settings().cipher, state.rows()).plaintext(request.tenant, payload);
    if (!text) co_return text.error();
    out.encrypted = !*text;
    if (*text) payload = **std::move(text);
  }
  out.found = true;
  if (timer->row.raw || !is_extended_payload(payload)) {
    out.payload = Base64{std::move(payload)};
    co_return out;
  }
  MessageContent content = MessageContent::of(payload);
  out.payload = Base64{Bytes(content.is_null() ? "null" : content.value)};
  if (std::exchange(content.binary, false)) out.binary = true;
  out.content = wire::ContentFields::of(content);
  co_return out;
}

struct TimerQuery {
  std::string after, prefix, mode;
  std::size_t limit = 100;
  static constexpr std::array kFields{field("after", "The page starts after this key."),
                                      field("prefix", "Of the keys to count: 1 to 128 bytes."),
                                      field("mode", "`count` returns only the number of timers."),
                                      field("limit", "Timers in a page.").clamp(1, 1000).allow_empty()};
};
BOOST_DESCRIBE_STRUCT(TimerQuery, (), (after, prefix, mode, limit))

struct TimerPage {
  std::vector<PendingTimer> rows{};
  bool truncated;
  std::optional<std::string_view> next_after{};
};
BOOST_DESCRIBE_STRUCT(TimerPage, (), (rows, truncated, next_after))

struct TimerCount {
  std::string_view queue, prefix;
  std::uint64_t count;
};
BOOST_DESCRIBE_STRUCT(TimerCount, (), (queue, prefix, count))

Rejection check_count_query(const Request& request, const TimerQuery& query) {
  constexpr std::size_t kPrefixBytesMax = 128;
  if (query.mode != "count") return invalid("timers_read_mode_unknown", "mode must be count");
  if (request.http.query_value("after") || request.http.query_value("limit"))
    return invalid("timers_count_page_parameters", "mode=count does not accept after or limit");
  if (query.prefix.empty())
    return invalid("timers_count_prefix_required", "mode=count requires a non-empty prefix");
  if (query.prefix.find('\0') != std::string::npos || !is_utf8(query.prefix))
    return invalid("timers_count_prefix_invalid", "the prefix must be UTF-8 without NUL");
  if (query.prefix.size() <= kPrefixBytesMax) return std::nullopt;
  return invalid("timers_count_prefix_too_long",
                 fmt::format("a prefix must be at most {} bytes", kPrefixBytesMax));
}

Task<Reply<TimerPage, TimerCount>> list(Request& request) {
  if (const auto rejection = check_path(request)) co_return reject(*rejection);
  TimerQuery query;
  if (const auto read = read_query(request, query); !read) co_return reject(invalid(read.error().error));
  const bool counts = request.http.query_value("mode").has_value();
  if (const auto rejection = counts ? check_count_query(request, query) : std::nullopt)
    co_return reject(*rejection);
  if (!counts && !query.prefix.empty())
    co_return reject(invalid("prefix needs mode=count; a list starts at `after`"));

  const std::string& queue = request.param("queue");
  const Names keys = counts ? Names::starting_with(query.prefix) : Names::some();
  if (auto refusal = request.authorize(Action::read, Resource::timers(queue, keys))) co_return *refusal;
  const auto readable = [&](Names key) {
    return request.rights().allows(Action::read, Resource::timers(queue, key));
  };
  const Cost cost = counts || !readable(Names::every()) ? Cost::scan : Cost::bounded;
  const auto ready = co_await read_barrier(request, cost);
  if (!ready) co_return ready.error();
  const query::TimerReads reads(request.broker().queries().state());
  if (counts) co_return TimerCount{queue, query.prefix, reads.count(request.tenant, queue, query.prefix)};
  const query::TimerPage page = reads.page(request.tenant, queue, query.after, query.limit, readable);
  TimerPage out{.truncated = page.truncated};
  for (const query::TimerView& timer : page.timers) out.rows.push_back(pending_timer(queue, timer));
  if (fit_page(request, out.rows)) out.truncated = true;
  if (out.truncated) out.next_after = out.rows.back().timer_key;
  co_return out;
}

}  // namespace

bool Delay::read(const JsonValue& json) {
  constexpr std::int64_t kUsMax = INT64_MAX / 4;
  if (json.kind != JsonKind::number) return false;
  if (const auto whole = integral_of(json); whole && *whole >= -kUsMax / kMsUs && *whole <= kUsMax / kMsUs) {
    us = *whole * kMsUs;
  } else {
    const double exact = std::strtod(std::string(json.text).c_str(), nullptr) * kMsUs;
    us = std::llround(std::clamp(exact, -static_cast<double>(kUsMax), static_cast<double>(kUsMax)));
  }
  return true;
}

bool Base64::read(const JsonValue& json) {
  const auto text = string_of(json);
  auto decoded = text ? base64_decode(*text) : std::nullopt;
  if (decoded) bytes = std::move(*decoded);
  return decoded.has_value();
}

Rejection read_timers(Request& request, const Operations<TimerOperation>& operations,
                      machine::TimersCommand& out) {
  TimerReader reader(request);
  for (const JsonValue& json : operations)
    if (auto rejection = reader.read(json, out.ops.emplace_back())) return rejection;

  request::TopicPlacement placement(request.broker().queries().state().rows(), request.tenant);
  for (TimerOp& op : out.ops) {
    if (op.kind != TimerOp::Kind::schedule) continue;
    if (auto placed =
            placement.partition_for(op.queue, op.partition, op.raw ? BytesView() : BytesView(op.payload)))
      op.partition = *std::move(placed);
  }
  return std::nullopt;
}

TimerUsage usage_of(const Request& request, const machine::TimersCommand& command) {
  TimerUsage usage;
  for (const TimerOp& op : command.ops) {
    if (op.kind != TimerOp::Kind::schedule) continue;
    ++usage.adds.timers;
    // A schedule fires beyond any horizon.
    usage.delay_us_max = std::max(usage.delay_us_max, op.recurrence ? INT64_MAX : delay_of(request, op));
  }
  return usage;
}

machine::TimersCommand prepare_timers(const Request& request, machine::TimersCommand& read) {
  const broker::PayloadEncryptor encryptor = request.context->encryptor_for(request.tenant);
  const std::string producer = request.producer();
  machine::TimersCommand out;
  for (TimerOp& original : read.ops) {
    TimerOp& op = out.ops.emplace_back(original);
    if (op.kind != TimerOp::Kind::schedule) continue;
    if (request.settings().cipher == nullptr) Bytes().swap(original.payload);
    op.message_id = request.new_id();
    if (!producer.empty()) op.producer_sub = producer;
    if (!encryptor.should_encrypt(op.queue)) continue;
    // Encrypt the JSON that consumers will receive, so wrap a raw payload first.
    op.payload = encryptor.encrypt(op.raw ? broker::raw_message(op.payload) : op.payload);
    op.raw = false;
    op.encrypted = true;
  }
  return out;
}

TimerResult result_of(const TimerOp& op, const machine::TimerOpOutcome& outcome) {
  TimerResult out{outcome.status != machine::TimerOpOutcome::Status::absent, outcome.status, op.queue,
                  op.key};
  // The id is empty only for a cancel that sent no `txn` and found no timer.
  if (!outcome.transaction_id.empty()) out.txn = outcome.transaction_id;
  if (op.kind == TimerOp::Kind::schedule) {
    out.message_id = outcome.message_id;
    out.deliver_at = outcome.deliver_at;
  }
  if (!outcome.next.empty()) out.next.emplace(outcome.next.begin(), outcome.next.end());
  return out;
}

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr Permission kInspect{Access::read_only, Scope::state_read, Operation::read, Feature::timers};
  constexpr Permission kSchedule{Access::write_only, Scope::state_write, Operation::push, Feature::timers};
  constexpr Permission kCancel{Access::read_write, Scope::state_write, Operation::txn, Feature::timers};
  std::vector<Route> all{
      route<batch>(post, "/api/v1/timers", kSchedule, kInInput, bounded)
          .body<BatchBody<TimerOperation>>()
          .checks_quotas()
          .describe("timers", "Schedule, reschedule and cancel timers, all or nothing",
                    "A timer pushes its message when it is due, and a schedule each time. Both schedule and "
                    "reschedule replace a "
                    "pending timer with the same key. After a 503 the call may still take effect.")
          .example(R"([{"op":"schedule","queue":"reminders","timerKey":"cart-81","delayMs":60000,)"
                   R"("txn":"remind-81","payload":"eyJjYXJ0Ijo4MX0="}])",
                   {}),
      route<list>(get, "/api/v1/timers/:queue", kInspect, kInResults, bounded)
          .query<TimerQuery>()
          .describe("listTimers", "List or count the pending timers of a queue",
                    "Returns a page in byte order of the keys, without payloads."),
      route<peek>(get, "/api/v1/timers/:queue/*timerKey", kInspect, kInInput, bounded)
          .describe("peekTimer", "Get a pending timer", "Returns it with its payload, or `found: false`."),
      route<cancel>(del, "/api/v1/timers/:queue/*timerKey", kCancel, kInInput, bounded)
          .describe("cancelTimer", "Cancel a timer",
                    "Quotas, the timers' rate limit and the operator's switch do not apply."),
  };
  for (Route& one : all) one.errors(timer_error_response);
  return all;
}

}  // namespace queen::api::timer_routes
