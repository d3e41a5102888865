#include "broker/node_admin.h"

#include <fmt/format.h>

#include "broker/encryption_keys.h"

namespace queen::broker {
namespace {

constexpr std::uint64_t kMapsWarnPct = 70;
constexpr std::int64_t kClockLeadWarnUs = 1'000'000;  // less is ordinary clock adjustment

}  // namespace

NodeAdmin::NodeAdmin(const NodeContext& node, Sources sources)
    : node_(node),
      sources_(sources),
      resources_(node.store, node.logs, node.clock, sources.reads),
      groups_(node.store, node.logs, node.clock),
      dead_letters_(node.store, node.settings.cipher, &sources.reads),
      traces_(node.store) {}

Health NodeAdmin::health() {
  const Core& core = sources_.pipeline.core();
  Health out;
  out.stopped_cause = core.stopped_cause();
  out.ready = out.stopped_cause.empty();
  out.role = out.ready ? core.replicator().role() : replica::Role::stopped;
  out.term = core.replicator().term();
  out.applied = core.applied().value;
  out.store_scrub = sources_.maintenance.store_scrub_stats();
  out.commit = core.replicator().committed().value;
  out.cold_claims = sources_.pops.cold_claims();
  out.expired_leases = sources_.pops.expired_leases();
  out.retention_holds = sources_.leader.retention_holds();
  out.retention_rounds = sources_.leader.retention_rounds();
  out.damaged = node_.logs.damaged_files();
  out.apply_failure = core.apply_failure();
  out.skipped = core.skipped_entries();
  out.clock_lead_us = core.clock_lead_us();
  if (const ClusterNode* cluster = sources_.pipeline.cluster()) cluster->describe(out);
  add_warnings(out);
  return out;
}

void NodeAdmin::add_warnings(Health& out) const {
  if (sources_.pipeline.watermark().closed())
    out.warnings.emplace_back("disk", "disk usage of the data directory is above the high watermark");
  if (const MemoryWatermark& memory = sources_.pipeline.memory(); memory.closed())
    out.warnings.emplace_back("memory", memory.error_text());
  if (const std::int64_t stall_us = sources_.pipeline.core().stall_us(); stall_us >= Core::kLongStallUs)
    out.warnings.emplace_back(
        "write_stall", fmt::format("writes have waited {} s for a checkpoint to free memory; check the "
                                   "disk, or raise the memory limit",
                                   stall_us / 1'000'000));
  if (const auto usage = node_.checkpoint.usage(); usage.nearly_full())
    out.warnings.emplace_back("map", fmt::format("the store's file uses {} of the {} bytes of its map",
                                                 usage.used_bytes, usage.map_bytes));
  const auto logs = node_.logs.stats();
  if (logs.maps * 100 > logs.maps_limit * kMapsWarnPct)
    out.warnings.emplace_back(
        "map", fmt::format("{} index files of the logs are mapped, and vm.max_map_count is {}", logs.maps,
                           logs.maps_limit));
  if (auto missing = EncryptionKeys(node_.settings.cipher, StateReads(node_.store)).missing())
    out.warnings.emplace_back("encryption_key", std::move(missing->error));
  if (auto hold = sources_.leader.retention_warning())
    out.warnings.emplace_back("retention_hold", std::move(*hold));
  if (out.clock_lead_us > kClockLeadWarnUs)
    out.warnings.emplace_back(
        "clock_lead",
        fmt::format("log time is {} ms ahead of the clock of this machine", out.clock_lead_us / 1000));
}

}  // namespace queen::broker
