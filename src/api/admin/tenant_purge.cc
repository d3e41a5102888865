#include "api/admin/tenant_purge.h"

#include "api/common/names.h"
#include "api/common/query.h"
#include "api/common/raft_groups.h"
#include "api/common/submit.h"
#include "api/ephemeral/ephemeral.h"
#include "json/writer.h"

namespace queen::api {
namespace {

struct PurgeRequest {
  std::string tenant;
  bool dry_run = false;
};

// Input that is malformed is an error, so that the purge never falls back on the caller's tenant by mistake.
broker::RequestResult<std::string> tenant_to_purge(const Inbound& inbound) {
  if (auto named = inbound.request.query_value("tenant")) return *std::move(named);
  if (inbound.request.body.empty()) return inbound.tenant;
  const auto body = body_value(inbound.request.body);
  const auto fields = body ? JsonFields::of(*body) : std::nullopt;
  if (!fields) return tl::unexpected(bad_body("the body must be a JSON object"));
  const JsonValue* named = fields->find("tenant");
  return named != nullptr ? string_of(*named).value_or("") : inbound.tenant;
}

broker::RequestResult<PurgeRequest> parse_purge(const Inbound& inbound) {
  Query query([&](std::string_view name) { return inbound.request.query_value(name); });
  const bool dry_run = query.boolean("dryRun").value_or(false);
  if (!query.error().empty()) return tl::unexpected(bad_request(query.error()));
  const auto named = tenant_to_purge(inbound);
  if (!named) return tl::unexpected(named.error());
  TenantChoice choice = choose_tenant(true, *named);
  if (named->empty() || choice.verdict == TenantChoice::Verdict::malformed)
    return tl::unexpected(bad_request("tenant must be a UUID"));
  if (choice.verdict == TenantChoice::Verdict::reserved)
    return tl::unexpected(broker::RequestError{"reserved_tenant", "a reserved tenant cannot be purged"});
  if (choice.tenant == kDefaultTenant)
    return tl::unexpected(bad_request("the default tenant cannot be purged; delete its queues instead"));
  return PurgeRequest{std::move(choice.tenant), dry_run};
}

// Removes the ephemeral queues from every node's memory, and adds them to the outcome of the stored rows.
void purge_ephemeral(Context& context, const PurgeRequest& purge, machine::TenantPurgeOutcome outcome,
                     broker::Callback<machine::Outcome> done) {
  using Action = ephemeral::QueueCall::Action;
  change_ephemeral_queue(
      context, {{purge.tenant, {}}, purge.dry_run ? Action::count_tenant : Action::remove_tenant},
      [outcome, dry_run = purge.dry_run, done = std::move(done)](const ephemeral::CallResult& nodes) mutable {
        if (nodes.delivery != ephemeral::Delivery::done)
          return done(tl::unexpected(broker::RequestError{
              "retry", "a node that may hold ephemeral queues did not respond; repeat the request"}));
        outcome.found = outcome.found || nodes.count > 0;
        if (dry_run) outcome.done = !outcome.found;
        done(machine::Outcome{{}, {}, outcome});
      });
}

http::Response render_purge(std::string_view tenant, const machine::TenantPurgeOutcome& outcome) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(true).name("tenant").text(tenant);
  out.name("partitionsDeleted").number(outcome.partitions);
  // Rows of deleted partitions may be all that is left.
  out.name("found").boolean(outcome.found || !outcome.done).name("done").boolean(outcome.done).close('}');
  return json_response(200, std::move(text));
}

}  // namespace

void handle_tenant_purge(const SharedContext& callers_context, Inbound inbound) {
  const auto parsed = parse_purge(inbound);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  const PurgeRequest& purge = *parsed;
  const SharedContext context = context_of_tenant(callers_context, purge.tenant);
  machine::Command command{purge.tenant, {}, machine::TenantPurgeCommand{purge.dry_run}};
  submit_command<machine::TenantPurgeOutcome>(
      context, std::move(inbound.reply), context->settings.default_timeout_ms, std::move(command),
      [context, purge](machine::Command first, auto done) {
        context->broker.writes().submit(
            std::move(first),
            [context, purge, done = std::move(done)](broker::RequestResult<machine::Outcome> result) mutable {
              const auto* rows = result ? std::get_if<machine::TenantPurgeOutcome>(&result->body) : nullptr;
              if (rows == nullptr) return done(std::move(result));
              context->limiter.invalidate_cache();
              purge_ephemeral(*context, purge, *rows, std::move(done));
            });
      },
      [purge](const machine::TenantPurgeOutcome& outcome) { return render_purge(purge.tenant, outcome); },
      request_error_response);
}

}  // namespace queen::api
