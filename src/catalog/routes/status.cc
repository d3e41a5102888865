// GET /api/v1/lake.
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <tuple>

#include "api/cluster/cluster.h"
#include "api/cluster/gather.h"
#include "api/common/request_policy.h"
#include "catalog/rest/rest.h"
#include "catalog/routes/node_report.h"
#include "catalog/routes/routes.h"
#include "iceberg/file_names.h"
#include "json/writer.h"

namespace queen::catalog {
namespace {

using Reports = std::map<NodeId, std::optional<NodeReport>>;  // nullopt: the node did not respond

struct QueueStatus {
  NodeId node{};
  QueueReport report{.state = "claiming"};
};

double seconds_of(std::int64_t us) {
  return static_cast<double>(us) / 1e6;
}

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
    for (const auto& [name, queue] : report->queues) {
      QueueStatus& best = queues[name];
      const bool loss_unknown = best.report.loss_unknown || queue.loss_unknown;
      if (best.node == NodeId{} || rank_of(queue) > rank_of(best.report)) best = {node, queue};
      best.report.loss_unknown = loss_unknown;
    }
  }
  return queues;
}

// The counts are replicated, so they are known without an owner or a bucket, and an acknowledgement shows at
// once.
void set_losses(std::map<std::string, QueueStatus>& queues, const SinkRows& rows) {
  for (auto& [name, status] : queues) status.report.records_lost = 0;
  for (const auto& [name, records] : rows.unacknowledged_losses()) queues[name].report.records_lost = records;
}

// Returns the report of a node that cannot reach the bucket, or else of the node that used it last.
NodeReport bucket_report(const Reports& reports) {
  const auto rank = [](const NodeReport& report) {
    return std::pair(report.reachable == false, report.checked_at_us);
  };
  NodeReport chosen;
  for (const auto& [node, report] : reports) {
    if (!report || rank(*report) <= rank(chosen)) continue;
    chosen = {report->reachable, report->bucket_error, report->checked_at_us, {}};
    if (reports.size() > 1 && !chosen.bucket_error.empty())
      chosen.bucket_error += fmt::format(" (on node {})", node.value);
  }
  return chosen;
}

// Other errors can name the node's files or the other nodes, which the proxy hides from tenants.
bool is_bucket_error(std::string_view message) {
  constexpr std::array kOperations = {"put ", "get ", "head ", "list: ", "multipart_"};
  return std::ranges::any_of(kOperations, [&](const char* start) { return message.starts_with(start); });
}

std::string last_error_json(const LakeRequest& request, const QueueReport& report) {
  if (report.error.empty()) return "null";
  const bool hidden = api::policy_of(request.http()) != nullptr && !is_bucket_error(report.error);
  JsonObject out;
  out.time("at", report.error_at_us);
  return out
      .text("message", hidden ? "an error in the broker; the operator can see it in /status" : report.error)
      .str();
}

// The commit pointer is replicated, so the last window is known even while the queue has no owner.
std::string last_window_json(const LakeRequest& request, const std::string& queue) {
  const auto pointer = request.rows().pointer(queue).value_or(std::nullopt);
  if (!pointer) return "null";
  return JsonObject().add("k", pointer->committed.k).time("end", pointer->committed.t_end).str();
}

std::string queue_status_json(const LakeRequest& request, const std::string& name,
                              const QueueStatus& status) {
  const QueueReport& report = status.report;
  std::string data_prefix = sink::queue_prefixes(request.lake->path(name)).front();
  data_prefix.pop_back();
  JsonObject out;
  out.text("name", name).text("state", report.state).add("healthy", report.healthy);
  out.add("ownerNode", report.owned ? std::optional(status.node.value) : std::nullopt);
  out.add("lagSeconds", report.lag_us ? std::optional(seconds_of(*report.lag_us)) : std::nullopt);
  out.raw("lastWindow", last_window_json(request, name));
  out.add("recordsLost", report.records_lost).add("lossUnknown", report.loss_unknown);
  out.add("misfits", report.misfits).text_or_null("tableError", report.table_error);
  out.text("location", iceberg::location_of(request.lake->settings().bucket, data_prefix));
  return out.raw("lastError", last_error_json(request, report)).str();
}

