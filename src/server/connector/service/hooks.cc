#include "connector/service/hooks.h"

#include "base/time_units.h"
#include "connector/model/keys.h"
#include "connector/service/editor.h"
#include "connector/service/routes.h"
#include "connector/service/service.h"
#include "connector/service/views.h"

namespace queen::connector {
namespace {

// Removes all connectors of a request's tenant.
//
// The sources are deleted as by DELETE, so the leader releases what they hold. A system that is away must not
// hold up a purge for ever, so those that are still there after a while go without that, and are reported.
class ConnectorPurge {
 public:
  ConnectorPurge(api::Request& request, Service& service)
      : request_(request),
        service_(service),
        editor_{
            .engines = service.engines(),
            .broker = request.broker(),
            .clock = request.context->clock,
            .random = request.context->random,
            .tenant = request.tenant,
            .submit = [&request](machine::Command command) { return request.submit(std::move(command)); }} {}

  Task<RequestResult<api::ConnectorsRemoved>> run() {
    if (const auto current = co_await request_.catch_up(); !current) co_return current.error();
    const std::vector<StoredConnector> all = co_await stored();
    if (all.empty()) co_return api::ConnectorsRemoved();

    // What a restored source holds may be in use by the original.
    std::vector<std::string> releasing;
    for (const StoredConnector& connector : all) {
      if (standing_of(request_.broker(), connector) == Standing::restored) continue;
      if (auto done = co_await remove(connector, Editor::Release::yes); !done) co_return done.error();
      releasing.push_back(connector.name);
    }
    co_await wait_until_gone(releasing);

    api::ConnectorsRemoved out{.found = true};
    const std::vector<StoredConnector> left = co_await stored();  // GCC 16 crashes if the loop awaits this
    for (const StoredConnector& connector : left) {
      service_.engines()
          .of(connector.document)
          .report_left(request_.broker(), request_.tenant, connector, request_.context->log, out);
      if (auto done = co_await remove(connector, Editor::Release::no); !done) co_return done.error();
    }

    co_await wait_until_stopped();
    co_return out;
  }

 private:
  static constexpr std::int64_t kReleaseUs = 8 * kSecondUs, kStopUs = 3 * kSecondUs, kLookUs = 50 * kMsUs;

  std::int64_t now_us() const { return request_.context->clock.mono_us(); }

  // Decoding hundreds of documents is too slow for the thread of a connection.
  Task<std::vector<StoredConnector>> stored() const {
    co_await resume_on(request_.broker().queries());
    co_return connectors_of_tenant(service_.engines(), request_.broker(), request_.tenant);
  }

  Task<RequestResult<void>> remove(const StoredConnector& connector, Editor::Release release) const {
    const auto removal = co_await editor_.remove(connector.name, release);
    if (!removal && removal.error().code != ErrorCode::connector_not_found) co_return removal.error();
    co_return RequestResult<void>();
  }

  Task<void> wait_until_gone(const std::vector<std::string>& names) const {
    const auto exists = [this](const std::string& name) {
      return find_connector_row(request_.broker(), request_.tenant, document_key(name)).has_value();
    };

    const std::int64_t until_us = now_us() + kReleaseUs;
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

  api::Request& request_;
  Service& service_;
  const Editor editor_;
};

}  // namespace

std::vector<api::ConnectorUse> Hooks::uses(const api::Request& request) const {
  std::vector<api::ConnectorUse> out;
  for (const StoredConnector& connector :
       connectors_of_tenant(service_.engines(), request.broker(), request.tenant)) {
    const bool is_visible = may_see_connector(request, connector);
    const std::string_view kind = connector.document.is_source ? "source" : "sink";
    const std::string subject =
        is_visible ? fmt::format("the {} {}", kind, connector.name) : fmt::format("a {}", kind);

    out.push_back(
        {.name = connector.name,
         .is_visible = is_visible,
         .queues = connector.document.queues,
         .remainder = service_.engines().of(connector.document).remainder(connector.document, subject),
         .is_source = connector.document.is_source,
         .awaited_group = connector.document.applies_deletions ? connector.document.consumer_group : "",
         .document_key = document_key(connector.name),
         .consumer_group = connector.document.consumer_group});
  }
  return out;
}

Task<std::string> Hooks::list_json(api::Request& request) const {
  broker::Broker& broker = request.broker();
  if (connector_versions(broker, request.tenant).empty()) co_return wire::to_json(ConnectorList());

  const auto reports =
      (co_await service_.reports(broker, request.tenant)).value_or(std::vector<ConnectorReport>());
  co_await resume_on(broker.queries());

  std::vector<StoredConnector> stored = connectors_of_tenant(service_.engines(), broker, request.tenant);
  std::erase_if(stored, [&request](const StoredConnector& one) { return !may_see_connector(request, one); });
  const Views views{
      .engines = service_.engines(), .broker = broker, .tenant = request.tenant, .reports = reports};
  co_return views.list(stored);
}

Task<RequestResult<api::ConnectorsRemoved>> Hooks::remove_all(api::Request& request) const {
  ConnectorPurge purge(request, service_);
  co_return co_await purge.run();
}

}  // namespace queen::connector
