#include "sim/plan.h"

namespace queen::sim {

// The settings and faults are those of an ordinary history, whose other clients give way to Kafka producers.
HistoryPlan make_kafka_plan(std::uint64_t seed) {
  const bool with_sink = seed % 3 == 0;
  Rng rng(seed, "kafka");
  HistoryPlan plan;
  do {
    const std::uint64_t other = rng.below(1ULL << 32);
    plan = seed % 2 == 0 ? make_cluster_plan(other) : make_plan(other, Size::medium);
  } while (plan.lake.sink.has_value() != with_sink || plan.lake.recreate);
  plan.messages.queues.clear();
  plan.state = {};
  plan.tenants.reset();
  plan.damage.reset();
  std::erase_if(plan.faults, [](const Fault& fault) { return fault.kind == Fault::Kind::backup; });
  if (plan.cluster) {
    plan.cluster->counters.reset();
    plan.cluster->fetches = false;
  }
  KafkaPlan& producers = plan.state.kafka.emplace(KafkaPlan{rng.between(1, 2), rng.between(1, 2), 8});
  producers.pause_us_max = plan.active_us / producers.rounds * (plan.cluster ? plan.cluster->haste : 2);
  if (!with_sink) return plan;
  sink::UnitSettings& unit = *plan.lake.sink->environment;
  unit.queues.assign(kMirroredTopics.begin(), kMirroredTopics.end());
  unit.start = sink::StartFrom::earliest;
  unit.kind = {lake::Format::parquet, lake::Codec::snappy};
  unit.table = sink::TableFormat::iceberg;
  plan.lake.retained_queues = plan.lake.topics = {unit.queues.begin(), unit.queues.end()};
  return plan;
}

}  // namespace queen::sim