std::string bucket_status_json(const sink::UnitSettings& settings, const NodeReport& report) {
  JsonObject out;
  out.text("name", settings.bucket).text("endpoint", settings.endpoint).text("region", settings.region);
  out.text("prefix", settings.prefix).add("pathStyle", settings.path_style);
  return out.add("reachable", report.reachable).text_or_null("error", report.bucket_error).str();
}

void add_settings(JsonObject& out, const sink::UnitSettings& settings) {
  out.text("sink", settings.sink).text("format", lake::name_of(settings.kind.format));
  out.text("compression", lake::name_of(settings.kind.codec)).text("align", name_of(settings.align));
  out.text("table", name_of(settings.table));
  const std::string catalog = JsonObject().text("path", "/iceberg").text("namespace", kNamespace).str();
  out.raw("catalog", has_tables(settings) ? catalog : "null");
}

std::string status_json(const LakeRequest& request, const sink::SinkStatus& local, const Reports& reports) {
  JsonObject out;
  out.add("configured", true).text("source", local.unit.source).text("phase", local.unit.phase);
  out.text_or_null("error", local.unit.error);
  std::vector<std::uint64_t> unreachable;
  for (const auto& [node, report] : reports)
    if (!report) unreachable.push_back(node.value);
  out.raw("unreachableNodes", fmt::format("[{}]", fmt::join(unreachable, ",")));
  if (!request.lake) return out.add("ok", false).raw("queues", "[]").str();

  const sink::UnitSettings& settings = request.lake->settings();
  const NodeReport bucket = bucket_report(reports);
  add_settings(out, settings);
  out.raw("bucket", bucket_status_json(settings, bucket));
  out.add("lagAlarmSeconds", seconds_of(local.board.health.limit_us));
  bool ok = bucket.reachable.value_or(true);
  std::vector<std::string> rows;
  std::map<std::string, QueueStatus> queues = combine_queues(reports, settings);
  set_losses(queues, request.rows());
  for (const auto& [name, status] : queues) {
    ok = ok && status.report.healthy.value_or(true) && !status.report.loss_unknown;
    rows.push_back(queue_status_json(request, name, status));
  }
  return out.add("ok", ok).raw("queues", fmt::format("[{}]", fmt::join(rows, ","))).str();
}

Reports parse_reports(const std::vector<replica::Member>& members, const api::PeerResults& results) {
  Reports reports;
  for (std::size_t i = 0; i < members.size(); ++i) {
    auto report = parse_node_report(results[i].value_or(""));
    reports[members[i].id] = report ? std::optional(*std::move(report)) : std::nullopt;
  }
  return reports;
}

}  // namespace

void show_status(LakeRequest request) {
  auto local = request.sinks != nullptr ? request.sinks->status(request.inbound.tenant) : std::nullopt;
  if (!local) return request.send(api::json_response(200, R"({"configured":false,"queues":[]})"));
  const api::SharedContext context = request.context;
  replica::ClusterStatus cluster = api::cluster_status(*context);
  // A node that has not joined yet, or has been removed, is not a member.
  if (cluster.membership.find(cluster.self) == nullptr)
    cluster.membership.members.push_back({cluster.self, false, "", "", 0});
  api::PeerQuestion question{broker::PeerService::lake_status, request.inbound.tenant,
                             encode(report_of(*local))};
  auto respond = [request = std::move(request), local = *std::move(local),
                  members = cluster.membership.members](const api::PeerResults& results) mutable {
    request.send(api::json_response(200, status_json(request, local, parse_reports(members, results))));
  };
  api::gather(
      *context, cluster, std::move(question),
      [context, respond = std::move(respond)](api::PeerResults results) mutable {
        context->broker.queries().post(
            [respond = std::move(respond), results = std::move(results)]() mutable { respond(results); });
      });
}

}  // namespace queen::catalog
