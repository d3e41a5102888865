#include "catalog/catalog.h"

#include "api/common/barrier.h"
#include "api/lake/lake_handlers.h"
#include "catalog/rest/rest.h"
#include "catalog/routes/node_report.h"
#include "catalog/routes/routes.h"

namespace queen::catalog {
namespace {

using api::LakeRoute;

struct Handler {
  void (*run)(LakeRequest);
  enum Start : std::uint8_t {
    at_once,
    caught_up,                 // after a read barrier, so that no node shows an older commit than another did
    caught_up_on_admin_thread  // likewise, for a handler that scans the store
  } start;
};

Handler handler_of(LakeRoute route) {
  switch (route) {
    case LakeRoute::status:
      return {show_status, Handler::at_once};
    case LakeRoute::windows:
      return {list_windows, Handler::caught_up};
    case LakeRoute::get_columns:
      return {get_columns, Handler::caught_up};
    case LakeRoute::put_columns:
      return {put_columns, Handler::caught_up_on_admin_thread};
    case LakeRoute::acknowledge_loss:
      return {acknowledge_loss, Handler::caught_up};
    case LakeRoute::config:
      return {get_config, Handler::at_once};
    case LakeRoute::list_namespaces:
      return {list_namespaces, Handler::at_once};
    case LakeRoute::load_namespace:
      return {load_namespace, Handler::at_once};
    case LakeRoute::list_tables:
      return {list_tables, Handler::caught_up_on_admin_thread};
    case LakeRoute::load_table:
      return {load_table, Handler::caught_up};
    case LakeRoute::report_metrics:
      return {accept_metrics, Handler::at_once};
    case LakeRoute::unsupported:
      break;
  }
  return {reject_operation, Handler::at_once};
}

// Returns a retriable error for a route that would otherwise report that the tenant has no sink. The status
// must work without a leader, and the sinks cannot be loaded without one.
std::optional<http::Response> loading_response(LakeRoute route) {
  constexpr const char* kMessage = "this node has not loaded the settings of the S3 sink yet; retry";
  if (route == LakeRoute::status || route == LakeRoute::report_metrics || route == LakeRoute::unsupported)
    return std::nullopt;
  if (route == LakeRoute::windows || route == LakeRoute::get_columns || route == LakeRoute::put_columns ||
      route == LakeRoute::acknowledge_loss)
    return api::error_response("lake_unavailable", kMessage);
  return iceberg_error(503, "ServiceUnavailableException", kMessage);
}

class Handlers final : public api::LakeHandlers {
 public:
  explicit Handlers(const sink::SinkManager* sinks) : sinks_(sinks) {}

  void serve(LakeRoute route, const api::SharedContext& context, api::Inbound inbound) override {
    const Handler handler = handler_of(route);
    auto reply = std::move(inbound.reply);
    auto run = [route, handler,
                request = LakeRequest{context, std::move(inbound), sinks_, nullptr, objects_}](
                   std::unique_ptr<api::Reply> back) mutable {
      request.inbound.reply = std::move(back);
      if (request.sinks != nullptr && request.sinks->loading(request.inbound.tenant))
        if (auto response = loading_response(route)) return request.send(*std::move(response));
      if (request.sinks != nullptr) request.lake = request.sinks->lake(request.inbound.tenant);
      handler.run(std::move(request));
    };
    if (handler.start == Handler::at_once) return run(std::move(reply));
    const auto wait = handler.start == Handler::caught_up ? api::catch_up : api::catch_up_on_admin_thread;
    wait(context, std::move(reply), std::move(run));
  }

 private:
  const sink::SinkManager* sinks_;
  // Shared with the reads in progress.
  const std::shared_ptr<ObjectReader> objects_ = std::make_shared<ObjectReader>();
};

}  // namespace

std::shared_ptr<api::LakeHandlers> make_handlers(const api::RaftGroups& groups,
                                                 const sink::SinkManager* sinks) {
  for (broker::Broker* broker : groups.brokers) serve_node_reports(*broker, sinks);
  return std::make_shared<Handlers>(sinks);
}

}  // namespace queen::catalog
