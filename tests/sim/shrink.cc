#include "sim/shrink.h"

#include <algorithm>
#include <charconv>
#include <optional>
#include <sstream>

#include "sim/runtime/bounds.h"

namespace queen::sim {
namespace {

constexpr std::string_view kBoundPrefix = "bound=";
constexpr int kSalts = 4;  // schedules tried per reduction, since a reduction reorders events

struct Reduction {
  const char* name;
  bool (*applicable)(const HistoryPlan&);
  void (*apply)(HistoryPlan&);
};

constexpr Reduction kReductions[] = {
    {"no-encryption", [](const HistoryPlan& p) { return p.encrypted && !p.tenants; },
     [](HistoryPlan& p) {
       p.encrypted = false;
       for (auto& queue : p.messages.queues) queue.encrypted = false;
     }},
    {"no-sink", [](const HistoryPlan& p) { return p.lake.sink.has_value(); },
     [](HistoryPlan& p) {
       p.lake.sink.reset();
       if (p.postgres) p.postgres->lake_bucket.clear();
     }},
    {"no-postgres", [](const HistoryPlan& p) { return p.postgres && p.mixed; },
     [](HistoryPlan& p) { p.postgres.reset(); }},
    {"no-postgres-sinks", [](const HistoryPlan& p) { return p.postgres && !p.postgres->sinks.empty(); },
     [](HistoryPlan& p) { p.postgres->sinks.clear(); }},
    {"fewer-orders",
     [](const HistoryPlan& p) { return p.lake.lifecycle && !p.lake.lifecycle->orders.empty(); },
     [](HistoryPlan& p) { p.lake.lifecycle->orders.pop_back(); }},
    {"one-sink", [](const HistoryPlan& p) { return p.node.sinks > 1; },
     [](HistoryPlan& p) { p.node.sinks = 1; }},
    {"no-messages", [](const HistoryPlan& p) { return !p.messages.queues.empty() && !p.lake.sink; },
     [](HistoryPlan& p) { p.messages.queues.clear(); }},
    {"no-cold-reads", [](const HistoryPlan& p) { return p.state.cold_reads.has_value(); },
     [](HistoryPlan& p) { p.state.cold_reads.reset(); }},
    {"no-admin", [](const HistoryPlan& p) { return p.state.admin.has_value(); },
     [](HistoryPlan& p) { p.state.admin.reset(); }},
    {"no-controls", [](const HistoryPlan& p) { return p.state.controls.has_value(); },
     [](HistoryPlan& p) { p.state.controls.reset(); }},
    {"no-keys", [](const HistoryPlan& p) { return p.state.keys.has_value(); },
     [](HistoryPlan& p) { p.state.keys.reset(); }},
    {"no-dead-letters", [](const HistoryPlan& p) { return p.state.dead_letters.has_value(); },
     [](HistoryPlan& p) { p.state.dead_letters.reset(); }},
    {"no-locks", [](const HistoryPlan& p) { return p.state.locks.has_value(); },
     [](HistoryPlan& p) { p.state.locks.reset(); }},
    {"no-recreate", [](const HistoryPlan& p) { return p.state.recreate.has_value(); },
     [](HistoryPlan& p) { p.state.recreate.reset(); }},
    {"no-streams", [](const HistoryPlan& p) { return p.state.streams.has_value(); },
     [](HistoryPlan& p) { p.state.streams.reset(); }},
    {"no-tenant-memory", [](const HistoryPlan& p) { return p.state.tenant_memory.has_value(); },
     [](HistoryPlan& p) { p.state.tenant_memory.reset(); }},
    {"no-timers", [](const HistoryPlan& p) { return p.state.timers.has_value(); },
     [](HistoryPlan& p) { p.state.timers.reset(); }},
    {"no-transactions", [](const HistoryPlan& p) { return p.state.transactions.has_value(); },
     [](HistoryPlan& p) { p.state.transactions.reset(); }},
    {"no-counters", [](const HistoryPlan& p) { return p.cluster && p.cluster->counters; },
     [](HistoryPlan& p) { p.cluster->counters.reset(); }},
    {"no-fetches", [](const HistoryPlan& p) { return p.cluster && p.cluster->fetches; },
     [](HistoryPlan& p) { p.cluster->fetches = false; }},
    {"good-peer-network",
     [](const HistoryPlan& p) { return p.cluster && p.cluster->network != PeerFaults{}; },
     [](HistoryPlan& p) { p.cluster->network = {}; }},
    {"no-damage", [](const HistoryPlan& p) { return p.damage.has_value(); },
     [](HistoryPlan& p) { p.damage.reset(); }},
    {"no-lmdb", [](const HistoryPlan& p) { return p.node.lmdb && !p.damage; },
     [](HistoryPlan& p) { p.node.lmdb = false; }},
    {"no-tenants", [](const HistoryPlan& p) { return p.tenants.has_value(); },
     [](HistoryPlan& p) { p.tenants.reset(); }},
    {"half-time", [](const HistoryPlan& p) { return p.active_us > 50 * kMsUs && !p.cluster; },
     [](HistoryPlan& p) {
       p.active_us /= 2;
       for (auto& fault : p.faults) fault.at_us /= 2;
     }},
    {"fewer-queues", [](const HistoryPlan& p) { return p.messages.queues.size() > 1; },
     [](HistoryPlan& p) {
       p.messages.queues.resize((p.messages.queues.size() + 1) / 2);
       if (!p.lake.sink) return;
       std::erase_if(p.lake.sink->environment->queues, [&p](const auto& name) {
         return std::none_of(p.messages.queues.begin(), p.messages.queues.end(),
                             [&name](const auto& queue) { return queue.name == name; });
       });
     }},
    {"fewer-producers", [](const HistoryPlan& p) { return p.messages.producers > 0; },
     [](HistoryPlan& p) { p.messages.producers /= 2; }},
    {"fewer-pushes", [](const HistoryPlan& p) { return p.messages.pushes > 1; },
     [](HistoryPlan& p) { p.messages.pushes /= 2; }},
    {"no-consumers",
     [](const HistoryPlan& p) {
       return std::any_of(p.messages.queues.begin(), p.messages.queues.end(),
                          [](const auto& q) { return q.consumers > 0; });
     },
     [](HistoryPlan& p) {
       for (auto& queue : p.messages.queues) queue.consumers = 0;
     }},
    {"one-partition",
     [](const HistoryPlan& p) {
       return std::any_of(p.messages.queues.begin(), p.messages.queues.end(),
                          [](const auto& q) { return q.partitions > 1; });
     },
     [](HistoryPlan& p) {
       for (auto& queue : p.messages.queues) queue.partitions = 1;
     }},
    {"no-retention",
     [](const HistoryPlan& p) {
       return std::any_of(p.messages.queues.begin(), p.messages.queues.end(),
                          [](const auto& q) { return q.retention_seconds > 0; });
     },
     [](HistoryPlan& p) {
       for (auto& queue : p.messages.queues) queue.retention_seconds = 0;
     }},
    {"good-network", [](const HistoryPlan& p) { return p.network.lost_pct + p.network.late_pct > 0; },
     [](HistoryPlan& p) { p.network = {}; }},
    {"fair-lanes", [](const HistoryPlan& p) { return p.node.weights != 0; },
     [](HistoryPlan& p) { p.node.weights = 0; }},
    {"no-stalls", [](const HistoryPlan& p) { return p.stall_us_max != 0; },
     [](HistoryPlan& p) { p.stall_us_max = 0; }},
    {"good-sink-calls", [](const HistoryPlan& p) { return p.sink_calls.delay_us_max != 0; },
     [](HistoryPlan& p) { p.sink_calls = {}; }},
    {"no-drift", [](const HistoryPlan& p) { return p.drift_ppm != 0; },
     [](HistoryPlan& p) { p.drift_ppm = 0; }},
    {"one-log-per-queue",
     [](const HistoryPlan& p) {
       return p.node.broker.logs.layout_if_new.shards + p.node.broker.logs.layout_if_new.lanes > 1;
     },
     [](HistoryPlan& p) { p.node.broker.logs.layout_if_new = {0, 1}; }},
    {"large-files", [](const HistoryPlan& p) { return p.node.broker.logs.segment_bytes < 1ULL << 20; },
     [](HistoryPlan& p) { p.node.broker.logs.segment_bytes = 1ULL << 20; }},
    {"no-compression", [](const HistoryPlan& p) { return p.node.broker.zstd_level > 0; },
     [](HistoryPlan& p) { p.node.broker.zstd_level = 0; }},
};

std::optional<std::uint64_t> number_after(std::string_view text, std::string_view prefix) {
  if (!text.starts_with(prefix)) return std::nullopt;
  std::uint64_t value = 0;
  const char* end = text.data() + text.size();
  if (std::from_chars(text.data() + prefix.size(), end, value).ptr != end) return std::nullopt;
  return value;
}

template <class T>
bool erase_at(std::vector<T>& items, std::uint64_t number) {
  if (number >= items.size()) return false;
  items.erase(items.begin() + static_cast<std::ptrdiff_t>(number));
  return true;
}

bool apply_reduction(HistoryPlan& plan, const std::string& name) {
  if (const auto fault = number_after(name, "fault=")) {
    return plan.recovery  ? erase_at(plan.recovery->steps, *fault)
           : plan.cluster ? erase_at(plan.cluster->faults, *fault)
                          : erase_at(plan.faults, *fault);
  }
  if (const auto script = number_after(name, "script="))
    return plan.mixed && erase_at(plan.mixed->scripts, *script);
  if (const auto step = number_after(name, "step=")) return plan.mixed && plan.mixed->erase_step(*step);
  if (const auto restore = number_after(name, "restore="))
    return plan.mixed && erase_at(plan.mixed->restores, *restore);
  if (const auto incident = number_after(name, "incident="))
    return plan.postgres && erase_at(plan.postgres->incidents, *incident);
  if (name.starts_with(kBoundPrefix)) return restore_bounds(plan.node, name.substr(kBoundPrefix.size()));
  if (const auto salt = number_after(name, "salt=")) {
    plan.salt = *salt;
    return true;
  }
  const auto* found = std::find_if(std::begin(kReductions), std::end(kReductions),
                                   [&](const Reduction& reduction) { return name == reduction.name; });
  if (found == std::end(kReductions)) return false;
  found->apply(plan);
  return true;
}

// Whole modules come first, because most of the small bounds have nothing to do with a failure.
void add_bound_reductions(const NodePlan& node, std::vector<std::string>& names) {
  std::set<std::string> modules;
  std::vector<std::string> bounds;
  std::istringstream described(describe_bounds(node));
  for (std::string one; described >> one;) {
    modules.insert(one.substr(0, one.find('.')));
    bounds.push_back(one.substr(0, one.find('=')));
  }

  for (const std::string& module : modules) names.push_back(std::string(kBoundPrefix) + module);
  for (const std::string& bound : bounds) names.push_back(std::string(kBoundPrefix) + bound);
}

}  // namespace

std::string apply_reductions(HistoryPlan& plan, const std::vector<std::string>& reductions) {
  for (const auto& reduction : reductions)
    if (!apply_reduction(plan, reduction)) return reduction;
  return {};
}

std::vector<std::string> applicable_reductions(const HistoryPlan& plan) {
  std::vector<std::string> names;
  const std::size_t faults = plan.recovery  ? plan.recovery->steps.size()
                             : plan.cluster ? plan.cluster->faults.size()
                                            : plan.faults.size();
  for (std::size_t i = 0; i < faults; ++i) names.push_back("fault=" + std::to_string(i));
  if (plan.mixed) {
    for (std::size_t i = 0; i < plan.mixed->scripts.size(); ++i)
      names.push_back("script=" + std::to_string(i));
    for (std::size_t i = plan.mixed->restores.size(); i-- > 0;)
      names.push_back("restore=" + std::to_string(i));
    for (std::size_t i = plan.mixed->steps(); i-- > 0;) names.push_back("step=" + std::to_string(i));
  }
  for (std::size_t i = 0; plan.postgres && i < plan.postgres->incidents.size(); ++i)
    names.push_back("incident=" + std::to_string(i));
  for (const Reduction& reduction : kReductions)
    if (reduction.applicable(plan)) names.emplace_back(reduction.name);
  add_bound_reductions(plan.node, names);
  return names;
}

std::vector<std::string> shrink(const HistoryPlan& plan, const std::function<bool(const HistoryPlan&)>& fails,
                                int tries_max) {
  std::vector<std::string> taken;
  HistoryPlan smallest = plan;
  for (bool smaller = true; smaller;) {
    smaller = false;
    for (const auto& name : applicable_reductions(smallest)) {
      for (int salt = 0; salt < kSalts && !smaller; ++salt) {
        if (--tries_max < 0) return taken;
        HistoryPlan next = smallest;
        std::vector<std::string> steps{name};
        if (salt > 0) steps.push_back("salt=" + std::to_string(salt));
        if (!apply_reductions(next, steps).empty() || !fails(next)) continue;
        smallest = std::move(next);
        taken.insert(taken.end(), steps.begin(), steps.end());
        smaller = true;
      }
      if (smaller) break;
    }
  }
  return taken;
}

}  // namespace queen::sim
