#include "postgres/service/hooks.h"

#include "base/time_units.h"
#include "postgres/model/keys.h"
#include "postgres/service/editor.h"
#include "postgres/service/routes.h"
#include "postgres/service/views.h"
#include "postgres/source/pointer.h"

namespace queen::postgres {
namespace {

// Removes all connectors of a request's tenant.
//
// The sources are deleted as by DELETE, so the leader drops their slots. A database that is away must not
// hold up a purge for ever, so those that are still there after a while go without that, and are reported.
class ConnectorPurge {
 public:
  ConnectorPurge(api::Request& request, Service& service)
      : request_(request),
        service_(service),
        editor_{
            .broker = request.broker(),
            .clock = request.context->clock,
            .random = request.context->random,
            .tenant = request.tenant,
            .submit = [&request](machine::Command command) { return request.submit(std::move(command)); }} {}

  Task<RequestResult<api::ConnectorsRemoved>> run() {
    if (const auto current = co_await request_.catch_up(); !current) co_return current.error();
    const std::vector<StoredConnector> all = co_await stored();
    if (all.empty()) co_return api::ConnectorsRemoved();

    // The slot of a restored source may be in use by the original.
    std::vector<std::string> dropping;
    for (const StoredConnector& connector : all) {
      if (standing_of(request_.broker(), connector) == Standing::restored) continue;
      if (auto done = co_await remove(connector, Editor::DropSlot::yes); !done) co_return done.error();
      dropping.push_back(connector.name);
    }
    co_await wait_until_gone(dropping);

    api::ConnectorsRemoved out{.found = true};
    for (const StoredConnector& connector : co_await stored()) {
      report_slots(connector, out.slots_left);
      if (auto done = co_await remove(connector, Editor::DropSlot::no); !done) co_return done.error();
    }

    co_await wait_until_stopped();
    co_return out;
  }

 private:
  static constexpr std::int64_t kDropSlotsUs = 8 * kSecondUs, kStopUs = 3 * kSecondUs, kLookUs = 50 * kMsUs;

  std::int64_t now_us() const { return request_.context->clock.mono_us(); }

  // Decoding hundreds of documents is too slow for the thread of a connection.
  Task<std::vector<StoredConnector>> stored() const {
    co_await resume_on(request_.broker().queries());
    co_return connectors_of_tenant(request_.broker(), request_.tenant);
  }

  Task<RequestResult<void>> remove(const StoredConnector& connector, Editor::DropSlot drop_slot) const {
    const auto removal = co_await editor_.remove(connector.name, drop_slot);
    if (!removal && removal.error().code != ErrorCode::connector_not_found) co_return removal.error();
    co_return RequestResult<void>();
  }

  Task<void> wait_until_gone(const std::vector<std::string>& names) const {
    const auto exists = [this](const std::string& name) {
      return find_connector_row(request_.broker(), request_.tenant, document_key(name)).has_value();
    };

    const std::int64_t until_us = now_us() + kDropSlotsUs;
    while (std::ranges::any_of(names, exists) && now_us() < until_us) {
      co_await sleep_for(request_.context->timers, kLookUs);
      co_await resume_on(request_.broker().queries());
    }
  }

  // A source is fenced by its document. A sink is not, and its next pop would create its queue again.
  Task<void> wait_until_stopped() const {
    for (const std::int64_t until_us = now_us() + kStopUs; now_us() < until_us;) {
      const auto running = co_await service_.reports(request_.broker(), request_.tenant);
      if (running && running->empty()) break;
      co_await sleep_for(request_.context->timers, kLookUs);
    }
    co_await resume_on(request_.responder);
  }

  // It also logs them, because the response may be lost, and nothing else records where the slots are.
  void report_slots(const StoredConnector& connector, std::vector<api::SlotLeft>& out) const {
    if (connector.source() == nullptr) return;

    // Without a pointer the source has made no slot, and one of that name is not its own.
    const auto row = find_connector_row(request_.broker(), request_.tenant, pointer_key(connector.name));
    const auto pointer = decode_pointer(row.value_or(store::KvRow()).value);
    if (!pointer) return;

    const ConnectionSettings& server = connector.document.connection;
    out.push_back({.connector = connector.name,
                   .host = server.host,
                   .port = server.port,
                   .database = server.database,
                   .slot = pointer->slot});
    request_.context->log.warn("slot_left", {{"tenant", request_.tenant},
                                             {"connector", connector.name},
                                             {"host", server.host},
                                             {"port", server.port},
                                             {"database", server.database},
                                             {"slot", pointer->slot}});
  }

  api::Request& request_;
  Service& service_;
  const Editor editor_;
};

}  // namespace

std::vector<api::ConnectorUse> Hooks::uses(const api::Request& request) const {
  std::vector<api::ConnectorUse> out;
  for (const StoredConnector& connector : connectors_of_tenant(request.broker(), request.tenant))
    out.push_back({.name = connector.name,
                   .is_source = connector.source() != nullptr,
                   .is_visible = may_see_connector(request, connector),
                   .queues = queues_of(connector.name, connector.document)});
  return out;
}

Task<std::string> Hooks::list_json(api::Request& request) const {
  broker::Broker& broker = request.broker();
  ConnectorList out;
  if (connector_versions(broker, request.tenant).empty()) co_return wire::to_json(out);

  const auto reports =
      (co_await service_.reports(broker, request.tenant)).value_or(std::vector<ConnectorReport>());
  co_await resume_on(broker.queries());

  for (const StoredConnector& connector : connectors_of_tenant(broker, request.tenant))
    if (may_see_connector(request, connector))
      out.connectors.push_back(connector_view(broker, request.tenant, connector, reports));
  co_return wire::to_json(out);
}

Task<RequestResult<api::ConnectorsRemoved>> Hooks::remove_all(api::Request& request) const {
  ConnectorPurge purge(request, service_);
  co_return co_await purge.run();
}

}  // namespace queen::postgres
