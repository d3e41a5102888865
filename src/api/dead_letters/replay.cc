// Dead-letter replay. The handler encodes a copy of the message, and one command appends the copy and removes
// the dead letter atomically.
#include "api/common/names.h"
#include "api/common/request_policy.h"
#include "api/common/submit.h"
#include "api/dead_letters/dead_letters.h"
#include "api/messages/push.h"
#include "crypto/envelope.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

using ReplayVerdict = machine::DeadLetterReplayOutcome::Verdict;

std::string copy_id(const Uuid& dlq_id) {
  return "dlq:" + dlq_id.str();
}

http::Response gone() {
  return json_response(404, R"({"success":false,"result":"gone","error":"Message not found"})");
}

http::Response replay_target_error(const broker::RequestError& error) {
  std::string text;
  JsonWriter(text)
      .open('{')
      .name("success")
      .boolean(false)
      .name("error")
      .text(error.error)
      .name("code")
      .text(error.code)
      .close('}');
  return json_response(400, std::move(text));
}

http::Response replay_conflict(std::string_view reason, std::string_view error) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(false).name("error").text(error);
  out.name("reason").text(reason).name("dlqRowRemoved").boolean(false).close('}');
  return json_response(409, std::move(text));
}

// Reports the broker's 400 errors as 409 conflicts. Other errors keep their usual response.
http::Response replay_error_response(const broker::RequestError& error) {
  if (error_row(error.code).status != 400) return request_error_response(error);
  return replay_conflict(error.code, error.error);
}

// The state of a replay in flight.
struct ReplayJob {
  std::string tenant;
  broker::DeadLetter dead_letter;
  ReplayEcho echo;
  std::string producer{};  // of the copy: whoever replays it
};

// Dead-lettered timers cannot be replayed: the copy would be rejected for the same reason as the timer, and
// the stored payload may differ from the scheduled one.
bool was_timer(const broker::DeadLetter& dead_letter) {
  return dead_letter.row.offset < 0;
}

ReplayEcho replay_echo_of(const broker::DeadLetter& dead_letter, ReplayTarget target) {
  ReplayEcho echo;
  echo.queue = std::move(target.queue).value_or(dead_letter.queue);
  echo.partition =
      std::move(target.partition).value_or(dead_letter.partition.value_or(std::string(kDefaultPartition)));
  echo.group = dead_letter.row.group;
  echo.transaction_id = dead_letter.row.transaction_id;
  echo.dlq_id = dead_letter.id;
  return echo;
}

machine::Command prepare(Context& context, ReplayJob& job) {
  const std::string transaction_id = copy_id(job.dead_letter.id);
  broker::PushItem item;
  item.queue = job.echo.queue;
  item.partition = job.echo.partition;
  item.null_payload = job.dead_letter.row.payload == "null";
  if (!item.null_payload) item.payload = job.dead_letter.row.payload;
  item.transaction_id = transaction_id;
  PushBody body;
  body.items.push_back(item);
  broker::PayloadEncryptor encryptor = context.encryptor_for(job.tenant);
  if (job.dead_letter.stored_encrypted) encryptor.encrypt_for_all_queues();
  const broker::EncodeOptions options = context.encode_options(encryptor, job.producer);
  broker::EncodedPush push = broker::encode_push(body.items, options);
  job.echo.message_id = push.places.at(0).id;
  return {
      job.tenant, make_uuid_v7(options.wall_us, options.random),
      machine::DeadLetterReplayCommand{job.dead_letter.queue, job.dead_letter.id, std::move(push.command)}};
}

void submit_replay(const SharedContext& context, std::unique_ptr<Reply> reply,
                   const std::shared_ptr<ReplayJob>& job) {
  submit_command<machine::DeadLetterReplayOutcome>(
      context, std::move(reply), context->settings.default_timeout_ms, prepare(*context, *job),
      [context, job](machine::Command move, auto done) {
        const std::int64_t deadline = move.deadline_mono_us;
        submit_encrypting<machine::Outcome>(
            context, std::move(move),
            [&broker = context->broker](machine::Command prepared, auto then) {
              broker.writes().submit(std::move(prepared), std::move(then));
            },
            [context, job, deadline] {
              machine::Command command = prepare(*context, *job);
              command.deadline_mono_us = deadline;
              return command;
            },
            std::move(done));
      },
      [job](const machine::DeadLetterReplayOutcome& outcome) { return render_replay(job->echo, outcome); },
      replay_error_response);
}

// Whether the payload is the envelope of a lost key. A copy would stay ciphertext even if the key is found.
bool has_lost_key(const Context& context, const broker::DeadLetter& dead_letter) {
  JsonValue value;
  if (!dead_letter.stored_encrypted || !JsonScanner(dead_letter.row.payload).value(value)) return false;
  const auto envelope = string_of(value);
  const auto key_id = envelope ? crypto::key_id_of(*envelope) : std::nullopt;
  return key_id && context.encryption_keys().state_of(*key_id) == broker::KeyState::lost;
}

