// DELETE /api/v1/lake/queues/:queue/loss.
#include "api/common/request_policy.h"
#include "api/common/submit.h"
#include "base/text.h"
#include "catalog/routes/routes.h"
#include "json/writer.h"
#include "sink/runtime/calls.h"

namespace queen::catalog {
namespace {

// Returns the queue's lost records that are not acknowledged, and adds the write that acknowledges them.
std::uint64_t acknowledge_count(const LakeRequest& request, const std::string& queue,
                                std::vector<machine::KvOp>& ops) {
  const std::string& sink_name = request.lake->settings().sink;
  const std::string total_key = sink::loss_total_key(sink_name, queue);
  const std::string acknowledged_key = sink::loss_acknowledged_key(sink_name, queue);
  const auto total = request.rows().find(total_key);
  if (!total) return 0;
  sink::LossCounts counts;
  counts.add(total_key, total->value);
  if (const auto row = request.rows().find(acknowledged_key)) counts.add(acknowledged_key, row->value);
  const std::uint64_t records = counts.unacknowledged()[queue];
  if (records > 0) ops.push_back(sink::kv_put(acknowledged_key, total->value, std::nullopt));
  return records;
}

}  // namespace

// Acknowledges only what it has read, so a loss that the sink finds meanwhile stays.
void acknowledge_loss(LakeRequest request) {
  if (!request.lake) return request.send(lake_not_configured());
  const std::string queue = request.http().params.at(0);
  std::vector<machine::KvOp> ops;
  const std::uint64_t records = acknowledge_count(request, queue, ops);
  const std::string unknown_key = sink::unknown_loss_key(request.lake->settings().sink, queue);
  const auto unknown = request.rows().find(unknown_key);
  if (unknown) ops.push_back(sink::kv_delete(unknown_key, unknown->version));
  auto render = [queue, records, deletes = unknown.has_value()](const machine::KvOutcome& outcome) {
    JsonObject out;
    out.text("queue", to_valid_utf8(queue)).add("recordsLost", records);
    out.add("lossUnknown", deletes && !outcome.ops.empty() && outcome.ops.back().applied);
    return api::json_response(200, out.str());
  };
  if (ops.empty()) return request.send(render({}));
  if (!api::passes_policy(request.inbound, {})) return;
  const api::SharedContext& context = request.context;
  machine::Command command{request.inbound.tenant, make_uuid_v7(context->clock.wall_us(), context->random),
                           machine::KvCommand{std::move(ops)}};
  const auto submit = [&](machine::Command one, broker::Callback<machine::Outcome> done) {
    context->broker.writes().submit(std::move(one), std::move(done));
  };
  api::submit_command<machine::KvOutcome>(context, std::move(request.inbound.reply),
                                          context->settings.stmt_timeout_ms, std::move(command), submit,
                                          std::move(render), &api::request_error_response);
}

}  // namespace queen::catalog
