#include "broker/pipeline/pipeline.h"

#include "broker/maintenance/store_scrub.h"
#include "broker/pipeline/growth.h"

namespace queen::broker {

Pipeline::Pipeline(const NodeContext& node, Core::ApplyHooks hooks)
    : node_(node),
      watermark_(node.disk, node.settings.directory,
                 {node.settings.disk_high_pct, node.settings.disk_low_pct, node.settings.reserve_bytes},
                 node.log),
      admission_({node.settings.admit_bytes_max, node.settings.admit_hold_us}, *node.threads.timers,
                 node.random, node.log),
      checkpointer_(
          node.store, node.checkpoint, node.logs, *node.threads.apply, *node.threads.checkpoint,
          [this](const Error& cause) { on_checkpoint_error(cause); }, node.log, node.settings.crash_points),
      core_(node, checkpointer_, watermark_, std::move(hooks)) {}

void Pipeline::start(const OpenedStorage& recovered) {
  checkpointer_.on_volume_full([this] { watermark_.volume_full(); });
  checkpointer_.start(EntryIndex{recovered.durable.durable_index});
  for (const auto& [log, tail] : node_.logs.recovery().replayed_tails)
    checkpointer_.applied(EntryIndex{tail}, {log}, 0);
  // The tails are ordered by log, so the last of them need not be the last entry.
  checkpointer_.applied(recovered.last, {}, 0);
  core_.start(EntryIndex{recovered.last.value + 1});
}

void Pipeline::admit(Pending pending) {
  if (!grows(pending.command)) return core_.submit(std::move(pending));
  if (watermark_.closed())
    return pending.done(tl::unexpected(
        RequestError{"storage_full",
                     watermark_.error_text("disk usage of the data directory is above the high watermark")}));
  const std::uint64_t bytes = machine::estimated_bytes(pending.command);
  admission_.enter(bytes, [this, pending = std::move(pending)](auto permit) mutable {
    if (permit) {
      pending.permit = std::move(*permit);
      return core_.submit(std::move(pending));
    }
    pending.done(tl::unexpected(
        stopping_ ? RequestError{"retry", "this node is stopping"}
                  : RequestError{"overloaded", "too many writes are waiting for the disk; retry later"}));
  });
}

Submit Pipeline::admitted() {
  return [this](machine::Command command, Callback<machine::Outcome> done) {
    admit({std::move(command), std::move(done)});
  };
}

Submit Pipeline::direct() {
  return [this](machine::Command command, Callback<machine::Outcome> done) {
    core_.submit({std::move(command), std::move(done)});
  };
}

void Pipeline::close_admission() {
  stopping_ = true;
  admission_.close();
}

void Pipeline::stop() {
  const NodeThreads& threads = node_.threads;
  core_.stop();
  threads.planner->stop();
  threads.writer->stop();
  threads.syncer->stop();
  threads.admin_readers->stop();
  threads.readers->stop();  // after the core, whose last responses may read messages
  threads.apply->stop();
  threads.checkpoint->stop();
}

void Pipeline::close() {
  if (core_.stopped_cause().empty()) {
    if (auto written = checkpointer_.finish(); !written)
      node_.log.error("last_checkpoint_failed", {{"reason", written.error().what}});
  }
  if (auto closed = node_.logs.close(); !closed)
    node_.log.error("close_failed", {{"reason", closed.error().what}});
}

NodeGauges Pipeline::gauges() const {
  NodeGauges out;
  const auto logs = node_.logs.stats();
  const auto map = node_.checkpoint.usage();
  // Read from the last stage to the first, so that no stage appears to be ahead of the one before it.
  out.durable = checkpointer_.durable().value;
  out.applied = core_.applied().value;
  out.committed = core_.replicator().committed().value;
  out.log_index = core_.replicator().next_index().value - 1;
  out.inflight = core_.in_flight();
  out.log_files = logs.files;
  out.log_bytes = logs.bytes;
  out.map_used_pct = map.map_bytes == 0 ? 0 : map.used_bytes * 100 / map.map_bytes;
  out.storage_full = watermark_.closed();
  return out;
}

void Pipeline::on_checkpoint_error(const Error& cause) {
  if (cause.code == Errc::corrupt) abort_on_corruption(node_.store, cause);
  core_.poison(Error{cause.code, "store checkpoint failed: " + cause.what});
}

}  // namespace queen::broker
