#include "kafka/groups/assignor.h"

namespace queen::kafka {
namespace {

// Returns the member's lowest partition of the topic, or the end.
PartitionSet::const_iterator first_of_topic(const PartitionSet& partitions, const Uuid& topic) {
  const auto found = partitions.lower_bound({topic, 0});
  return found != partitions.end() && found->topic == topic ? found : partitions.end();
}

// Changes the assignment of one topic.
class TopicBalancer {
 public:
  TopicBalancer(const AssignableTopic& topic, std::vector<PartitionSet>& members)
      : topic_(topic.id), members_(members) {
    for (const std::size_t member : topic.subscribers) index(member);
  }

  void give_to_least_loaded(TopicPartition partition) {
    const std::size_t member = subscribers_.begin()->second;
    unindex(member);
    members_[member].insert(partition);
    index(member);
  }

  // Returns false if no move would improve the balance.
  bool move_one() {
    if (owners_.empty() || owners_.rbegin()->first <= subscribers_.begin()->first + 1) return false;
    const std::size_t member = owners_.rbegin()->second;
    unindex(member);
    const TopicPartition partition = *first_of_topic(members_[member], topic_);
    members_[member].erase(partition);
    index(member);
    give_to_least_loaded(partition);
    return true;
  }

 private:
  void index(std::size_t member) {
    const PartitionSet& owned = members_[member];
    subscribers_.emplace(owned.size(), member);
    if (first_of_topic(owned, topic_) != owned.end()) owners_.emplace(owned.size(), member);
  }
  void unindex(std::size_t member) {
    subscribers_.erase({members_[member].size(), member});
    owners_.erase({members_[member].size(), member});
  }

  const Uuid topic_;
  std::vector<PartitionSet>& members_;
  // Pairs of a member's load, which is its number of partitions in all topics, and its index. The owners are
  // the subscribers that have a partition of this topic.
  std::set<std::pair<std::size_t, std::size_t>> subscribers_, owners_;
};

}  // namespace

std::vector<PartitionSet> assign_ranges(std::span<const AssignableTopic> topics, std::size_t members) {
  std::vector<PartitionSet> out(members);
  for (const auto& [id, partitions, subscribers] : topics)
    for (std::int32_t number = 0; number < partitions; ++number)
      out[subscribers[number * subscribers.size() / partitions]].insert({id, number});
  return out;
}

std::vector<PartitionSet> assign_uniformly(std::span<const AssignableTopic> topics,
                                           std::span<const PartitionSet> previous) {
  constexpr int kPassesMax = 16;  // bounds the time if subscriptions overlap in a long chain
  std::vector<PartitionSet> out(previous.size());

  // Each member keeps the partitions that still exist in the topics to which it still subscribes.
  PartitionSet kept;
  for (const auto& [id, partitions, subscribers] : topics) {
    for (const std::size_t member : subscribers) {
      const auto begin = previous[member].lower_bound({id, 0}),
                 end = previous[member].lower_bound({id, partitions});
      out[member].insert(begin, end);
      kept.insert(begin, end);
    }
  }

  for (const AssignableTopic& topic : topics) {
    TopicBalancer balancer(topic, out);
    for (std::int32_t number = 0; number < topic.partitions; ++number)
      if (!kept.contains({topic.id, number})) balancer.give_to_least_loaded({topic.id, number});
  }

  // A move in one topic changes the members' loads, and so can make a move in another topic worthwhile.
  for (int pass = 0; pass < kPassesMax; ++pass) {
    bool moved = false;
    for (const AssignableTopic& topic : topics)
      for (TopicBalancer balancer(topic, out); balancer.move_one();) moved = true;
    if (!moved) break;
  }
  return out;
}

}  // namespace queen::kafka
