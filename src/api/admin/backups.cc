#include "api/admin/backups.h"

#include <charconv>

#include "broker/backup/backups.h"
#include "json/writer.h"

namespace queen::api {
namespace {

// Responds and returns null if the node has no backup service.
broker::Backups* backups_of(const Context& context, Reply& reply) {
  if (context.settings.backups == nullptr)
    reply.send(error_response("no_such_route", "this node makes no backups"));
  return context.settings.backups;
}

// Returns a callback that sends the error, or else what `render` makes of the result.
template <class T, class Render>
broker::Callback<T> backup_responder(std::unique_ptr<Reply> reply, Render render) {
  return [to = std::move(reply), render](broker::RequestResult<T> result) {
    to->send(result ? render(result) : request_error_response(result.error()));
  };
}

http::Response created_backup_response(broker::Backups& backups, const broker::Backups::Created& created) {
  http::Response response = json_response(
      201,
      JsonObject().text("id", created.id).raw("manifest", encode_backup_manifest(created.manifest)).str());
  response.undelivered = std::make_shared<http::Undelivered>(
      [&backups, id = created.id] { backups.release(id, [](const broker::RequestResult<void>&) {}); });
  return response;
}

}  // namespace

void handle_backup_create(const SharedContext& context, Inbound inbound) {
  broker::Backups* backups = backups_of(*context, *inbound.reply);
  if (backups == nullptr) return;
  inbound.reply->on_disconnect([] {});  // makes a response to a client that has gone count as undelivered
  backups->create(backup_responder<broker::Backups::Created>(
      std::move(inbound.reply),
      [backups](const auto& created) { return created_backup_response(*backups, *created); }));
}

void handle_backup_chunk(const SharedContext& context, Inbound inbound) {
  broker::Backups* backups = backups_of(*context, *inbound.reply);
  if (backups == nullptr) return;
  const std::string& digits = inbound.request.params[1];
  std::uint64_t number = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (error != std::errc{} || end != digits.data() + digits.size())
    return inbound.reply->send(error_response("bad_request", "the chunk number must be an integer from 0"));
  backups->read(inbound.request.params[0], number,
                backup_responder<Bytes>(std::move(inbound.reply), [](auto& chunk) {
                  http::Response response;
                  response.content_type = "application/octet-stream";
                  response.body = std::move(*chunk);
                  return response;
                }));
}

void handle_backup_release(const SharedContext& context, Inbound inbound) {
  broker::Backups* backups = backups_of(*context, *inbound.reply);
  if (backups == nullptr) return;
  backups->release(
      inbound.request.params[0],
      backup_responder<void>(std::move(inbound.reply), [](const auto&) { return json_response(204, ""); }));
}

}  // namespace queen::api
