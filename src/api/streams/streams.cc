// Streams handlers and their responses.
#include "api/streams/streams.h"

#include <array>

#include "api/common/barrier.h"
#include "api/common/request_policy.h"
#include "api/common/submit.h"
#include "base/time_units.h"
#include "broker/quota/tenant_footprint.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

constexpr const char* kNotFound = R"({"error":"not found"})";
constexpr const char* kQueryNotFound = R"({"success":false,"error":"query not found"})";
constexpr const char* kCycleNotFound = R"({"success":false,"error":"query or partition not found"})";

// Returns true if `value` is an object with an integer `windowEnd` of at most `at_or_before_ms`.
bool ripe(const Bytes& value, std::int64_t at_or_before_ms) {
  JsonScanner scanner(value);
  JsonValue whole;
  if (!scanner.value(whole)) return false;
  const auto fields = JsonFields::of(whole);
  const JsonValue* end = fields ? fields->find("windowEnd") : nullptr;
  const auto ms = end == nullptr ? std::nullopt : integer_of(*end);
  return ms && *ms <= at_or_before_ms;
}

void write_push_results(JsonWriter& out, const StreamsCycleEcho& echo, const machine::PushOutcome& outcome) {
  out.name("push_results").open('[');
  for (std::size_t i = 0; i < echo.push.items.size(); ++i) {
    const broker::PushItemRef& place = echo.places[i];
    const auto& item = outcome.batches[place.batch].items[place.index];
    // A duplicate within the cycle reports the id of its first occurrence.
    Uuid id = place.id;
    for (std::size_t j = 0; item.first_in_batch && j < i; ++j)
      if (echo.places[j].batch == place.batch && echo.places[j].index == *item.first_in_batch)
        id = echo.places[j].id;
    out.open('{').name("queueName").text(echo.push.items[i].queue).name("messageId").uuid(id);
    out.name("transactionId");
    if (echo.push.items[i].transaction_id)
      out.text(*echo.push.items[i].transaction_id);
    else
      out.uuid(place.id);
    out.name("status").text(item.first_in_batch ? "duplicate" : "created").close('}');
  }
  out.close(']');
}

// The state of a cycle in flight. The items hold views into `body`.
struct CycleJob {
  std::string tenant, producer, body;
  StreamsCycleBody parsed;
  StreamsCycleEcho echo;
};

machine::Command cycle_command(Context& context, CycleJob& job) {
  const broker::PayloadEncryptor encryptor = context.encryptor_for(job.tenant);
  const broker::EncodeOptions options = context.encode_options(encryptor, job.producer);
  machine::StreamsCycleCommand command = job.parsed.command;
  command.pid = job.echo.pid;
  broker::EncodedPush push = broker::encode_push(job.echo.push.items, options);
  job.echo.places = std::move(push.places);
  command.push = std::move(push.command);
  return {job.tenant, make_uuid_v7(options.wall_us, options.random), std::move(command)};
}

void submit_cycle(const SharedContext& context, std::unique_ptr<Reply> reply,
                  const std::shared_ptr<CycleJob>& job, Pid pid) {
  job->echo.query_id = job->parsed.command.query_id;
  job->echo.pid = pid;
  job->echo.push = std::move(job->parsed.push);
  submit_command<machine::StreamsCycleOutcome>(
      context, std::move(reply), context->settings.stmt_timeout_ms, cycle_command(*context, *job),
      [context, job](machine::Command cycle, auto done) {
        const std::int64_t deadline = cycle.deadline_mono_us;
        submit_encrypting<machine::Outcome>(
            context, std::move(cycle),
            [&broker = context->broker](machine::Command prepared, auto then) {
              broker.writes().submit(std::move(prepared), std::move(then));
            },
            [context, job, deadline] {
              machine::Command again = cycle_command(*context, *job);
              again.deadline_mono_us = deadline;
              return again;
            },
            std::move(done));
      },
      [job](const machine::StreamsCycleOutcome& outcome) {
        return with_items(render_streams_cycle(job->echo, outcome),
                          outcome.reason.empty() ? stored_messages(outcome.push) : 0);
      },
      request_error_response);
}

// Responds with `read(reads)`, which sees every write that was acknowledged before this call.
template <class Read>
void read_streams(const SharedContext& context, std::unique_ptr<Reply> reply, Read read) {
  auto pending = std::make_shared<Pending>(context->deadlines, std::move(reply));
  pending->set_deadline(context->deadline_us(context->settings.stmt_timeout_ms),
                        [pending] { pending->respond(timeout_response()); });
  context->broker.queries().barrier(
      [context, pending, read = std::move(read)](const broker::RequestResult<void>& barrier) mutable {
        if (!barrier) return void(pending->respond(request_error_response(barrier.error())));
        context->broker.admin().post([context, pending, read = std::move(read)] {
          pending->respond(read(broker::StreamsReads(context->broker.queries().state())));
        });
      });
}

