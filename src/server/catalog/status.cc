// GET /api/v1/lake.
#include <tuple>

#include "api/routes/cluster.h"
#include "broker/cluster_service.h"
#include "catalog/catalog.h"
#include "catalog/lake.h"
#include "catalog/latest.h"
#include "catalog/node_report.h"
#include "iceberg/file_names.h"
#include "machine/model/compaction.h"
#include "query/state/state_reads.h"

namespace queen::catalog {
namespace {

std::optional<std::string> unless_empty(const std::string& text) {
  return text.empty() ? std::nullopt : std::optional(text);
}

void report_table(const sink::QueueRow& row, QueueReport& out) {
  if (row.glue && out.table_error.empty()) out.table_error = to_valid_utf8(row.glue->error);
  if (const auto& table = row.table; table && table->snapshots > 0)
    out.contents = TableContents{table->rows,
                                 table->files,
                                 table->bytes,
                                 table->snapshots,
                                 iso_micros(table->oldest_snapshot_us),
                                 table->snapshots_capped,
                                 row.missing_files,
                                 table->windows_omitted};
  if (const auto& done = row.maintenance)
    out.maintenance =
        TableMaintenance{done->running,
                         done->last_k,
                         done->swept_k,
                         unless_empty(done->expired_before > 0 ? iso_micros(done->expired_before) : ""),
                         done->files_removed,
                         done->files_written,
                         done->bytes_written,
                         done->objects_deleted,
                         unless_empty(to_valid_utf8(done->error))};
}

std::optional<sink::ColumnsStatus> report_columns(const sink::QueueRow& row) {
  sink::ColumnsStatus out = row.columns;
  if (row.maintenance) out.waiting_fill_bytes = row.maintenance->waiting_fill_bytes;
  out.warning = unless_empty(to_valid_utf8(row.columns_warning));
  return out != sink::ColumnsStatus() ? std::optional(std::move(out)) : std::nullopt;
}

std::optional<LatestReport> report_latest(const sink::QueueRow& row) {
  if (!row.latest) return std::nullopt;
  return LatestReport{.phase = row.latest->phase,
                      .healthy = row.latest->healthy,
                      .reason = to_valid_utf8(row.latest->reason),
                      .complete_through = row.latest->complete_through,
                      .interval_us = row.latest->interval_us};
}

NodeReport report_of(const sink::SinkStatus& status) {
  const sink::BucketState& bucket = status.board.bucket;
  NodeReport out{bucket.reachable, to_valid_utf8(bucket.error), bucket.checked_at_us.value_or(0), {}};
  std::map<std::string, QueueReport> queues;
  for (const auto& [name, row] : status.board.queues) {
    const sink::LastError error = row.last_error.value_or(sink::LastError());
    queues[name] = {.state = std::string(name_of(row.state)),
                    .owned = row.owned_here && status.unit.phase == "running",
                    .healthy = row.healthy,
                    .lag_us = row.lag_us,
                    .records_lost = row.records_lost,
                    .error = to_valid_utf8(error.message),
                    .error_at_us = error.at_us,
                    .misfits = row.misfits,
                    .table_error = row.table ? to_valid_utf8(row.table->error) : ""};
    report_table(row, queues[name]);
    queues[name].columns = report_columns(row);
    queues[name].latest = report_latest(row);
  }
  for (const auto& [key, loss] : status.board.unknown_losses) queues[loss.queue].loss_unknown = true;
  for (auto& [name, queue] : queues) out.queues.emplace_back(std::move(queue)).name = name;
  return out;
}

using Reports = std::map<NodeId, std::optional<NodeReport>>;  // nullopt: the node did not respond

struct QueueStatus {
  NodeId node{};
  QueueReport report{.state = "claiming"};
  std::uint64_t records_skipped = 0;
};

// Prefers the owner's report, then that of the node on which the queue failed last. A node that has lost its
// lease may not know yet, but it then lags more than the new owner.
auto rank_of(const QueueReport& report) {
  return std::tuple(report.owned, report.healthy.has_value(),
                    report.owned ? -seconds_of(report.lag_us.value_or(0)) : 0, report.error_at_us);
}

std::map<std::string, QueueStatus> combine_queues(const Reports& reports,
                                                  const sink::UnitSettings& settings) {
  std::map<std::string, QueueStatus> queues;
  for (const std::string& name : settings.queues) queues[name] = {};
  for (const auto& [node, report] : reports) {
    if (!report) continue;
    for (const QueueReport& queue : report->queues) {
      QueueStatus& best = queues[queue.name];
      const bool loss_unknown = best.report.loss_unknown || queue.loss_unknown;
      if (best.node == NodeId{} || rank_of(queue) > rank_of(best.report)) best = {node, queue};
      best.report.loss_unknown = loss_unknown;
    }
  }
  return queues;
}

// The counts are replicated, so they are known without an owner or a bucket, and an acknowledgement shows at
// once.
void set_losses(std::map<std::string, QueueStatus>& queues, const Lake& lake) {
  for (auto& [name, status] : queues) status.report.records_lost = 0;
  for (const auto& [name, records] : lake.unacknowledged_losses(sink::Loss::removed))
    queues[name].report.records_lost = records;
  for (const auto& [name, records] : lake.unacknowledged_losses(sink::Loss::skipped))
    queues[name].records_skipped = records;
}

// Returns the report of a node that cannot reach the bucket, or else of the node that used it last.
NodeReport bucket_report(const Reports& reports) {
  const auto rank = [](const NodeReport& report) {
    return std::pair(report.reachable == false, report.checked_at_us);
  };
  NodeReport chosen;
  for (const auto& [node, report] : reports) {
    if (!report || rank(*report) <= rank(chosen)) continue;
    chosen = {report->reachable, report->error, report->checked_at_us, {}};
    if (reports.size() > 1 && !chosen.error.empty()) chosen.error += fmt::format(" (on node {})", node.value);
  }
  return chosen;
}

// Other errors can name the node's files or the other nodes, which the proxy hides from tenants.
bool is_bucket_error(std::string_view message) {
  constexpr std::array kOperations = {"put ", "get ", "head ", "list: ", "delete ", "multipart_"};
  return std::ranges::any_of(kOperations, [&](const char* start) { return message.starts_with(start); });
}

constexpr const char* kHiddenError = "an error in the broker; the operator can see it in /status";

std::string kv_error_of(const Request& request, const sink::SinkStatus& status) {
  const std::string& error = status.board.health.kv_error;
  return error.empty() || request.policy() == nullptr ? to_valid_utf8(error) : kHiddenError;
}

bool hides_broker_errors(const Request& request) {
  return request.policy() != nullptr || !api::visible_to(request)({});
}

// Apart from failed calls and exceptions, a reason is about the table or its objects.
std::optional<LatestReport> shown_latest(const Request& request, std::optional<LatestReport> report) {
  if (!report || !hides_broker_errors(request)) return report;
  if (report->reason.starts_with("kv ") || report->reason.contains("exception"))
    report->reason = kHiddenError;
  return report;
}

struct LastWindow {
  std::uint64_t k;
  Instant end;
};
BOOST_DESCRIBE_STRUCT(LastWindow, (), (k, end))

struct LastSinkError {
  Instant at;
  std::string message;
};
BOOST_DESCRIBE_STRUCT(LastSinkError, (), (at, message))

// See sink::AbandonedSpan.
struct AbandonedRecords {
  Instant from, to;
};
BOOST_DESCRIBE_STRUCT(AbandonedRecords, (), (from, to))

struct LakeQueue {
  std::string name, state;
  std::optional<bool> healthy;
  std::optional<std::uint64_t> owner_node{};
  std::optional<double> lag_seconds{};
  std::optional<LastWindow> last_window{};
  std::uint64_t records_lost = 0, records_skipped = 0;
  bool loss_unknown = false;
  std::uint64_t misfits = 0;
  std::optional<std::string> table_error{};
  std::string location{};
  std::optional<LastSinkError> last_error{};
  std::optional<TableContents> contents{};
  std::optional<TableMaintenance> maintenance{};
  std::uint32_t retention_seconds = 0;
  Omitted<std::vector<AbandonedRecords>> abandoned{};
  Omitted<bool> lacks_compacted{}, message_columns{};
  Omitted<std::uint64_t> undecoded{};
  Omitted<sink::ColumnsStatus> columns{};
  Omitted<std::string> table_name{};
  Omitted<LakeLatest> latest{};
};
BOOST_DESCRIBE_STRUCT(LakeQueue, (),
                      (name, state, healthy, owner_node, lag_seconds, last_window, records_lost,
                       records_skipped, loss_unknown, misfits, table_error, location, last_error, contents,
                       maintenance, retention_seconds, abandoned, lacks_compacted, message_columns, undecoded,
                       columns, table_name, latest))

// The log cleaner waits for a sink's commit pointer, so only a base that is older has records that it missed.
bool lacks_compacted(const Request& request, const Lake& lake, const std::string& name) {
  if (form_allows(RecordForm::compacted, RecordUse::mirror)) return false;
  const auto pointer = lake.pointer(name).value_or(std::nullopt);
  const auto view = request.broker().queries().state().rows().read();
  const store::Queue* queue = view->find_queue(request.tenant, name);
  return queue != nullptr && std::ranges::any_of(machine::bases_of(view, *queue), [&](const auto& base) {
           return !pointer || base.second.created_at < pointer->created_us;
         });
}

LakeQueue describe_queue(const Request& request, const Lake& lake, const std::string& name,
                         const QueueStatus& status) {
  const QueueReport& report = status.report;
  LakeQueue out{name, report.state, report.healthy};
  if (report.owned) out.owner_node = status.node.value;
  if (report.lag_us) out.lag_seconds = seconds_of(*report.lag_us);
  // The commit pointer is replicated, so the last window is known even while the queue has no owner.
  if (const auto pointer = lake.pointer(name).value_or(std::nullopt)) {
    out.last_window = {pointer->committed.k, pointer->committed.t_end};
    if (lake.settings().decodes(name)) out.undecoded = pointer->committed.decoding.undecoded;
    if (pointer->committed.message_columns) out.message_columns = true;
    if (!pointer->committed.abandoned.empty()) out.abandoned.emplace();
    for (const auto& span : pointer->committed.abandoned) out.abandoned->push_back({span.from, span.to});
  }
  out.records_lost = report.records_lost;
  out.records_skipped = status.records_skipped;
  if (lacks_compacted(request, lake, name)) out.lacks_compacted = true;
  out.loss_unknown = report.loss_unknown;
  out.misfits = report.misfits;
  out.columns = report.columns;
  out.table_error = unless_empty(report.table_error);
  out.contents = report.contents;
  if (lake.settings().maintenance) out.maintenance = report.maintenance.value_or(TableMaintenance());
  if (const auto policy = lake.find(sink::table_policy_key(name)))
    out.retention_seconds =
        sink::parse_table_policy(policy->value).value_or(sink::TablePolicy()).retention_seconds;
  std::string data_prefix = sink::queue_prefixes(lake.path(name)).front();
  data_prefix.pop_back();
  out.location = iceberg::location_of(lake.settings().bucket, data_prefix);

  const LatestRows latest = LatestRows::of(lake, name);
  out.latest = describe_latest(request, lake, latest, shown_latest(request, report.latest));

  if (report.error.empty()) return out;
  const bool hidden = hides_broker_errors(request) && !is_bucket_error(report.error);
  out.last_error = {report.error_at_us, hidden ? kHiddenError : report.error};
  return out;
}

struct LakeCatalog {
  std::string_view path = "/iceberg", namespace_ = kNamespace;
};
BOOST_DESCRIBE_STRUCT(LakeCatalog, (), (path, namespace_))

// For a directory, `name` is its absolute path, and `endpoint` and `region` are empty.
struct LakeBucket {
  std::string_view name, endpoint, region, prefix;
  bool path_style;
  std::optional<bool> reachable;
  std::optional<std::string> error;
};
BOOST_DESCRIBE_STRUCT(LakeBucket, (), (name, endpoint, region, prefix, path_style, reachable, error))

// Without a sink it has only `configured` and `queues`. The fields from `sink` to `lag_alarm_seconds` need
// valid settings.
struct LakeStatus {
  bool configured = false;
  Omitted<std::string_view> source{}, phase{};
  Omitted<std::optional<std::string>> error{};
  Omitted<std::vector<std::uint64_t>> unreachable_nodes{};
  Omitted<std::string_view> sink{}, format{}, compression{}, align{}, table{};
  Omitted<std::optional<LakeCatalog>> catalog{};
  Omitted<LakeBucket> bucket{};
  Omitted<double> lag_alarm_seconds{};
  Omitted<bool> ok{};
  std::vector<LakeQueue> queues{};
};
BOOST_DESCRIBE_STRUCT(LakeStatus, (),
                      (configured, source, phase, error, unreachable_nodes, sink, format, compression, align,
                       table, catalog, bucket, lag_alarm_seconds, ok, queues))

Reply<LakeStatus> combine(const Request& request, const query::Visibility& visible,
                          const sink::SinkStatus& local, const Reports& reports) {
  // An error of the whole sink may name any queue, or one of its objects.
  const auto shown = [&](const std::string& error) {
    return unless_empty(
        error.empty() || visible({}) ? error : "the error is shown to those who may read every queue");
  };
  LakeStatus out{.configured = true, .source = local.unit.source, .phase = local.unit.phase, .ok = false};
  out.error.emplace(shown(local.unit.error.empty() ? kv_error_of(request, local) : local.unit.error));
  out.unreachable_nodes.emplace();
  for (const auto& [node, report] : reports)
    if (!report) out.unreachable_nodes->push_back(node.value);
  const auto lake = Lake::if_loaded(request);
  if (!lake) return out;

  const sink::UnitSettings& settings = lake->settings();
  const NodeReport bucket = bucket_report(reports);
  out.sink = settings.sink;
  out.format = name_of(settings.kind.format);
  out.compression = name_of(settings.kind.codec);
  out.align = name_of(settings.align);
  out.table = name_of(settings.table);
  out.catalog.emplace(lake->has_tables() ? std::optional(LakeCatalog()) : std::nullopt);
  out.bucket = LakeBucket{settings.bucket,     settings.endpoint, settings.region,    settings.prefix,
                          settings.path_style, bucket.reachable,  shown(bucket.error)};
  out.lag_alarm_seconds = seconds_of(local.board.health.limit_us);
  out.ok = bucket.reachable.value_or(true) && local.board.health.kv_error.empty();
  std::map<std::string, QueueStatus> queues = combine_queues(reports, settings);
  set_losses(queues, *lake);
  const auto table_names = lake->other_table_names(lake->committed_queues());
  for (const auto& [name, status] : queues) {
    if (!visible({name})) continue;
    if (!status.report.healthy.value_or(true) || status.report.loss_unknown) out.ok = false;
    out.queues.push_back(describe_queue(request, *lake, name, status));
    if (const auto& latest = out.queues.back().latest; latest && !latest->healthy) out.ok = false;
    if (table_names.contains(name)) out.queues.back().table_name = table_names.at(name);
  }
  return out;
}

// Continues on an admin thread. Errors: overloaded.
Task<RequestResult<Reports>> gather_reports(Request& request, const sink::SinkStatus& local) {
  replica::ClusterStatus cluster = api::cluster_status(*request.context);
  // Only voters run the sink, and this node need not be one.
  std::erase_if(cluster.membership.members, [](const replica::Member& member) { return !member.voter; });
  if (cluster.membership.find(cluster.self) == nullptr)
    cluster.membership.members.push_back({cluster.self, false, "", "", 0});
  const api::PeerQuestion question{broker::PeerService::lake_status, request.tenant,
                                   wire::to_json(report_of(local))};
  const auto results = co_await api::gather(*request.context, cluster, question);
  if (const auto turn = co_await request.scan(); !turn) co_return turn.error();
  Reports reports;
  for (std::size_t i = 0; i < results.size(); ++i) {
    auto report = wire::from_json<NodeReport>(results[i].value_or(""), "the node's report");
    reports[cluster.membership.members[i].id] = report ? std::optional(*std::move(report)) : std::nullopt;
  }
  co_return reports;
}

Task<Reply<LakeStatus>> show_status(Request& request) {
  const query::Visibility visible = api::visible_to(request);
  const auto local = Lake::sink_status(request);
  if (!local) co_return LakeStatus();
  const auto reports = co_await gather_reports(request, *local);
  if (!reports) co_return reports.error();
  co_return combine(request, visible, *local, *reports);
}

}  // namespace

Task<RequestResult<std::optional<LatestReport>>> gather_latest_report(Request& request, std::string queue) {
  const auto local = Lake::sink_status(request);
  const auto lake = Lake::if_loaded(request);
  if (!local || !lake) co_return std::optional<LatestReport>();

  const auto reports = co_await gather_reports(request, *local);
  if (!reports) co_return reports.error();
  co_return shown_latest(request, combine_queues(*reports, lake->settings())[queue].report.latest);
}

Task<RequestResult<std::string>> status_json(Request& request) {
  auto response = co_await show_status(request);
  if (!response) co_return response.error();
  co_return std::move(response->body);
}

std::vector<api::Route> status_routes() {
  return {route<show_status>(http::Method::get, "/api/v1/lake", api::kRead, api::kInVisibleQueues,
                             api::Cost::bounded)
              .describe("getLake", "Show the state of the S3 sink",
                        "Combines the reports of the nodes that respond within 1.5 s. Needs no leader.")};
}

void serve_node_reports(broker::Broker& broker, const sink::SinkManager* sinks) {
  if (broker.cluster() == nullptr) return;
  const auto handler = [&broker, sinks](NodeId, BytesView tenant, UniqueFunction<void(Bytes)> respond) {
    broker.queries().post([sinks, tenant = std::string(tenant), respond = std::move(respond)]() mutable {
      const auto status = sinks != nullptr ? sinks->status(tenant) : std::nullopt;
      respond(wire::to_json(status ? report_of(*status) : NodeReport()));
    });
  };
  broker.cluster()->serve(broker::PeerService::lake_status, handler);
}

}  // namespace queen::catalog
