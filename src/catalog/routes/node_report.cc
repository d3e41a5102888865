#include "catalog/routes/node_report.h"

#include "broker/cluster_service.h"
#include "json/field_reader.h"
#include "json/writer.h"

namespace queen::catalog {
namespace {

template <class T>
std::optional<T> nullable_field(const FieldReader& in, std::string_view name) {
  T value{};
  const auto field = in.raw(name);
  return field && field->get(value) == simdjson::SUCCESS ? std::optional(value) : std::nullopt;
}

QueueReport read_queue_report(FieldReader& in) {
  return {.state = in.text("state"),
          .owned = nullable_field<bool>(in, "owned").value_or(false),
          .healthy = nullable_field<bool>(in, "healthy"),
          .lag_us = nullable_field<std::int64_t>(in, "lagUs"),
          .records_lost = in.count("recordsLost"),
          .loss_unknown = nullable_field<bool>(in, "lossUnknown").value_or(false),
          .misfits = in.count("misfits"),
          .table_error = in.text("tableError"),
          .error = in.text("error"),
          .error_at_us = in.integer("errorAtUs")};
}

}  // namespace

NodeReport report_of(const sink::SinkStatus& status) {
  const sink::BucketState& bucket = status.board.bucket;
  NodeReport out{bucket.reachable, to_valid_utf8(bucket.error), bucket.checked_at_us.value_or(0), {}};
  for (const auto& [name, row] : status.board.queues) {
    const sink::LastError error = row.last_error.value_or(sink::LastError());
    out.queues[name] = {.state = std::string(name_of(row.state)),
                        .owned = row.owned_here && status.unit.phase == "running",
                        .healthy = row.healthy,
                        .lag_us = row.lag_us,
                        .records_lost = row.records_lost,
                        .misfits = row.misfits,
                        .table_error = row.table ? to_valid_utf8(row.table->error) : "",
                        .error = to_valid_utf8(error.message),
                        .error_at_us = error.at_us};
  }
  for (const auto& [key, loss] : status.board.unknown_losses) out.queues[loss.queue].loss_unknown = true;
  return out;
}

std::string encode(const NodeReport& report) {
  std::string queues;
  JsonWriter list(queues);
  list.open('[');
  for (const auto& [name, queue] : report.queues) {
    JsonObject row;
    row.text("name", name).text("state", queue.state).add("owned", queue.owned).add("healthy", queue.healthy);
    row.add("lagUs", queue.lag_us).add("recordsLost", queue.records_lost);
    row.add("lossUnknown", queue.loss_unknown).text("error", queue.error).add("errorAtUs", queue.error_at_us);
    list.raw(row.add("misfits", queue.misfits).text("tableError", queue.table_error).str());
  }
  list.close(']');
  JsonObject out;
  out.add("reachable", report.reachable).text("error", report.bucket_error);
  return out.add("checkedAtUs", report.checked_at_us).raw("queues", queues).str();
}

Result<NodeReport> parse_node_report(std::string_view json) {
  simdjson::dom::parser parser;
  const auto document = parse_json(parser, json, "the node's report");
  if (!document) return document.error();
  FieldReader in("the node's report", *document);
  NodeReport out{nullable_field<bool>(in, "reachable"), in.text("error"), in.integer("checkedAtUs"), {}};
  in.each("queues", [&](FieldReader& row) { out.queues[row.text("name")] = read_queue_report(row); });
  if (!in.ok()) return in.status().error();
  return out;
}

void serve_node_reports(broker::Broker& broker, const sink::SinkManager* sinks) {
  if (broker.cluster() == nullptr) return;
  const auto handler = [&broker, sinks](NodeId, BytesView tenant, UniqueFunction<void(Bytes)> respond) {
    broker.queries().post([sinks, tenant = std::string(tenant), respond = std::move(respond)]() mutable {
      const auto status = sinks != nullptr ? sinks->status(tenant) : std::nullopt;
      respond(encode(status ? report_of(*status) : NodeReport()));
    });
  };
  broker.cluster()->serve(broker::PeerService::lake_status, handler);
}

}  // namespace queen::catalog
