// Read-only routes under /api/v1/resources: queue details, depth, sizes and aggregates.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "api/common/context.h"
#include "broker/query/stats/resources.h"

namespace queen::api {

enum class Label : bool { namespace_name, task };

std::string render_queue(std::string_view name, const broker::QueueView& queue);
// Renders GET /api/v1/status/queues/:queue.
std::string render_queue_status(std::string_view name, const broker::QueueView& queue);
std::string render_depth(std::string_view queue, const std::optional<std::string>& group,
                         const broker::DepthView& depth);
std::string render_sizes(std::string_view queue, const broker::SizesView& sizes);
std::string render_busiest(const broker::BusyView& busy);
std::string render_labels(Label label, const broker::QueuesResponse& queues);
std::string render_overview(const broker::OverviewView& overview);

void handle_queue(const SharedContext& context, Inbound inbound);
void handle_status_queue(const SharedContext& context, Inbound inbound);
void handle_depth(const SharedContext& context, Inbound inbound);
void handle_sizes(const SharedContext& context, Inbound inbound);
void handle_partitions(const SharedContext& context, Inbound inbound);
void handle_namespaces(const SharedContext& context, Inbound inbound);
void handle_tasks(const SharedContext& context, Inbound inbound);
void handle_overview(const SharedContext& context, Inbound inbound);
void handle_summary(const SharedContext& context, Inbound inbound);

http::Response queue_not_found();

// Runs `make()` on an admin thread and sends its response. Use it for reads too slow for an HTTP thread.
template <class Make>
void respond_on_admin_thread(const SharedContext& context, std::unique_ptr<Reply> reply, Make make) {
  context->broker.admin().post(
      [reply = std::move(reply), make = std::move(make)]() mutable { reply->send(make()); });
}

}  // namespace queen::api