std::string render_streams_partitions(const broker::StreamsPartitionPage& page) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(true).name("partitions").open('[');
  for (const auto& partition : page.partitions) {
    out.open('{').name("partition_id").digits(partition.pid.value).name("partition").text(partition.name);
    out.name("queue").text(partition.queue).name("updated_at").instant(partition.updated_us).close('}');
  }
  out.close(']');
  if (page.more) out.name("next").digits(page.partitions.back().pid.value);
  out.close('}');
  return text;
}

std::string render_streams_claim(const Uuid& lease_id, const machine::StreamsClaimOutcome& outcome) {
  constexpr std::array kStatusNames = {"claimed", "busy", "backlog", "missing"};
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(true).name("lease_id").uuid(lease_id);
  out.name("lease_seconds").number((outcome.expires_us - outcome.now_us) / kSecondUs);
  out.name("now_ms").number(outcome.now_us / kMsUs).name("partitions").open('[');
  for (const auto& partition : outcome.partitions) {
    out.open('{').name("partition_id").digits(partition.pid.value).name("partition").text(partition.name);
    out.name("status").text(kStatusNames.at(static_cast<std::size_t>(partition.status)));
    if (partition.status == machine::StreamsClaimOutcome::Status::claimed)
      out.name("lease_expires_at").instant(outcome.expires_us);
    out.close('}');
  }
  out.close(']').close('}');
  return text;
}

}  // namespace

std::optional<std::uint64_t> streams_queries_max(const broker::StateReads& state, std::string_view tenant) {
  if (tenant == kDefaultTenant) return std::nullopt;
  const auto grant = state.quota(store::QuotaKind::streams, tenant);
  if (!grant || !grant->enabled) return 0;
  if (grant->max_queries <= 0) return std::nullopt;
  return static_cast<std::uint64_t>(grant->max_queries);
}

http::Response render_streams_query(const StreamsRegisterEcho& echo,
                                    const machine::StreamsRegisterOutcome& outcome) {
  std::string text;
  JsonWriter out(text);
  if (outcome.denied) {
    out.open('{').name("success").boolean(false).name("denied").boolean(true).name("error");
    out.text("the tenant has no streams grant, or has reached its maxQueries limit").close('}');
    return json_response(403, std::move(text));
  }
  out.open('{').name("success").boolean(!outcome.mismatch).name("query_id").uuid(outcome.query_id);
  out.name("name").text(echo.name);
  if (outcome.mismatch) {
    out.name("error").text("config_hash mismatch; retry with reset:true").close('}');
    return json_response(409, std::move(text));
  }
  out.name("config_hash").text(echo.config_hash).name("fresh").boolean(outcome.fresh);
  out.name("reset").boolean(outcome.reset).close('}');
  return json_response(200, std::move(text));
}

std::string render_streams_state(const StreamsStateRequest& request,
                                 const std::vector<broker::StreamsState>& rows) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(true).name("rows").open('[');
  for (const broker::StreamsState& state : rows) {
    if (request.ripe_at_or_before && !ripe(state.row.value, *request.ripe_at_or_before)) continue;
    out.open('{').name("key").text(state.key).name("value").raw(state.row.value);
    out.name("updated_at").instant(state.row.updated).close('}');
  }
  out.close(']').close('}');
  return text;
}

http::Response render_streams_cycle(const StreamsCycleEcho& echo,
                                    const machine::StreamsCycleOutcome& outcome) {
  if (!outcome.found) return json_response(404, kCycleNotFound);
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(outcome.reason.empty());
  if (!outcome.reason.empty()) {
    out.name("error").text(outcome.error).name("reason").text(outcome.reason).close('}');
    return json_response(200, std::move(text));
  }
  out.name("query_id").uuid(echo.query_id).name("partition_id").digits(echo.pid.value);
  out.name("queueName").text(outcome.queue).name("state_ops_applied").number(outcome.state_ops);
  write_push_results(out, echo, outcome.push);
  out.name("ack_result");
  if (outcome.ack) {
    out.open('{').name("success").boolean(true).name("count").number(outcome.ack->count);
    out.name("lease_released").boolean(outcome.ack->lease_released).name("dlq").boolean(false).close('}');
  } else {
    out.null();
  }
  out.close('}');
  return json_response(200, std::move(text));
}

