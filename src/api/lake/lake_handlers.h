// The routes that read a tenant's lake. They are in the API's route table, but the module `catalog` serves
// them, because this module may not depend on the sink.
#pragma once

#include <cstdint>

#include "api/common/context.h"

namespace queen::api {

enum class LakeRoute : std::uint8_t {
  status,
  windows,
  get_columns,
  put_columns,
  acknowledge_loss,
  // The Iceberg REST catalog. A HEAD request goes to the route that loads the resource.
  config,
  list_namespaces,
  load_namespace,
  list_tables,
  load_table,
  report_metrics,
  unsupported,
};

class LakeHandlers {
 public:
  virtual ~LakeHandlers() = default;
  // Has the contract of a RouteHandler. Thread-safe.
  virtual void serve(LakeRoute route, const SharedContext& context, Inbound inbound) = 0;
};

template <LakeRoute route>
void handle_lake(const SharedContext& context, Inbound inbound) {
  if (context->settings.lake == nullptr) return inbound.reply->send(no_such_route(inbound.request.path));
  context->settings.lake->serve(route, context, std::move(inbound));
}

}  // namespace queen::api
