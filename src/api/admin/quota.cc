// The route that sets a tenant's quota, and the periodic refresh of quota usage.
#include <array>

#include "api/admin/switches.h"
#include "api/common/names.h"
#include "api/common/raft_groups.h"
#include "api/common/submit.h"
#include "base/text.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

struct KindName {
  std::string_view name;
  store::QuotaKind kind;
};
constexpr std::array kKinds = {KindName{"kv", store::QuotaKind::kv},
                               KindName{"ephemeral", store::QuotaKind::ephemeral},
                               KindName{"streams", store::QuotaKind::streams}};

struct Limit {
  std::string_view name, snake;
  std::int64_t store::QuotaRow::* member;
};
constexpr std::array kLimits = {
    Limit{"maxRows", "max_rows", &store::QuotaRow::max_rows},
    Limit{"maxBytes", "max_bytes", &store::QuotaRow::max_bytes},
    Limit{"maxTimers", "max_timers", &store::QuotaRow::max_timers},
    Limit{"maxTimerHorizonSeconds", "max_timer_horizon_seconds", &store::QuotaRow::max_timer_horizon_s},
    Limit{"maxReadsPerSecond", "max_reads_per_second", &store::QuotaRow::max_reads_per_s},
    Limit{"maxWritesPerSecond", "max_writes_per_second", &store::QuotaRow::max_writes_per_s},
    Limit{"maxQueues", "max_queues", &store::QuotaRow::max_queues},
    Limit{"maxMessagesPerSecond", "max_messages_per_second", &store::QuotaRow::max_msgs_per_s},
    Limit{"maxQueries", "max_queries", &store::QuotaRow::max_queries}};

const JsonValue* either(const JsonFields& fields, std::string_view name, std::string_view other) {
  const JsonValue* value = fields.find_set(name);
  return value != nullptr ? value : fields.find_set(other);
}

std::string text_of(const JsonValue* value) {
  return value != nullptr ? string_of(*value).value_or("") : "";
}

// Returns nullopt if the body has no tenant, and an empty string if the tenant is malformed or reserved.
std::optional<std::string> tenant_of(const JsonFields& fields) {
  const JsonValue* value = either(fields, "tenant", "tenantId");
  if (value == nullptr) value = fields.find_set("tenant_id");
  if (value == nullptr) return std::nullopt;
  const std::string text = text_of(value);
  if (text.empty()) return "";
  const TenantChoice choice = choose_tenant(true, text);
  return choice.verdict == TenantChoice::Verdict::served ? choice.tenant : "";
}

// Skips `work` if the context has been destroyed by then.
void on_admin_thread(const SharedContext& context, void (*work)(const SharedContext&)) {
  context->broker.admin().post([weak = std::weak_ptr(context), work] {
    if (const auto held = weak.lock()) work(held);
  });
}

void refresh_usage_later(const SharedContext& context) {
  context->timers.post_after(broker::TenantLimiter::kTickUs, [weak = std::weak_ptr(context)] {
    if (const auto held = weak.lock()) start_usage_refresh(held);
  });
}

void refresh_usage(const SharedContext& context) {
  context->set_limits_loaded();
  context->limiter.count_due();
  refresh_usage_later(context);
}

}  // namespace

tl::expected<QuotaRequest, std::string> parse_quota(std::string_view body, std::string_view tenant) {
  const auto value = body_value(body);
  const auto fields = value ? JsonFields::of(*value) : std::nullopt;
  if (!fields) return tl::unexpected(std::string("the body must be a JSON object"));
  QuotaRequest out;
  const std::string kind = text_of(fields->find("kind"));
  const KindName* known = nullptr;
  for (const KindName& one : kKinds)
    if (one.name == kind) known = &one;
  if (known == nullptr) return tl::unexpected(std::string("kind must be kv, ephemeral or streams"));
  out.kind = known->kind;
  out.tenant = tenant_of(*fields).value_or(std::string(tenant));
  if (out.tenant.empty()) return tl::unexpected(std::string("tenant must be a UUID that is not reserved"));
  out.row.enabled = true;
  if (const JsonValue* enabled = fields->find_set("enabled")) {
    if (enabled->kind != JsonKind::boolean)
      return tl::unexpected(std::string("enabled must be true or false"));
    out.row.enabled = enabled->is_true();
  }
  for (const Limit& limit : kLimits) {
    const JsonValue* given = either(*fields, limit.name, limit.snake);
    if (given == nullptr) continue;
    const auto number = integral_of(*given);
    if (!number || *number < 0)
      return tl::unexpected(std::string(limit.name) + " must be an integer, at least 0");
    out.row.*limit.member = *number;
  }
  return out;
}

std::string render_quota(const QuotaRequest& quota) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("success").boolean(true).name("tenant").text(quota.tenant).name("kind");
  for (const KindName& one : kKinds)
    if (one.kind == quota.kind) out.text(one.name);
  out.name("enabled").boolean(quota.row.enabled);
  for (const Limit& limit : kLimits) out.name(limit.name).number(quota.row.*limit.member);
  out.close('}');
  return text;
}

http::Response operator_error(std::string_view what) {
  http::Response response;
  response.status = 400;
  JsonWriter out(response.body);
  out.open('{').name("error").text(what).close('}');
  return response;
}

void handle_quota(const SharedContext& callers_context, Inbound inbound) {
  auto parsed = parse_quota(inbound.request.body, inbound.tenant);
  if (!parsed) return inbound.reply->send(operator_error(parsed.error()));
  const SharedContext context = context_of_tenant(callers_context, parsed->tenant);
  machine::Command command{std::move(inbound.tenant), make_uuid_v7(context->clock.wall_us(), context->random),
                           machine::QuotaCommand{parsed->kind, parsed->tenant, parsed->row}};
  submit_command<machine::Nothing>(
      context, std::move(inbound.reply), context->settings.stmt_timeout_ms, std::move(command),
      // Recount the tenant's usage before responding, so that the new limits apply to its next request.
      [context, tenant = parsed->tenant](machine::Command quota, auto done) {
        context->broker.writes().submit(
            std::move(quota), [context, tenant, done = std::move(done)](auto result) mutable {
              context->limiter.invalidate_cache();
              context->broker.admin().post(
                  [context, tenant, done = std::move(done), result = std::move(result)]() mutable {
                    context->limiter.count_now(tenant);
                    done(std::move(result));
                  });
            });
      },
      [quota = *parsed](const machine::Nothing&) { return json_response(200, render_quota(quota)); },
      request_error_response);
}

void start_usage_refresh(const SharedContext& context) {
  on_admin_thread(context, [](const SharedContext& held) {
    if (held->limits_loaded && !held->limiter.has_usage_limits()) return refresh_usage_later(held);
    if (held->broker.cluster() == nullptr) return refresh_usage(held);
    // A node that is behind, as after a restart, would count too little and accept writes beyond the quota.
    held->broker.queries().barrier(
        [weak = std::weak_ptr(held)](const broker::RequestResult<void>& caught_up) {
          if (const auto again = weak.lock())
            on_admin_thread(again, caught_up ? refresh_usage : refresh_usage_later);
        });
  });
}

}  // namespace queen::api