// May block on the store, so it must not run on an HTTP thread.
void replay(const SharedContext& context, Inbound inbound, std::optional<broker::DeadLetter> dead_letter,
            ReplayTarget target) {
  if (!dead_letter) return inbound.reply->send(gone());
  if (was_timer(*dead_letter))
    return inbound.reply->send(
        replay_conflict("timer_dead_letter", "a dead-lettered timer cannot be replayed; schedule it again"));
  auto job = std::make_shared<ReplayJob>(
      ReplayJob{std::move(inbound.tenant), *dead_letter, replay_echo_of(*dead_letter, std::move(target))});
  job->producer = producer_of(inbound.request);
  if (!names_fit(job->tenant, job->echo.queue, job->echo.partition))
    return inbound.reply->send(request_error_response(name_too_long()));
  if (dead_letter->key_error) return inbound.reply->send(request_error_response(*dead_letter->key_error));
  if (has_lost_key(*context, *dead_letter))
    return inbound.reply->send(
        replay_conflict("encryption_key_lost",
                        "the key of the dead letter is lost; restore the key, or delete the dead letter"));
  RequestSummary summary;
  summary.add_message({job->echo.queue, job->echo.partition}, job->dead_letter.row.payload.size());
  if (!passes_policy(inbound, summary)) return;
  if (!dead_letter->stored_encrypted) return submit_replay(context, std::move(inbound.reply), job);
  // The copy stays encrypted even if its queue is not, so the planner cannot enforce that.
  if (context->settings.cipher == nullptr)
    return inbound.reply->send(
        replay_conflict("encryption_required", "the dead letter is encrypted, and this node has no key"));
  activate_key(context, [context, job, reply = std::move(inbound.reply)](
                            const broker::RequestResult<void>& activated) mutable {
    if (!activated) return reply->send(request_error_response(activated.error()));
    submit_replay(context, std::move(reply), job);
  });
}

std::optional<std::string> name_of(const JsonFields& fields, std::string_view name,
                                   std::optional<broker::RequestError>& error) {
  const JsonValue* value = fields.find_set(name);
  if (value == nullptr || error) return std::nullopt;
  auto text = string_of(*value);
  if (!text)
    error = bad_body(std::string(name) + " must be a string");
  else if (text->empty())
    error = bad_request(std::string(name) + " must not be empty");
  return text;
}

}  // namespace

broker::RequestResult<ReplayTarget> parse_replay(std::string_view body) {
  ReplayTarget target;
  if (body.empty()) return target;
  const auto fields = body_fields(body);
  if (!fields) return tl::unexpected(fields.error());
  std::optional<broker::RequestError> error;
  target.queue = name_of(*fields, "queue", error);
  target.partition = name_of(*fields, "partition", error);
  if (error) return tl::unexpected(*std::move(error));
  return target;
}

http::Response render_replay(const ReplayEcho& echo, const machine::DeadLetterReplayOutcome& outcome) {
  if (outcome.verdict == ReplayVerdict::gone) return gone();
  const bool moved = outcome.verdict == ReplayVerdict::moved;
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(true).name("result").text(moved ? "moved" : "duplicate");
  out.name("queue").text(echo.queue).name("partition").text(echo.partition);
  out.name("consumerGroup").text(echo.group).name("dlqId").uuid(echo.dlq_id);
  out.name("originalTransactionId").text(echo.transaction_id).name("replayedAs").open('{');
  out.name("index").number(0).name("message_id").uuid(moved ? echo.message_id : Uuid{});
  out.name("transaction_id").text(copy_id(echo.dlq_id)).name("queueName").text(echo.queue);
  out.name("status").text(moved ? "queued" : "duplicate").name("offset").number(outcome.offset).close('}');
  out.name("dlqRowRemoved").boolean(moved).close('}');
  return with_items(json_response(200, std::move(text)), moved ? 1 : 0);
}

void handle_dlq_replay(const SharedContext& context, Inbound inbound) {
  auto target = parse_replay(inbound.request.body);
  if (!target) return inbound.reply->send(replay_target_error(target.error()));
  const auto id = Uuid::parse(inbound.request.params.at(0));
  if (!id) return inbound.reply->send(gone());
  context->broker.admin().post(
      [context, inbound = std::move(inbound), id = *id, target = *std::move(target)]() mutable {
        auto dead_letter = context->broker.admin().dead_letters().by_id(inbound.tenant, id);
        replay(context, std::move(inbound), std::move(dead_letter), std::move(target));
      });
}

// Several groups may have dead-lettered the same message. Each call replays the oldest dead letter, skipping
// dead-lettered timers with the same id.
void handle_message_retry(const SharedContext& context, Inbound inbound) {
  auto target = parse_replay(inbound.request.body);
  if (!target) return inbound.reply->send(replay_target_error(target.error()));
  context->broker.admin().post([context, inbound = std::move(inbound),
                                target = *std::move(target)]() mutable {
    const broker::DeadLetters& dead_letters = context->broker.admin().dead_letters();
    const auto found =
        dead_letters.of_message(inbound.tenant, inbound.request.params.at(0), inbound.request.params.at(1));
    std::optional<broker::DeadLetter> dead_letter;
    for (const Uuid& id : found ? found->ids : std::vector<Uuid>()) {
      auto one = dead_letters.by_id(inbound.tenant, id);
      if (one && (!dead_letter || was_timer(*dead_letter))) dead_letter = std::move(one);
      if (dead_letter && !was_timer(*dead_letter)) break;
    }
    replay(context, std::move(inbound), std::move(dead_letter), std::move(target));
  });
}

}  // namespace queen::api
