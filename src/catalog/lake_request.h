// The input of this module's handlers.
#pragma once

#include <memory>

#include "api/common/context.h"
#include "catalog/object_reader.h"
#include "catalog/sink_rows.h"
#include "sink/sink.h"
#include "sink/tenant_lake.h"

namespace queen::catalog {

struct LakeRequest {
  api::SharedContext context;
  api::Inbound inbound;
  const sink::SinkManager* sinks;          // null if the node runs none
  std::shared_ptr<sink::TenantLake> lake;  // null if the tenant has no sink, or one with invalid settings
  std::shared_ptr<ObjectReader> objects;

  const http::Request& http() const { return inbound.request; }
  void send(http::Response response) { inbound.reply->send(std::move(response)); }
  // Requires `lake`.
  SinkRows rows() const { return {context->broker, inbound.tenant, lake->settings().sink}; }
};

}  // namespace queen::catalog
