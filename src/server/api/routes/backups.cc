// The routes through which `queenctl backup` reads snapshots of the Raft groups (docs/formats/backup.md).
#include "broker/backup/backups.h"

#include "api/routes/views.h"
#include "base/strings.h"
#include "placement/agent.h"

namespace queen::api::backup_routes {
namespace {

RequestError no_backups() {
  return {ErrorCode::no_such_route, "this node makes no backups"};
}

// Refuses a backup until every Raft group is founded. Group 0, which has the placement map, is copied first.
// If its copy did not show a group as founded, the restored cluster would found that group again.
std::optional<RequestError> check_founded(const placement::Agent* agent) {
  if (agent == nullptr) return std::nullopt;
  const auto view = agent->view();
  for (std::size_t group = 1; group < view->map.groups.size(); ++group)
    if (!view->map.groups[group].founded)
      return RequestError{ErrorCode::unavailable,
                          fmt::format("no backup can be made before Raft group {} is founded; retry when "
                                      "`queenctl cluster placement` shows a leader for every group",
                                      group)};
  return std::nullopt;
}

struct BackupCreated {
  std::string_view id;
  JsonValue manifest;
  Omitted<std::uint64_t> node;
  static constexpr std::array kFields{
      field("manifest", "See docs/formats/backup.md."),
      field("node", "With placement: the node that has it. Name it and the group in later requests.")};
};
BOOST_DESCRIBE_STRUCT(BackupCreated, (), (id, manifest, node))

Task<Reply<BackupCreated>> create(Request& request) {
  broker::Backups* backups = request.settings().backups;
  if (backups == nullptr) co_return no_backups();
  if (auto error = check_founded(request.settings().placement)) co_return *error;
  request.responder.on_disconnect([] {});  // makes a response to a client that has gone count as undelivered
  const auto created = co_await backups->create(request.context->group.number);
  if (!created) co_return created.error();
  const std::string manifest = encode_backup_manifest(created->manifest);
  const auto node = only_if(created->manifest.tenants.placed(), request.settings().node_id.value);
  http::Response response = json_response(201, BackupCreated{created->id, wire::raw(manifest), node});
  response.undelivered =
      std::make_shared<http::Undelivered>([backups, id = created->id] { start(backups->release(id)); });
  co_return response;
}

Task<Reply<>> read_chunk(Request& request) {
  if (request.settings().backups == nullptr) co_return no_backups();
  const auto number = to_number<std::uint64_t>(request.param("number"));
  if (!number) co_return bad_request("the chunk number must be an integer from 0");
  auto chunk = co_await request.settings().backups->read(request.param("id"), *number);
  if (!chunk) co_return chunk.error();
  co_return http::Response{200, "application/octet-stream", *std::move(chunk)};
}

Task<Reply<>> release(Request& request) {
  if (request.settings().backups == nullptr) co_return no_backups();
  const auto released = co_await request.settings().backups->release(request.param("id"));
  if (!released) co_return released.error();
  co_return text_response(204, "");
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr std::string_view kUnknown = "The backup was released, has expired, or belongs to another node.";
  return {
      route<create>(post, "/api/v1/system/backups", kAdministerNode, kNoResource, bounded)
          .in_named_group()
          .status(201)
          .describe("createBackup", "Take a snapshot of the data of a Raft group",
                    "The backup has every write that the named group acknowledged before the request."),
      route<read_chunk>(get, "/api/v1/system/backups/:id/chunks/:number", kAdministerNode, kNoResource,
                        bounded)
          .in_named_group()
          .binary({}, "application/octet-stream")
          .describe("readBackupChunk", "Read a part of a backup",
                    "Returns up to 1 MiB of its files. Chunks are numbered from 0.")
          .responds(404, kUnknown),
      route<release>(del, "/api/v1/system/backups/:id", kAdministerNode, kNoResource, bounded)
          .in_named_group()
          .status(204)
          .describe("releaseBackup", "Release a backup", "Removes its files from the node.")
          .responds(404, kUnknown),
  };
}

}  // namespace queen::api::backup_routes
