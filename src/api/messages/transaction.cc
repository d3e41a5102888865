// The transaction handler and its response.
#include "api/messages/transaction.h"

#include "api/common/memory_pressure.h"
#include "api/common/names.h"
#include "api/common/request_policy.h"
#include "api/common/submit.h"
#include "api/messages/ack.h"
#include "api/messages/binary_body.h"
#include "base/invariant.h"
#include "json/writer.h"

namespace queen::api {
namespace {

using machine::TransactionOutcome;

JsonWriter& open_response(JsonWriter& out, const Uuid& id, bool success) {
  return out.open('{').name("transactionId").uuid(id).name("success").boolean(success);
}

// Maps pushed items to stored message ids. A duplicate within the request maps to its first occurrence.
class StoredIds {
 public:
  StoredIds(const std::vector<broker::PushItemRef>& places, const machine::PushOutcome& outcome)
      : places_(places), outcome_(outcome), ids_(outcome.batches.size()) {
    for (std::size_t i = 0; i < ids_.size(); ++i) ids_[i].resize(outcome.batches[i].items.size());
    for (const broker::PushItemRef& place : places) ids_[place.batch][place.index] = place.id;
  }
  bool is_repeat(std::size_t item) const { return outcome_of(item).first_in_batch.has_value(); }
  const Uuid& of(std::size_t item) const {
    const broker::PushItemRef& place = places_[item];
    return ids_[place.batch][outcome_of(item).first_in_batch.value_or(place.index)];
  }

 private:
  const machine::PushItemOutcome& outcome_of(std::size_t item) const {
    return outcome_.batches[places_[item].batch].items[places_[item].index];
  }
  const std::vector<broker::PushItemRef>& places_;
  const machine::PushOutcome& outcome_;
  std::vector<std::vector<Uuid>> ids_;
};

// Writes the results, numbered consecutively in this order: operations, KV, timers, positions.
class Results {
 public:
  Results(JsonWriter& out, const TransactionEcho& echo, const TransactionOutcome& outcome)
      : out_(out), echo_(echo), outcome_(outcome), ids_(echo.places, outcome.push) {}

  void write() {
    if (echo_.push.counts_only) write_counts();
    out_.name("results").open('[');
    for (const TransactionPart& part : echo_.parts) {
      if (echo_.push.counts_only)
        ++index_;
      else if (part.kind == TransactionPart::Kind::push)
        write_push(part);
      else
        write_ack(part);
    }
    for (std::size_t i = 0; i < echo_.kv.size(); ++i) {
      open("kv", i);
      write_kv_result(out_, echo_.kv[i], outcome_.kv.ops[i]);
      out_.close('}');
    }
    for (std::size_t i = 0; i < echo_.timers.size(); ++i) {
      open("timer", i);
      write_timer_result(out_, echo_.timers[i], outcome_.timers.ops[i]);
      out_.close('}');
    }
    for (std::size_t i = 0; i < echo_.positions; ++i) {
      open("position", i);
      out_.name("success").boolean(true).close('}');
    }
    out_.close(']');
  }

 private:
  void write_counts() {
    std::size_t duplicates = 0;
    for (std::size_t i = 0; i < echo_.places.size(); ++i) duplicates += ids_.is_repeat(i) ? 1U : 0U;
    out_.name("pushed").number(echo_.places.size() - duplicates).name("duplicate").number(duplicates);
    out_.name("acked").number(echo_.ack_ids.size());
  }

  void open(std::string_view type, std::optional<std::size_t> own_index = std::nullopt) {
    out_.open('{').name("index").number(index_++);
    if (own_index) out_.name("opIndex").number(*own_index);
    out_.name("type").text(type);
  }

  void write_push(const TransactionPart& part) {
    const broker::PushItem& item = echo_.push.items[part.index];
    open("push");
    out_.name("success").boolean(true).name("transactionId");
    if (item.transaction_id) {
      out_.text(*item.transaction_id);
    } else {
      out_.uuid(echo_.places[part.index].id);
    }
    out_.name("messageId").uuid(ids_.of(part.index)).name("queueName").text(item.queue);
    if (ids_.is_repeat(part.index)) out_.name("duplicate").boolean(true);
    out_.close('}');
  }

  void write_ack(const TransactionPart& part) {
    const machine::AckItemOutcome& item = outcome_.acks[part.index].items[part.item];
    open("ack");
    out_.name("success").boolean(true).name("transactionId").text(echo_.ack_ids[acks_++]);
    out_.name("error").null().name("dlq").boolean(item.dlq).close('}');
  }

