#include "broker/jobs/maintenance.h"

namespace queen::broker {

Maintenance::Maintenance(const NodeContext& node, Pipeline& pipeline,
                         std::function<std::optional<std::string>()> disk_hint)
    : node_(node),
      watermark_(pipeline.watermark()),
      memory_(pipeline.memory()),
      ids_(pipeline.ids()),
      disk_hint_(std::move(disk_hint)),
      compaction_(
          node.logs, node.store, pipeline.checkpointer(), *node.threads.compaction, node.settings.compaction,
          {[&pipeline] { return pipeline.sequencer().stopped_cause().empty(); },
           [&pipeline](const Error& cause) { pipeline.sequencer().poison(cause); },
           // One failed write also closes the watermark, until the next check.
           [this] { return watermark_.closed() && watermark_.used_pct() >= watermark_.limits().low_pct; }},
          node.log),
      eraser_(node, pipeline, compaction_),
      log_scrub_(node.logs, *node.threads.log_scrub, node.settings.scrub_bytes_per_second, node.log),
      store_scrub_(
          node.store, node.checkpoint, *node.threads.checkpoint,
          {node.settings.scrub_every_us, node.settings.scrub_rows_per_s},
          [&node](const Error& damage) { abort_on_corruption(node.store, damage); }, node.log),
      evictor_(node, ids_,
               {[&pipeline](machine::Command command) {
                  return pipeline.submitter().run_step(std::move(command));
                },
                [&pipeline] { return pipeline.sequencer().replicator().role() == replica::Role::leader; },
                [&pipeline] { return pipeline.checkpointer().durable(); },
                [&pipeline] { return pipeline.memory().closed(); },
                [&pipeline] { return pipeline.watermark().closed(); }}) {
  compaction_.before_each_pass([this] { eraser_.poll(); });
  compaction_.set_releases(releases_);
  compaction_.set_floor([&pipeline] { return pipeline.compaction_floor(); });
}

void Maintenance::start() {
  compaction_.start();
  log_scrub_.start();
  store_scrub_.start(node_.random);
  evictor_.start();
  check_watermarks();
}

void Maintenance::stop() {
  ids_.cancel();
  node_.threads.dedup->stop();
  log_scrub_.stop();
  node_.threads.log_scrub->stop();
  compaction_.stop();
  node_.threads.compaction->stop();
}

void Maintenance::check_watermarks() {
  memory_.check();
  watermark_.check();
  watermark_.set_usage_hint(disk_hint_().value_or(""));
  node_.threads.timers->post_after(node_.settings.disk_check_us, [this] { check_watermarks(); });
}

}  // namespace queen::broker
