#include "postgres/service/views.h"

#include "postgres/model/keys.h"
#include "postgres/service/runner.h"
#include "postgres/source/pointer.h"

namespace queen::postgres {
namespace {

template <class View>
View common_status_view(const Status& status) {
  View out;
  out.phase = status.phase;
  out.since = status.since_us;
  out.messages = status.messages;
  if (status.error)
    out.error =
        ConnectorFailure{.code = status.error->code, .message = status.error->message, .at = status.since_us};
  return out;
}

SinkStatusView sink_status_view(const Status& status) {
  auto out = common_status_view<SinkStatusView>(status);
  out.skipped = status.skipped;
  out.dead_letters = status.dead_letters;
  out.held = status.held;
  out.missed = status.missed;
  return out;
}

SourceStatusView source_status_view(const Status& status, const std::optional<Pointer>& pointer) {
  auto out = common_status_view<SourceStatusView>(status);
  out.rejected = status.rejected;
  if (pointer) {
    out.pointer_lsn = lsn_text(pointer->position);
    out.truncates_skipped = pointer->truncates_skipped;
  }
  if (status.slot) {
    out.slot_lag_bytes = status.slot->lag_bytes;
    out.slot_bounded = status.slot->bounded;
  }
  if (const auto& copy = status.copy)
    out.snapshot = SourceCopyView{.table = copy->table,
                                  .tables_done = copy->tables_done,
                                  .tables = copy->tables,
                                  .rows = copy->rows,
                                  .rows_estimate = copy->rows_estimate};
  return out;
}

SourceStateView source_state_view(const std::optional<Pointer>& pointer) {
  if (!pointer) return {};
  return {.pointer = SourcePointerView{.epoch = fmt::format("{:08x}", pointer->epoch),
                                       .lsn = lsn_text(pointer->position),
                                       .system_id = pointer->system_id,
                                       .slot = pointer->slot},
          .lease = SourceLeaseView{.node = pointer->node}};
}

std::optional<Pointer> pointer_for_view(broker::Broker& broker, const std::string& tenant,
                                        std::string_view name) {
  const auto row = find_connector_row(broker, tenant, pointer_key(name));
  if (!row) return std::nullopt;
  auto pointer = decode_pointer(row->value);
  return pointer && pointer->has_started() ? std::optional(*std::move(pointer)) : std::nullopt;
}

}  // namespace

ConnectorView document_view(const StoredConnector& connector) {
  ConnectorView out;
  static_cast<ConnectorDocument&>(out) = document_to_json(connector.document);
  out.connection.password_set = !connector.sealed_password.empty();
  out.name = connector.name;
  return out;
}

ConnectorView connector_view(broker::Broker& broker, const std::string& tenant,
                             const StoredConnector& connector, const std::vector<ConnectorReport>& reports) {
  ConnectorView out = document_view(connector);
  out.updated_at = wire::Instant(connector.updated_us);
  if (connector.deleting) out.deleting = true;

  const auto report = std::ranges::find(reports, connector.name, &ConnectorReport::name);
  const bool is_running = report != reports.end() && report->version == connector.version;
  const Status status =
      is_running ? report->status : first_status(standing_of(broker, connector), connector.updated_us);
  if (connector.sink() != nullptr) {
    out.status = sink_status_view(status);
    return out;
  }

  const auto pointer = pointer_for_view(broker, tenant, connector.name);
  out.status = source_status_view(status, pointer);
  out.state = source_state_view(pointer);
  return out;
}

}  // namespace queen::postgres
