// `queenctl tenant`: the control plane of the embedded proxy (docs/reference/control-plane.md).
#include "auth/bearer.h"
#include "base/quoting.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/input.h"
#include "cli/framework/json_view.h"
#include "wire/json.h"

namespace queen::cli {
namespace {

constexpr Option kTenantArgument{"TENANT", Type::text, "The tenant's slug"};
constexpr Option kClusterArgument{"CLUSTER", Type::text,
                                  "The cluster's slug, which is by default the tenant's"};
constexpr Option kKeyIdOption{"ID", Type::text, "The id that tenant keys shows"};
constexpr std::string_view kBlocksPath = "/api/cp/keys/{ID}/blocks";
constexpr std::string_view kBucketPath = "/api/cp/clusters/{CLUSTER}/s3";
constexpr std::string_view kTenantStatusPath = "/api/cp/tenants/{TENANT}/status";

// Secrets come from files, to keep them out of the process list.
struct FieldFromFile {
  std::string_view option, field;
};
Outcome run_with_files(Invocation& in, const ApiCall& call, std::initializer_list<FieldFromFile> files) {
  std::vector<std::pair<std::string_view, std::string>> fields;
  for (const auto& [option, field] : files) {
    const auto path = in.text(option);
    if (!path) continue;
    const auto secret = read_secret(*path);
    if (!secret) return secret.error();
    fields.emplace_back(field, json_string(*secret));
  }
  return run_call(in, call, [&](Request& request) {
    for (const auto& [field, value] : fields) add_field(request.body, field, value);
  });
}

// Some routes take only the id.
Expected<std::string> cluster_id_of(Invocation& in) {
  const auto body = fetch_json(in, {.path = "/api/cp/clusters/{CLUSTER}"});
  if (!body) return body.error();
  return JsonView(*body)["id"].text();
}

Outcome create_tenant(Invocation& in) {
  return run_with_files(in, {.method = "POST", .path = "/api/cp/bootstrap", .found = "api_key"},
                        {{"password-file", "password"}});
}

// Only the pass of a purge that has removed a source reports its slot.
void report_slots_left(Invocation& in, const JsonView& pass) {
  for (const JsonView& cluster : pass["clusters"].elements())
    for (const JsonView& left : cluster["slots_left"].elements())
      in.out().note(
          fmt::format("The slot of the source {} could not be dropped, and may fill the disk of {}:{}. In "
                      "the database {}, "
                      "run: SELECT pg_drop_replication_slot({})",
                      left["connector"].text(), left["host"].text(), left["port"].text(),
                      left["database"].text(), quote_literal(left["slot"].text())));
}

Outcome delete_tenant(Invocation& in) {
  const auto marked =
      fetch_json(in,
                 {.method = "PUT",
                  .path = kTenantStatusPath,
                  .retry = Retry::idempotent,
                  .confirm = "Delete tenant {TENANT} with all its queues, users and keys"},
                 [](Request& request) { add_field(request.body, "status", R"("deleting")"); });
  if (!marked) return marked.error();
  for (bool done = false; !done;) {
    const auto pass = fetch_json(
        in, {.method = "POST", .path = "/api/cp/tenants/{TENANT}/purge", .retry = Retry::idempotent});
    if (!pass) return pass.error();
    report_slots_left(in, JsonView(*pass));
    done = JsonView(*pass)["done"].json() != "false";
  }
  return run_call(in, {.method = "DELETE",
                       .path = "/api/cp/tenants/{TENANT}",
                       .retry = Retry::idempotent,
                       .done = "Deleted {TENANT}"});
}

Outcome show_usage(Invocation& in) {
  const auto id = cluster_id_of(in);
  if (!id) return id.error();
  const View view{"minutes",
                  {{"MINUTE", "minute"},
                   {"OPERATION", "op"},
                   {"REQUESTS", "reqs"},
                   {"MESSAGES", "msgs"},
                   {"IN", "bytes_in", Unit::bytes},
                   {"OUT", "bytes_out", Unit::bytes}}};
  return run_call(in, {.view = view}, [&](Request& request) {
    request.path = "/api/cp/clusters/" + percent_encode_name(*id) + "/usage";
  });
}

Outcome create_key(Invocation& in) {
  const auto id = cluster_id_of(in);
  if (!id) return id.error();
  const std::string key = auth::generate_api_key();
  const ApiCall call{.method = "POST", .path = "/api/cp/keys", .retry = Retry::idempotent};
  auto body = fetch_json(in, call, [&](Request& request) {
    add_field(request.body, "scopes", wire::to_json(in.list("scope")));
    add_field(request.body, "cluster_id", json_string(*id));
    add_field(request.body, "key_hash", json_string(auth::hash_api_key(key)));
  });
  if (!body) return body.error();
  add_field(*body, "api_key", json_string(key));
  in.out().document(*body);
  return {};
}

Outcome set_bucket(Invocation& in) {
  return run_with_files(in, {.method = "PUT", .path = kBucketPath, .retry = Retry::idempotent},
                        {{"secret-key-file", "secretKey"},
                         {"registry-password-file", "registryPassword"},
                         {"registry-ca-file", "registryCa"}});
}

Command set_bucket_command() {
  return {
      .name = "set-bucket",
      .summary = "Mirror a cluster's queues into its own bucket",
      .options = {kClusterArgument,
                  {"--endpoint!", Type::text, "http(s)://host[:port] of the store", "endpoint"},
                  {"--region!", Type::text, "The region", "region"},
                  {"--bucket!", Type::text, "The bucket", "bucket"},
                  {"--access-key!", Type::text, "The access key", "accessKey"},
                  {"--secret-key-file", Type::file,
                   "The secret key, - for stdin; needed at first and for a new endpoint or access key"},
                  {"--queues!", Type::text, "Names separated by commas, or *", "queues"},
                  {"--prefix", Type::text, "The root of the keys", "prefix"},
                  {"--path-style", Type::flag, "The bucket is in the path, not in the host name",
                   "pathStyle"},
                  {"--format", Type::text, "jsonl or parquet", "format"},
                  {"--start", Type::text, "new, earliest or latest", "start"},
                  {"--align", Type::text, "hour, day or none", "align"},
                  Option{"--max-window", Type::duration, "The longest window", "maxWindowMs"}.within(
                      100, 86'400'000),
                  {"--registry-url", Type::text, "A schema registry to decode values with; needs parquet",
                   "registryUrl"},
                  {"--registry-user", Type::text, "The user or API key of the registry", "registryUser"},
                  {"--registry-password-file", Type::file,
                   "Its password, - for stdin; needed at first and for a new URL, user or CA"},
                  {"--registry-ca-file", Type::file, "Certificates to trust for the registry, as PEM"},
                  {"--decode-queues", Type::text, "The queues to decode, separated by commas; all by default",
                   "decodeQueues"},
                  {"--enabled", Type::flag, "--enabled=false stops the sink and keeps its settings",
                   "enabled"}},
      .examples =
          {"queenctl tenant set-bucket acme --endpoint https://s3.us-east-1.amazonaws.com --region us-east-1 "
           "\\\n"
           "    --bucket acme-lake --access-key $access_key --secret-key-file secret --queues '*' --format "
           "parquet"},
      .run = set_bucket,
      .details = "It replaces all settings: those that are not given return to their defaults."};
}

std::vector<Command> key_and_bucket_commands() {
  return {{.name = "keys",
           .summary = "List a cluster's API keys",
           .options = {kClusterArgument},
           .examples = {"queenctl tenant keys acme"},
           .run = calls({.path = "/api/cp/clusters/{CLUSTER}/keys",
                         .view = {"keys",
                                  {{"ID", "id"},
                                   {"NAME", "name"},
                                   {"SCOPES", "scopes"},
                                   {"CREATED", "created_at"},
                                   {"LAST-USED", "last_used_at"},
                                   {"REVOKED", "revoked_at"},
                                   {"GRANTS", "grants"}}}})},
          {.name = "create-key",
           .summary = "Create an API key and print it once",
           .options = {kClusterArgument,
                       {"--name!", Type::text, "What the key is for", "name"},
                       {"--scope!", Type::list, "produce, consume, read or admin; may be repeated"},
                       {"--grants", Type::json, "What it may reach, as an array; by default everything",
                        "grants"}},
           .examples = {"queenctl tenant create-key acme --name worker --scope consume --scope read"},
           .run = create_key,
           .details = "The key is generated here. The server receives only its hash."},
          {.name = "revoke-key",
           .summary = "Revoke an API key",
           .options = {kKeyIdOption, kYesOption},
           .examples = {"queenctl tenant revoke-key $id --yes"},
           .run = calls({.method = "DELETE",
                         .path = "/api/cp/keys/{ID}",
                         .retry = Retry::idempotent,
                         .confirm = "Revoke key {ID}",
                         .done = "Revoked {ID}"})},
          {.name = "bucket",
           .summary = "Show the settings of a cluster's sink",
           .options = {kClusterArgument},
           .examples = {"queenctl tenant bucket acme"},
           .run = calls({.path = kBucketPath})},
          set_bucket_command(),
          {.name = "remove-bucket",
           .summary = "Remove a cluster's sink; its objects stay",
           .options = {kClusterArgument, kYesOption},
           .examples = {"queenctl tenant remove-bucket acme --yes"},
           .run = calls({.method = "DELETE",
                         .path = kBucketPath,
                         .confirm = "Remove the sink of {CLUSTER}",
                         .found = "removed",
                         .done = "Removed the sink of {CLUSTER}"})}};
}

std::vector<Command> key_policy_commands() {
  return {
      {.name = "set-grants",
       .summary = "Replace the grants of an API key, and so those of its client tokens",
       .options = {kKeyIdOption, {"--grants!", Type::json, "An array; [] allows nothing", "grants"}},
       .examples = {R"(queenctl tenant set-grants $id --grants '[{"queue":"orders","ops":["produce"]}]')"},
       .run = calls({.method = "PUT",
                     .path = "/api/cp/keys/{ID}/policy",
                     .retry = Retry::idempotent,
                     .done = "Set the grants of {ID}"})},
      {.name = "mint-token",
       .summary = "Mint a client token; --token must be an API key that has grants",
       .options = {{"SUB", Type::text, "The client's subject", "sub"},
                   Option{"--ttl", Type::seconds, "How long it is valid; by default an hour", "ttlSeconds"}
                       .within(1, 2'592'000),
                   {"--allow", Type::json, "Grants that narrow those of the key", "allow"}},
       .examples = {"queenctl tenant mint-token dev-1 --ttl 24h"},
       .run = calls({.method = "POST", .path = "/api/v1/tokens", .retry = Retry::idempotent})},
      {.name = "blocks",
       .summary = "List the blocked clients of an API key",
       .options = {kKeyIdOption},
       .examples = {"queenctl tenant blocks $id"},
       .run = calls({.path = kBlocksPath, .view = {"blocks", {{"SUB", "sub"}, {"SINCE", "created_at"}}}})},
      {.name = "block",
       .summary = "Refuse the tokens of one client of an API key",
       .options = {kKeyIdOption, {"SUB", Type::text, "The client's subject", "sub"}},
       .examples = {"queenctl tenant block $id dev-1"},
       .run = calls(
           {.method = "POST", .path = kBlocksPath, .retry = Retry::idempotent, .done = "Blocked {SUB}"})},
      {.name = "unblock",
       .summary = "Accept a client's unexpired tokens again",
       .options = {kKeyIdOption, {"SUB", Type::text, "The client's subject"}},
       .examples = {"queenctl tenant unblock $id dev-1"},
       .run = calls({.method = "DELETE",
                     .path = "/api/cp/keys/{ID}/blocks/{SUB}",
                     .found = "existed",
                     .done = "Unblocked {SUB}"})}};
}

}  // namespace

Group tenant_commands() {
  Group group{
      .name = "tenant",
      .summary = "Manage tenants, keys and buckets on the proxy's port, with --cp-token",
      .commands = {
          {.name = "list",
           .summary = "List the tenants, one row for each cluster",
           .options = {{"--plan", Type::text, "Only this plan", "?plan"}},
           .examples =
               {"QUEEN_PROXY_CP_TOKEN_FILE=cp-token queenctl tenant list --server https://queen.example.com"},
           .run = calls({.path = "/api/cp/clusters",
                         .view = {"clusters",
                                  {{"TENANT", "tenant_slug"},
                                   {"STATUS", "tenant_status"},
                                   {"CLUSTER", "slug"},
                                   {"CLUSTER-STATUS", "status"},
                                   {"PLAN", "plan_code"},
                                   {"CREATED", "created_at"}}}})},
          {.name = "describe",
           .summary = "Show a cluster's ids, plan and limits",
           .options = {kClusterArgument},
           .examples = {"queenctl tenant describe acme"},
           .run = calls({.path = "/api/cp/clusters/{CLUSTER}"})},
          {.name = "create",
           .summary = "Create a tenant with a cluster, an admin and an API key",
           .options = {{"TENANT", Type::text, "The tenant's slug", "tenant_slug"},
                       {"--admin-email!", Type::text, "The admin's email", "admin_email"},
                       {"--password-file", Type::file, "The admin's password; - for stdin"},
                       {"--name", Type::text, "The tenant's display name", "tenant_name"},
                       {"--cluster", Type::text, "The cluster's slug", "cluster_slug"},
                       {"--plan", Type::text, "free, dev, pro or dedicated-s", "plan"}},
           .examples = {"queenctl tenant create acme --admin-email ops@acme.example --plan pro"},
           .run = create_tenant,
           .details = "The key has every scope and is printed only this once. If it exists already, the "
                      "status is 4."},
          {.name = "set-status",
           .summary = "Suspend a tenant, block its pushes or make it active again",
           .options = {kTenantArgument,
                       {"STATUS", Type::text, "active, grace (no pushes) or suspended", "status"},
                       kYesOption},
           .examples = {"queenctl tenant set-status acme suspended"},
           .run = calls({.method = "PUT",
                         .path = kTenantStatusPath,
                         .retry = Retry::idempotent,
                         .confirm = "Set tenant {TENANT} to {STATUS}",
                         .done = "Tenant {TENANT} is {STATUS}"})},
          {.name = "delete",
           .summary = "Delete a tenant and all its data",
           .options = {kTenantArgument, kYesOption},
           .examples = {"queenctl tenant delete acme"},
           .run = delete_tenant,
           .details = "Objects in its bucket stay. If the command is interrupted, repeat it."},
          {.name = "usage",
           .summary = "Show a cluster's requests in the last hour",
           .options = {kClusterArgument},
           .examples = {"queenctl tenant usage acme"},
           .run = show_usage}}};
  for (Command& command : key_and_bucket_commands()) group.commands.push_back(std::move(command));
  for (Command& command : key_policy_commands()) group.commands.push_back(std::move(command));
  return group;
}

}  // namespace queen::cli
