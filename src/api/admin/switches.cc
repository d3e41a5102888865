// Operator switches, which are stored as flags in the replicated state.
#include "api/admin/switches.h"

#include <array>

#include "api/common/names.h"
#include "api/common/submit.h"
#include "api/queues/resources.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

struct SwitchField {
  std::string_view field, flag;
};
constexpr std::array kKvTimers = {SwitchField{"kv", broker::kKvSwitch},
                                  SwitchField{"timersSchedule", broker::kTimersScheduleSwitch},
                                  SwitchField{"timersFire", broker::kTimersFireSwitch}};
constexpr std::array kEphemeral = {SwitchField{"enabled", broker::kEphemeralSwitch}};

tl::expected<std::vector<SwitchSetting>, std::string> parse_switches(std::string_view body,
                                                                     std::span<const SwitchField> known) {
  const auto value = body_value(body);
  const auto fields = value ? JsonFields::of(*value) : std::nullopt;
  if (!fields) return tl::unexpected(std::string("the body must be a JSON object"));
  std::vector<SwitchSetting> out;
  std::string names;
  for (const SwitchField& one : known) {
    names.append(names.empty() ? "" : ", ").append(one.field);
    const JsonValue* given = fields->find(one.field);
    if (given == nullptr) continue;
    if (given->kind != JsonKind::boolean)
      return tl::unexpected(std::string(one.field) + " must be true or false");
    out.push_back({one.flag, given->is_true()});
  }
  if (out.empty()) return tl::unexpected("at least one of " + names + " is required");
  return out;
}

using Render = std::string (*)(const broker::TenantLimiter::Snapshot& status);

// Sets the flags one at a time. Each is a separate log entry, so the update is not atomic.
void set_next(const SharedContext& context, std::unique_ptr<Reply> reply, std::vector<SwitchSetting> left,
              Render render) {
  if (left.empty()) {
    context->limiter.invalidate_cache();
    // Reading the switches may block on the store.
    return respond_on_admin_thread(context, std::move(reply), [context, render] {
      return json_response(200, render(context->limiter.snapshot()));
    });
  }
  const SwitchSetting one = left.front();
  left.erase(left.begin());
  machine::FlagCommand flag{std::string(one.name), std::nullopt};
  if (!one.on) flag.value = Bytes(broker::kSwitchedOff);
  auto pending = std::make_shared<Pending>(context->deadlines, std::move(reply));
  machine::Command command{std::string(kDefaultTenant),
                           make_uuid_v7(context->clock.wall_us(), context->random), std::move(flag)};
  command.deadline_mono_us = context->deadline_us(context->settings.stmt_timeout_ms);
  pending->set_deadline(command.deadline_mono_us, [pending] { pending->respond(timeout_response()); });
  context->broker.writes().submit(std::move(command),
                                  [context, pending, one, left = std::move(left),
                                   render](const broker::RequestResult<machine::Outcome>& result) mutable {
                                    if (!pending->claim()) return;
                                    if (const auto error = outcome_error(result))
                                      return pending->send(request_error_response(*error));
                                    context->log.warn("switch", {{"name", one.name}, {"on", one.on}});
                                    set_next(context, pending->release(), std::move(left), render);
                                  });
}

std::string render_ephemeral(const broker::TenantLimiter::Snapshot& status) {
  return status.ephemeral ? R"({"ephemeralEnabled":true,"mirrored":true})"
                          : R"({"ephemeralEnabled":false,"mirrored":true})";
}

}  // namespace

tl::expected<std::vector<SwitchSetting>, std::string> parse_kv_timers(std::string_view body) {
  return parse_switches(body, kKvTimers);
}
tl::expected<std::vector<SwitchSetting>, std::string> parse_ephemeral_switch(std::string_view body) {
  return parse_switches(body, kEphemeral);
}

std::string render_kv_timers(const broker::TenantLimiter::Snapshot& status) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("kvEnabled").boolean(status.kv);
  out.name("timersScheduleEnabled").boolean(status.timers_schedule);
  out.name("timersFireEnabled").boolean(status.timers_fire);
  out.name("quotaTenants").number(status.quota_tenants);
  out.name("quotaAgeMs").number(status.quota_age_us / 1000).name("quotaHot").boolean(status.quota_hot);
  out.close('}');
  return text;
}

void handle_kv_timers(const SharedContext& context, Inbound inbound) {
  context->limiter.invalidate_cache();  // another node may have changed a switch
  inbound.reply->send(json_response(200, render_kv_timers(context->limiter.snapshot())));
}

void handle_kv_timers_switch(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_kv_timers(inbound.request.body);
  if (!parsed) return inbound.reply->send(operator_error(parsed.error()));
  set_next(context, std::move(inbound.reply), *std::move(parsed), render_kv_timers);
}

void handle_get_ephemeral_switch(const SharedContext& context, Inbound inbound) {
  context->limiter.invalidate_cache();  // another node may have changed the switch
  const bool on = context->limiter.snapshot().ephemeral;
  inbound.reply->send(
      json_response(200, on ? R"({"ephemeralEnabled":true})" : R"({"ephemeralEnabled":false})"));
}

void handle_ephemeral_switch(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_ephemeral_switch(inbound.request.body);
  if (!parsed) return inbound.reply->send(operator_error(parsed.error()));
  set_next(context, std::move(inbound.reply), *std::move(parsed), render_ephemeral);
}

}  // namespace queen::api