  JsonWriter& out_;
  const TransactionEcho& echo_;
  const TransactionOutcome& outcome_;
  StoredIds ids_;
  std::size_t index_ = 0, acks_ = 0;
};

void write_rollback(JsonWriter& out, const Uuid& id, std::string_view reason, std::string_view error) {
  open_response(out, id, false).name("reason").text(reason);
  out.name("error").text(fmt::format("{}; transaction rolled back", error));
  out.name("results").raw("[]");
}

// Moves `push` and `parts` out of `body` and leaves `command` intact.
TransactionEcho take_echo(TransactionBody& body, const Uuid& id) {
  TransactionEcho echo;
  echo.id = id;
  echo.push = std::move(body.push);
  for (const TransactionPart& part : body.parts)
    if (part.kind == TransactionPart::Kind::ack)
      echo.ack_ids.push_back(body.command.acks[part.index].items[part.item].transaction_id);
  echo.parts = std::move(body.parts);
  echo.kv = echo_of(body.command.kv);
  echo.timers = echo_of(body.command.timers);
  echo.positions = body.command.positions.size();
  return echo;
}

// The state of a transaction in flight. The items hold views into `body`.
struct TransactionJob {
  bool has_policy = false;
  std::string tenant, producer;
  std::string body;
  PushBody attached;  // the messages of a binary body
  TransactionEcho echo;
  TimerCharge timers_charge;                               // null if no timers are scheduled
  std::optional<broker::TenantLimiter::Charge> kv_charge;  // nullopt if there are no KV operations

