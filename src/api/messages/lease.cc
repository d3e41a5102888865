// Lease renewal.
#include "api/messages/lease.h"

#include <algorithm>
#include <limits>

#include "api/common/names.h"
#include "api/common/submit.h"
#include "base/text.h"
#include "json/writer.h"

namespace queen::api {
namespace {

constexpr std::int64_t kSecondsDefault = 60;
constexpr std::int64_t kSecondsMax = std::numeric_limits<std::int32_t>::max();

}  // namespace

broker::RequestResult<std::int64_t> parse_renewal_seconds(std::string_view body) {
  if (const std::string text = trim(body); text.empty() || text == "null") return kSecondsDefault;
  const auto fields = body_fields(body);
  if (!fields) return tl::unexpected(fields.error());
  const JsonValue* seconds = fields->find_set("seconds");
  const auto number = seconds != nullptr ? integral_of(*seconds) : kSecondsDefault;
  if (!number) return tl::unexpected(bad_body("seconds must be an integer"));
  return std::clamp<std::int64_t>(*number, 1, kSecondsMax);
}

// The expiry is written under three names because clients differ in which they read.
std::string render_renewal(std::string_view lease_id, const machine::RenewOutcome& outcome) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("leaseId").text(to_valid_utf8(lease_id)).name("success").boolean(outcome.renewed > 0);
  out.name("renewed").number(outcome.renewed);
  for (const std::string_view name : {"newExpiresAt", "expiresAt", "lease_expires_at"}) {
    out.name(name);
    if (outcome.expires_at) {
      out.instant(*outcome.expires_at);
    } else {
      out.null();
    }
  }
  out.close('}');
  return text;
}

void handle_lease_extend(const SharedContext& context, Inbound inbound) {
  std::string lease_id = inbound.request.params.at(0);
  const auto seconds = parse_renewal_seconds(inbound.request.body);
  if (!seconds) return inbound.reply->send(request_error_response(seconds.error()));
  machine::Command command{std::move(inbound.tenant), make_uuid_v7(context->clock.wall_us(), context->random),
                           machine::RenewCommand{lease_id, *seconds}};
  submit_command<machine::RenewOutcome>(
      context, std::move(inbound.reply), context->settings.stmt_timeout_ms, std::move(command),
      [&broker = context->broker](machine::Command renewal, auto done) {
        broker.writes().submit(std::move(renewal), std::move(done));
      },
      [lease_id = std::move(lease_id)](const machine::RenewOutcome& outcome) {
        return json_response(200, render_renewal(lease_id, outcome));
      },
      request_error_response);
}

}  // namespace queen::api
