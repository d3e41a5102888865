#include "proxy/gateway/name_registry.h"

namespace queen::proxy {

broker::NameDetail name_detail_for(const Limits& limits) {
  if (limits.max_partitions_per_queue) return broker::NameDetail::partitions;
  return limits.max_queues ? broker::NameDetail::queues : broker::NameDetail::none;
}

broker::PartitionsByQueue NameRegistry::missing(Destinations destinations, const Limits& limits) const {
  broker::PartitionsByQueue out;
  if (name_detail_for(limits) == broker::NameDetail::none) return out;
  for (const auto& [queue, partition] : destinations) {
    const auto known = names_.find(queue);
    const bool counted = limits.max_partitions_per_queue && !partition.empty();
    if (known != names_.end() && (!counted || known->second.contains(partition))) continue;
    auto& partitions = out[std::string(queue)];
    if (counted) partitions.emplace(partition);
  }
  return out;
}

std::optional<Violation> NameRegistry::check(Destinations destinations, const Limits& limits) const {
  std::int64_t queues = std::ssize(names_);
  for (const auto& [queue, added] : missing(destinations, limits)) {
    const auto known = names_.find(queue);
    const bool is_new = known == names_.end();
    if (is_new && limits.max_queues && ++queues > *limits.max_queues)
      return Violation{LimitKind::queues, *limits.max_queues,
                       "use an existing queue, or delete one and retry shortly"};
    const std::int64_t partitions = std::ssize(added) + (is_new ? 0 : std::ssize(known->second));
    if (!added.empty() && partitions > *limits.max_partitions_per_queue)
      return Violation{LimitKind::partitions, *limits.max_partitions_per_queue, "use an existing partition"};
  }
  return std::nullopt;
}

void NameRegistry::add(Destinations destinations, const Limits& limits, std::int64_t now_us) {
  for (auto& [queue, added] : missing(destinations, limits)) {
    unconfirmed_[{queue, ""}] = now_us;
    for (const std::string& partition : added) unconfirmed_[{queue, partition}] = now_us;
    names_[queue].merge(added);
  }
}

void NameRegistry::release(const std::string& queue) {
  std::erase_if(unconfirmed_, [&queue](const auto& entry) { return entry.first.first == queue; });
}

void NameRegistry::set_measured(broker::PartitionsByQueue measured, std::int64_t now_us) {
  names_ = std::move(measured);
  std::erase_if(unconfirmed_, [&](const auto& entry) {
    const auto& [queue, partition] = entry.first;
    const auto known = names_.find(queue);
    const bool confirmed = known != names_.end() && (partition.empty() || known->second.contains(partition));
    return confirmed || now_us - entry.second > kUnconfirmedUs;
  });
  for (const auto& [name, admitted_us] : unconfirmed_) {
    auto& partitions = names_[name.first];
    if (!name.second.empty()) partitions.insert(name.second);
  }
}

}  // namespace queen::proxy