  // Releases the quota charges. Call only if the transaction is known to have had no effect.
  void release_charges() {
    if (timers_charge) timers_charge->refund();
    if (kv_charge) kv_charge->refund();
  }
};

// Charges the KV operations to the tenant's storage quota. Rate limits do not apply in a transaction.
std::optional<broker::Denied> charge_kv(broker::TenantLimiter& limiter, const machine::KvCommand& kv,
                                        TransactionJob& job) {
  if (kv.ops.empty()) return std::nullopt;
  broker::UsageDelta adds;
  for (const machine::KvOp& op : kv.ops) {
    using machine::KvKind;
    if (op.kind != KvKind::put && op.kind != KvKind::put_if_absent && op.kind != KvKind::incr) continue;
    ++adds.rows;
    adds.bytes += static_cast<std::int64_t>(op.value.size());
  }
  auto charge = limiter.kv_in_transaction(job.tenant, adds);
  if (!charge) return std::move(charge).error();
  job.kv_charge.emplace(*std::move(charge));
  return std::nullopt;
}

void reject(Reply& reply, const Uuid& id, const TransactionError& error) {
  if (const auto* engine = std::get_if<broker::RequestError>(&error))
    return reply.send(request_error_response(*engine));
  reply.send(rolled_back_response(id, std::get<RolledBack>(error)));
}

// Exceeding the tenant's timer horizon is a rollback with status 200, as it is for the node's horizon.
http::Response denied_transaction(const Uuid& id, const broker::Denied& denied) {
  const bool horizon = denied.error == "timer_horizon_exceeded";
  http::Response response = horizon
                                ? rolled_back_response(id, {200, "bad_request", denied.detail})
                                : rolled_back_response(id, {status_of(denied), denied.error, denied.detail});
  if (denied.retry_after_s > 0)
    response.headers.emplace_back("Retry-After", std::to_string(denied.retry_after_s));
  return response;
}

machine::TransactionCommand prepare(const SharedContext& context, TransactionBody body, TransactionJob& job,
                                    const Uuid& id) {
  const broker::PayloadEncryptor encryptor = context->encryptor_for(job.tenant);
  const broker::EncodeOptions options = context->encode_options(encryptor, job.producer);
  job.echo = take_echo(body, id);
  machine::TransactionCommand command = std::move(body.command);
  for (machine::AckCommand& ack : command.acks) {
    if (job.has_policy) truncate_errors(ack);
    assign_dead_letter_ids(ack, options.wall_us, options.random);
  }
  broker::EncodedPush push = broker::encode_push(job.echo.push.items, options);
  job.echo.places = std::move(push.places);
  command.push = std::move(push.command);
  set_producer(command.timers, job.producer);
  prepare_timers(command.timers, options.wall_us, options.random, encryptor);
  command.positions_bytes_max = options.batch_bytes_max;
  return command;
}

// Rebuilds the command for an encryption retry. The body was already parsed once, so parsing cannot fail.
machine::Command rebuild_command(const SharedContext& context, TransactionJob& job, const Uuid& id,
                                 std::int64_t deadline) {
  TimerLimits timers = timer_limits(context, job.tenant);
  timers.ops_max = SIZE_MAX;
  timers.encrypts = nullptr;  // the `encrypted` field was checked on the first attempt
  auto parsed = parse_transaction(json_part(job.body), job.tenant, context->settings, timers, job.attached);
  INVARIANT(parsed.has_value(), "a body of {} bytes failed to parse on the encryption retry",
            job.body.size());
  return {job.tenant, id, prepare(context, *std::move(parsed), job, id), deadline};
}

}  // namespace

http::Response rolled_back_response(const Uuid& id, const RolledBack& why) {
  std::string text;
  JsonWriter out(text);
  write_rollback(out, id, why.reason, why.error);
  out.close('}');
  return json_response(why.status, std::move(text));
}

std::string render_transaction(const TransactionEcho& echo, const TransactionOutcome& outcome) {
  std::string text;
  JsonWriter out(text);
  if (!outcome.reason.empty()) {
    write_rollback(out, echo.id, outcome.reason, outcome.error);
    if (const auto failed = outcome.kv.failed_index) {
      const auto& row = outcome.kv.failed_row;
      out.name("ok").boolean(false).name("failedIndex").number(echo.parts.size() + *failed);
      out.name("kvReason").text(outcome.kv.failed_reason).name("version").number(row ? row->version : 0);
      out.name("value").raw(row ? std::string_view(row->value) : "null");
    }
  } else {
    open_response(out, echo.id, true);
    Results(out, echo, outcome).write();
  }
  out.close('}');
  return text;
}

void handle_transaction(const SharedContext& context, Inbound inbound) {
  auto job = std::make_shared<TransactionJob>();
  job->body = std::move(inbound.request.body);
  const Uuid id = make_uuid_v7(context->clock.wall_us(), context->random);
  job->tenant = std::move(inbound.tenant);
  job->producer = producer_of(inbound.request);
  job->has_policy = policy_of(inbound.request) != nullptr;
  TimerLimits timers = timer_limits(context, job->tenant, inbound);
  timers.ops_max = SIZE_MAX;
  if (is_binary_transaction(job->body)) {
    auto attached = parse_binary_body(job->body, binary_limits(context->settings, inbound));
    if (!attached) return inbound.reply->send(request_error_response(attached.error()));
    job->attached = *std::move(attached);
  }
  auto parsed =
      parse_transaction(json_part(job->body), job->tenant, context->settings, timers, job->attached);
  if (!parsed) return reject(*inbound.reply, id, parsed.error());
  // Checked after parsing, because a transaction that only acks must be accepted.
  if (!parsed->push.items.empty())
    if (auto error = check_memory_for(*context, job->body.size())) return reject(*inbound.reply, id, *error);
  if (!content_passes_policy(inbound, parsed->push.items, parsed->command)) return;
  auto charge = charge_timers(context->limiter, job->tenant, parsed->command.timers, Within::transaction);
  if (!charge) return inbound.reply->send(denied_transaction(id, charge.error()));
  job->timers_charge = *std::move(charge);
  if (const auto denied = charge_kv(context->limiter, parsed->command.kv, *job)) {
    job->release_charges();
    return inbound.reply->send(denied_transaction(id, *denied));
  }
  machine::Command command{job->tenant, id, prepare(context, *std::move(parsed), *job, id)};
  submit_command<TransactionOutcome>(
      context, std::move(inbound.reply), context->settings.stmt_timeout_ms, std::move(command),
      [context, job, id](machine::Command transaction, auto done) {
        const std::int64_t deadline = transaction.deadline_mono_us;
        submit_encrypting<machine::Outcome>(
            context, std::move(transaction),
            [&broker = context->broker](machine::Command prepared, auto then) {
              broker.writes().ack(std::move(prepared), std::move(then));
            },
            [context, job, id, deadline] { return rebuild_command(context, *job, id, deadline); },
            std::move(done));
      },
      [job](const TransactionOutcome& outcome) {
        if (!outcome.reason.empty()) job->release_charges();
        const auto scheduled = std::ranges::count_if(job->echo.timers, &TimerEcho::schedules);
        const std::size_t messages = stored_messages(outcome.push) + static_cast<std::size_t>(scheduled);
        return with_items(json_response(200, render_transaction(job->echo, outcome)),
                          outcome.reason.empty() ? messages : 0);
      },
      [job](const broker::RequestError& error) {
        if (had_no_effect(error)) job->release_charges();
        return request_error_response(error);
      });
}

}  // namespace queen::api
