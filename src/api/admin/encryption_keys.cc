#include "api/admin/encryption_keys.h"

#include "api/admin/switches.h"
#include "api/common/names.h"
#include "api/common/submit.h"
#include "api/queues/resources.h"
#include "crypto/envelope.h"
#include "crypto/payload_cipher.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

constexpr std::size_t kRecordedKeysMax = 256;

struct KeyStateRequest {
  std::string key_id;
  broker::KeyState state;
};

std::string_view key_state_name(broker::KeyState state) {
  if (state == broker::KeyState::in_use) return "inUse";
  return state == broker::KeyState::lost ? "lost" : "retired";
}

tl::expected<KeyStateRequest, std::string> parse_key_state(std::string_view body) {
  const auto value = body_value(body);
  const auto fields = value ? JsonFields::of(*value) : std::nullopt;
  if (!fields) return tl::unexpected(std::string("the body must be a JSON object"));
  const auto text = [&](std::string_view name) {
    const JsonValue* given = fields->find(name);
    return given != nullptr ? string_of(*given).value_or("") : "";
  };
  const std::string key_id = text("keyId"), state = text("state");
  if (!crypto::is_key_id(key_id) && key_id != crypto::kLegacyKeyId)
    return tl::unexpected(std::string("keyId must be 8 lowercase hex digits, or legacy"));
  for (const auto known : {broker::KeyState::retired, broker::KeyState::lost})
    if (state == key_state_name(known)) return KeyStateRequest{key_id, known};
  return tl::unexpected(std::string("state must be retired or lost"));
}

std::string render_encryption_keys(const broker::EncryptionKeys& keys) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("nodeKeyIds").open('[');
  if (keys.cipher() != nullptr)
    for (const std::string& id : keys.cipher()->key_ids()) out.text(id);
  out.close(']').name("keys").open('[');
  for (const auto& key : keys.recorded())
    out.open('{').name("keyId").text(key.id).name("state").text(key_state_name(key.state)).close('}');
  out.close(']').close('}');
  return text;
}

// May block on the store.
void set_key_state(const SharedContext& context, std::unique_ptr<Reply> reply,
                   const KeyStateRequest& request) {
  const broker::EncryptionKeys keys = context->encryption_keys();
  if (keys.cipher() != nullptr && request.key_id == keys.cipher()->current_key_id())
    return reply->send(operator_error("keyId is the QUEEN_ENCRYPTION_KEY of this node; replace that first"));
  if (request.state == broker::KeyState::lost && keys.state_of(request.key_id) == broker::KeyState::retired &&
      keys.recorded().size() >= kRecordedKeysMax)
    return reply->send(
        operator_error(fmt::format("{} keys are recorded; retire one first", kRecordedKeysMax)));
  submit_command<machine::Nothing>(
      context, std::move(reply), context->settings.stmt_timeout_ms,
      broker::internal_command(broker::EncryptionKeys::set_state(request.key_id, request.state),
                               context->clock, context->random),
      [&broker = context->broker](machine::Command command, auto done) {
        broker.writes().submit(std::move(command), std::move(done));
      },
      [context, request](machine::Nothing) {
        const std::string_view state = key_state_name(request.state);
        context->log.warn("encryption_key_state", {{"key_id", request.key_id}, {"state", state}});
        return json_response(200, fmt::format(R"({{"keyId":"{}","state":"{}"}})", request.key_id, state));
      },
      request_error_response);
}

}  // namespace

void handle_encryption_keys(const SharedContext& context, Inbound inbound) {
  respond_on_admin_thread(context, std::move(inbound.reply), [context] {
    return json_response(200, render_encryption_keys(context->encryption_keys()));
  });
}

void handle_encryption_key_state(const SharedContext& context, Inbound inbound) {
  auto request = parse_key_state(inbound.request.body);
  if (!request) return inbound.reply->send(operator_error(request.error()));
  context->broker.admin().post(
      [context, reply = std::move(inbound.reply), request = *std::move(request)]() mutable {
        set_key_state(context, std::move(reply), request);
      });
}

}  // namespace queen::api