void handle_streams_query(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_streams_query(inbound.request.body);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  parsed->query_id = make_uuid_v7(context->clock.wall_us(), context->random);
  const broker::StateReads& state = context->broker.queries().state();
  const RequestPolicy* policy = policy_of(inbound.request);
  if (policy != nullptr) {
    RequestSummary summary{.needs_storage = !broker::has_streams_query(state, inbound.tenant, parsed->name)};
    summary.add_row(parsed->name.size() + parsed->source.size() + parsed->sink.value_or("").size() +
                    parsed->config_hash.size());
    if (!passes_policy(inbound, summary)) return;
  }
  parsed->queries_max = policy != nullptr && !state.quota(store::QuotaKind::streams, inbound.tenant)
                            ? policy->queues_max
                            : streams_queries_max(state, inbound.tenant);
  StreamsRegisterEcho echo{parsed->name, parsed->config_hash};
  machine::Command command{std::move(inbound.tenant), make_uuid_v7(context->clock.wall_us(), context->random),
                           *std::move(parsed)};
  submit_command<machine::StreamsRegisterOutcome>(
      context, std::move(inbound.reply), context->settings.stmt_timeout_ms, std::move(command),
      [&broker = context->broker](machine::Command registration, auto done) {
        broker.writes().submit(std::move(registration), std::move(done));
      },
      [echo = std::move(echo)](const machine::StreamsRegisterOutcome& outcome) {
        return render_streams_query(echo, outcome);
      },
      request_error_response);
}

void handle_streams_state(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_streams_state(inbound.request.body);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  read_streams(
      context, std::move(inbound.reply),
      [context, tenant = std::move(inbound.tenant),
       request = *std::move(parsed)](const broker::StreamsReads& reads) {
        const auto pid = reads.resolve_partition(tenant, request.query_id, request.partition);
        if (!pid) return json_response(404, kNotFound);
        broker::StreamsStateFilter filter = request.filter;
        filter.bytes_max =
            std::max(context->settings.responses->large_bytes_left(), ResponseBudget::kSmallBytesMax);
        const auto rows = reads.state(tenant, request.query_id, *pid, filter);
        if (rows) return json_response(200, render_streams_state(request, *rows));
        if (rows.error() == broker::StreamsStateError::not_found) return json_response(404, kNotFound);
        return request_error_response(
            {"memory_pressure",
             fmt::format("the state exceeds the {} bytes that are left for responses; retry later, select "
                         "fewer rows with keys or key_prefix, or raise QUEEN_RESPONSE_BUDGET_MB",
                         filter.bytes_max)});
      });
}

void handle_streams_partitions(const SharedContext& context, Inbound inbound) {
  const auto parsed = parse_streams_partitions(inbound.request.body, context->clock.wall_us());
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  read_streams(context, std::move(inbound.reply),
               [tenant = std::move(inbound.tenant), request = *parsed](const broker::StreamsReads& reads) {
                 const auto page = reads.partitions(tenant, request.query_id, request.filter);
                 return page ? json_response(200, render_streams_partitions(*page))
                             : json_response(404, kQueryNotFound);
               });
}

void handle_streams_claim(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_streams_claim(inbound.request.body);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  if (!passes_policy(inbound, {.consumes = true})) return;
  const Uuid lease_id = make_uuid_v7(context->clock.wall_us(), context->random);
  parsed->lease_id = lease_id;
  machine::Command command{std::move(inbound.tenant), make_uuid_v7(context->clock.wall_us(), context->random),
                           *std::move(parsed)};
  submit_command<machine::StreamsClaimOutcome>(
      context, std::move(inbound.reply), context->settings.stmt_timeout_ms, std::move(command),
      [&broker = context->broker](machine::Command claim, auto done) {
        broker.writes().submit(std::move(claim), std::move(done));
      },
      [lease_id](const machine::StreamsClaimOutcome& outcome) {
        return outcome.found ? json_response(200, render_streams_claim(lease_id, outcome))
                             : json_response(404, kQueryNotFound);
      },
      request_error_response);
}

void handle_streams_cycle(const SharedContext& context, Inbound inbound) {
  auto job = std::make_shared<CycleJob>();
  job->tenant = std::move(inbound.tenant);
  job->producer = producer_of(inbound.request);
  job->body = std::move(inbound.request.body);
  auto parsed = parse_streams_cycle(job->body, job->tenant);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  job->parsed = *std::move(parsed);
  if (!content_passes_policy(inbound, job->parsed.push.items, job->parsed.command)) return;
  if (const auto pid = parse_pid(job->parsed.partition))
    return submit_cycle(context, std::move(inbound.reply), job, *pid);
  // Resolving a partition UUID scans all partitions, so it runs on an admin thread.
  catch_up_on_admin_thread(context, std::move(inbound.reply), [context, job](std::unique_ptr<Reply> reply) {
    const broker::StreamsReads reads(context->broker.queries().state());
    const auto pid =
        reads.resolve_partition(job->tenant, job->parsed.command.query_id, job->parsed.partition);
    if (!pid) return reply->send(json_response(404, kCycleNotFound));
    submit_cycle(context, std::move(reply), job, *pid);
  });
}

}  // namespace queen::api
