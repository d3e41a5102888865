#include "postgres/service/routes.h"

#include "base/text.h"
#include "postgres/service/editor.h"
#include "postgres/service/views.h"
#include "request/derived_labels.h"
#include "store/schema/tables.h"

namespace queen::postgres {
namespace {

// The Route::state of every route.
struct ConnectorRoutes {
  static const ConnectorRoutes& of(const api::Request& request) {
    return std::any_cast<const ConnectorRoutes&>(request.route.state);
  }

  Service* service;
  Settings settings;
};

// Queen MQ has the code in `error`. Every other route has it in `code`.
http::Response connector_error_response(const RequestError& error) {
  const api::ErrorBody body{.error = name_of(error.code), .code = error.code, .detail = error.error};
  return api::with_retry_after(api::json_response(http_status(error.code), body),
                               retry_after_seconds(error.code));
}

// Calls `visit(action, resource)` for each right that the connector's work takes.
void each_needed_right(std::string_view name, const Document& document, const auto& visit) {
  if (const auto* sink = std::get_if<SinkSettings>(&document.settings))
    return visit(api::Action::consume,
                 api::Resource::queue(sink->queue, api::Names::every(), sink->consumer_group));

  for (const std::string& queue : queues_of(name, document))
    visit(api::Action::produce, api::Resource::messages(queue));
}

// The refusal does not name the queues, which the caller may not be allowed to know.
std::optional<RequestError> authorize_stored(const api::Request& request, const StoredConnector& connector) {
  return request.authorize([&connector](api::Decision& decision) {
    each_needed_right(connector.name, connector.document,
                      [&](api::Action action, const api::Resource& resource) {
                        decision.require_by_id(action, resource, "connector", connector.name);
                      });
  });
}

Editor editor_for(api::Request& request) {
  return {.broker = request.broker(),
          .clock = request.context->clock,
          .random = request.context->random,
          .cipher = request.settings().cipher,
          .tenant = request.tenant,
          .connectors_max = ConnectorRoutes::of(request).settings.connectors_max,
          .tenant_connections_max = ConnectorRoutes::of(request).settings.tenant_connections_max,
          .authorize = std::bind_front(authorize_stored, std::cref(request)),
          .submit = [&request](machine::Command command) { return request.submit(std::move(command)); }};
}

// A caller who is bound to a tenant does not administer the node, and must not reach its network.
Reach reach_of_caller(const api::Request& request) {
  const auto& principal = request.http.principal;
  const bool is_bound = request.policy() != nullptr || (principal && !principal->tenant.empty());
  return is_bound ? Reach::tenant : Reach::administrator;
}

// Reads the document of a request, and checks that the caller may use its queues and its host.
RequestResult<WantedConnector> read_wanted_connector(const api::Request& request) {
  const std::string& name = request.param("name");
  auto parsed = parse_document(name, request.http.body);
  if (!parsed) return std::move(parsed).error();

  auto refusal = request.authorize([&](api::Decision& decision) {
    each_needed_right(name, parsed->document, [&](api::Action action, const api::Resource& resource) {
      decision.require(action, resource);
      const std::string_view queue = resource.name.text;
      const bool exists =
          store::kQueues.contains(request.broker().queries().state().rows().read(), {request.tenant, queue});
      if (!exists) request::require_labels_of_name(decision, queue);
    });
  });
  if (refusal) return *std::move(refusal);
  if (!has_libpq()) return RequestError{ErrorCode::connectors_unsupported, std::string(kNoLibpq)};

  // A plan is found through the broker tenant, which would here be that of every workspace.
  const bool has_plan = request.policy() != nullptr;
  if (has_plan && request.tenant == kDefaultTenant)
    return RequestError{ErrorCode::system_tenant,
                        "this cluster has no broker tenant of its own; see QUEEN_PROXY_TENANT_HEADER"};

  const Reach reach = reach_of_caller(request);
  const NetworkSettings& network = ConnectorRoutes::of(request).settings.network;
  if (auto why = egress_refusal(parsed->document.connection, reach, network))
    return RequestError{ErrorCode::egress_refused, *std::move(why)};

  return WantedConnector{.name = name,
                         .document = std::move(parsed->document),
                         .keeps_password = parsed->keeps_password,
                         .reach = reach,
                         .has_plan = has_plan};
}

Task<RequestResult<std::vector<ConnectorReport>>> leader_reports(api::Request& request) {
  return request.wait(ConnectorRoutes::of(request).service->reports(request.broker(), request.tenant));
}

Task<api::Reply<ConnectorList>> list_connectors(api::Request& request) {
  std::vector<StoredConnector> stored = connectors_of_tenant(request.broker(), request.tenant);
  if (request.rights().restricted())
    std::erase_if(stored,
                  [&request](const StoredConnector& one) { return !may_see_connector(request, one); });
  if (stored.empty()) co_return ConnectorList();

  const auto reports = co_await leader_reports(request);
  if (!reports) co_return reports.error();

  ConnectorList out;
  for (const StoredConnector& connector : stored)
    out.connectors.push_back(connector_view(request.broker(), request.tenant, connector, *reports));
  co_return out;
}

Task<api::Reply<ConnectorView>> get_connector(api::Request& request) {
  const std::string& name = request.param("name");
  if (auto error = check_connector_name(name)) co_return *std::move(error);
  const auto stored = find_connector(request.broker(), request.tenant, name);
  if (!stored || !may_see_connector(request, *stored)) co_return connector_not_found(name);

  const auto reports = co_await leader_reports(request);
  if (!reports) co_return reports.error();
  co_return connector_view(request.broker(), request.tenant, *stored, *reports);
}

struct PutConnectorQuery {
  static constexpr std::array kFields{
      api::field("dry_run", "Only checks the document, and returns it as it would be stored.")};
  bool dry_run = false;
};
BOOST_DESCRIBE_STRUCT(PutConnectorQuery, (), (dry_run))

Task<api::Reply<ConnectorView>> put_connector(api::Request& request, api::Query<PutConnectorQuery> query) {
  auto wanted = read_wanted_connector(request);
  if (!wanted) co_return wanted.error();
  const Editor editor = editor_for(request);
  const auto preview = editor.preview(*wanted);
  if (!preview) co_return preview.error();

  if (query.dry_run) {
    ConnectorView out = document_view(preview->connector);
    out.connection.password_set = !preview->connector.document.connection.password.empty();
    out.password_changed = preview->changes_password;
    co_return out;
  }

  // A tenant that is over its quota can still repair or disable the connectors that it has.
  if (preview->connector.version == 0) {
    const request::RequestSummary summary{.stored_bytes = std::ssize(encode_connector(preview->connector)),
                                          .needs_storage = true};
    if (auto rejection = request.check_policy(summary)) co_return *std::move(rejection);
  }

  const auto stored = co_await editor.put(*std::move(wanted));
  if (!stored) co_return stored.error();

  // The change is made, so the response must not fail for want of a status.
  auto reports = co_await leader_reports(request);
  co_return connector_view(request.broker(), request.tenant, *stored,
                           std::move(reports).value_or(std::vector<ConnectorReport>()));
}

struct DeleteConnectorQuery {
  static constexpr std::array kFields{
      api::field("drop_slot", "If false, a source is deleted at once, and its slot and publication stay.")};
  bool drop_slot = true;
};
BOOST_DESCRIBE_STRUCT(DeleteConnectorQuery, (), (drop_slot))

struct ConnectorDeleted {
  std::string name;
  bool deleted = true;
};
BOOST_DESCRIBE_STRUCT(ConnectorDeleted, (), (name, deleted))

struct ConnectorDeleting {
  std::string name;
  bool deleting = true;
};
BOOST_DESCRIBE_STRUCT(ConnectorDeleting, (), (name, deleting))

Task<api::Reply<ConnectorDeleted>> delete_connector(api::Request& request,
                                                    api::Query<DeleteConnectorQuery> query) {
  const std::string& name = request.param("name");
  if (auto error = check_connector_name(name)) co_return *std::move(error);

  const Editor editor = editor_for(request);
  const auto removal = co_await editor.remove(name, Editor::DropSlot{query.drop_slot});
  if (!removal) co_return removal.error();

  if (*removal == Editor::Removal::begun) co_return api::json_response(202, ConnectorDeleting{.name = name});
  co_return ConnectorDeleted{.name = name};
}

struct ConnectorResyncing {
  std::string name;
  bool resyncing = true;
};
BOOST_DESCRIBE_STRUCT(ConnectorResyncing, (), (name, resyncing))

struct ResyncConnectorQuery {
  static constexpr std::array kFields{api::field(
      "force", "Also resync a source that has an outbox, whose messages may be lost or repeated.")};
  bool force = false;
};
BOOST_DESCRIBE_STRUCT(ResyncConnectorQuery, (), (force))

Task<api::Reply<ConnectorResyncing>> resync_connector(api::Request& request,
                                                      api::Query<ResyncConnectorQuery> query) {
  const std::string& name = request.param("name");
  if (auto error = check_connector_name(name)) co_return *std::move(error);
  if (auto error = api::check_unread_body(request)) co_return *std::move(error);

  const Editor editor = editor_for(request);
  if (const auto asked = co_await editor.resync(name, Editor::Force{query.force}); !asked)
    co_return asked.error();
  co_return api::json_response(202, ConnectorResyncing{.name = name});
}

struct ConnectorProblem {
  static constexpr std::array kFields{api::field("message", "What is wrong, and the SQL that fixes it.")};
  Code code = Code::database;
  std::string message;
};
BOOST_DESCRIBE_STRUCT(ConnectorProblem, (), (code, message))

struct ConnectorCheck {
  bool ok = false;
  std::vector<ConnectorProblem> problems;
};
BOOST_DESCRIBE_STRUCT(ConnectorCheck, (), (ok, problems))

Task<api::Reply<ConnectorCheck>> check_connector(api::Request& request) {
  const auto wanted = read_wanted_connector(request);
  if (!wanted) co_return wanted.error();
  auto document = editor_for(request).with_password(*wanted);
  if (!document) co_return document.error();

  Service& service = *ConnectorRoutes::of(request).service;
  const auto problems =
      co_await request.wait(service.check(request.tenant, wanted->name, *std::move(document), wanted->reach));
  if (!problems) co_return problems.error();

  ConnectorCheck out{.ok = problems->empty(), .problems = {}};
  for (const ConnectorError& problem : *problems)
    out.problems.push_back({.code = problem.code, .message = to_valid_utf8(problem.message)});
  co_return out;
}

std::vector<api::Route> declare_connector_routes() {
  using enum http::Method;
  using enum api::Cost;
  using api::route;
  constexpr std::string_view kUnknown = "There is no such connector.";
  constexpr std::string_view kExample =
      R"({"kind":"source","connection":{"url":"postgres://queen@db.example/shop"},)"
      R"("source":{"tables":[{"table":"orders","queue":"orders"}]}})";

  return {
      route<list_connectors>(get, "/api/v1/connectors", api::kRead, api::kInResults, scan)
          .describe("listConnectors", "List the PostgreSQL connectors",
                    "Returns those whose queues the caller may read, each with its status on the leader."),
      route<get_connector>(get, "/api/v1/connectors/:name", api::kRead, api::kInResults, bounded)
          .describe("getConnector", "Show a connector",
                    "Returns its document without the password, its status, and the position of a source.")
          .responds(404, kUnknown),
      route<put_connector>(put, "/api/v1/connectors/:name", api::kAdminister, api::kInInput, scan)
          .body<ConnectorRequest>()
          .body_checks(api::BodyChecks::none)
          .unknown_names(api::UnknownName::reject)
          .describe("putConnector", "Create or replace a connector",
                    "Takes the whole document, and refuses unknown fields. A connector restarts if its "
                    "document has changed.")
          .example(kExample, {})
          .responds(409,
                    "The kind would change, another source has the slot, the source is being deleted, or the "
                    "tenant has too many connectors."),
      route<delete_connector>(del, "/api/v1/connectors/:name", api::kAdminister, api::kInInput, bounded)
          .describe("deleteConnector", "Delete a connector",
                    "A source goes once its slot and its managed publication are dropped. Queues, consumer "
                    "groups and tables stay.")
          .responds<ConnectorDeleting>(202, "The source is being deleted.")
          .responds(404, kUnknown)
          .responds(409, "The broker was restored, so the slot may belong to another."),
      route<resync_connector>(post, "/api/v1/connectors/:name/resync", api::kAdminister, api::kInInput,
                              bounded)
          .status(202)
          .describe("resyncConnector", "Start a source again from the present",
                    "The source gets a new slot and a new epoch, and copies its tables again.")
          .responds(404, kUnknown)
          .responds(409, "The source is being deleted, or has an outbox and `force` is not set."),
      route<check_connector>(post, "/api/v1/connectors/:name/check", api::kAdminister, api::kInInput, bounded)
          .body<ConnectorRequest>()
          .body_checks(api::BodyChecks::none)
          .unknown_names(api::UnknownName::reject)
          .describe("checkConnector", "Check a document against its database",
                    "Connects, and names each missing setting, table or privilege. It changes nothing.")
          .example(kExample, {})
          .responds(409, "This build has no connectors."),
  };
}

}  // namespace

bool may_see_connector(const api::Request& request, const StoredConnector& connector) {
  bool allowed = true;
  each_needed_right(connector.name, connector.document, [&](api::Action, const api::Resource& resource) {
    allowed = allowed && request.rights().allows(api::Action::read, resource);
  });
  return allowed;
}

std::vector<api::Route> routes(Service& service, Settings settings) {
  const std::any state = ConnectorRoutes{.service = &service, .settings = std::move(settings)};
  std::vector<api::Route> all = declare_connector_routes();
  for (api::Route& one : all) {
    one.consistent().errors(connector_error_response);
    one.state = state;
    one.doc.tag = "connectors";
  }
  return all;
}

}  // namespace queen::postgres
