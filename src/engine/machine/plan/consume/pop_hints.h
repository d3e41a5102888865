// What the planner remembers between commands. It affects the order in which pops visit queues and
// partitions, the autopilot's batch size, and the numbers of cold reads and of a deletion's steps, but not
// correctness, so it may be dropped at any time.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <tuple>

#include "machine/commands/pop.h"
#include "store/schema/tables.h"
#include "store/schema/typed_rows.h"

namespace queen::machine::detail {

struct GroupHint {
  Pid next_pid;  // the partition at which the group's next pop starts its round-robin
  // Moving average of the messages that the group acks per second of holding a lease.
  std::optional<double> drained_per_second;
  // In a filtered group, how many partitions a pop asks to have scanned. It follows how many the last needed.
  std::size_t scan_partitions = kScanPartitionsMax;

  void record_throughput(double per_second) {
    constexpr double kSampleWeight = 0.25;
    const double before = drained_per_second.value_or(per_second);
    drained_per_second = before + kSampleWeight * (per_second - before);
  }
};

// What the planner remembers between commands, only for fairness and speed. A reference that a method returns
// is valid until the next call of that method.
class PopHints {
 public:
  GroupHint& of(store::GroupId group) { return at(groups_, group); }
  // The queue of this priority that was served first by the last pop with the same group, namespace and task.
  // The next such pop starts after it.
  std::string& last_queue(std::string_view tenant, const PopCommand& pop, std::int64_t priority) {
    return at(last_queues_,
              Rotation(tenant, pop.group, pop.labels->namespace_name, pop.labels->task, priority));
  }
  // The partition that last made a group's registration on the queue fail, because the group would have had
  // to pop compacted records there; Pid{} if none.
  Pid& compacted_partition(std::uint64_t queue_hash) { return at(compacted_partitions_, queue_hash); }
  // Caches the timestamp of a delayed message that is no longer in memory, once it has been read from disk.
  std::optional<std::int64_t>& cold_timestamp(Pid pid, std::int64_t offset) {
    return at(cold_timestamps_, std::pair(pid, offset));
  }
  // While a queue is being deleted, no partition may be created in it. Returns the time at which that ban
  // ends, on the clock that stamps log entries.
  std::int64_t& closed_until(std::uint64_t queue_hash) { return at(closed_queues_, queue_hash); }
  void reopen(std::uint64_t queue_hash) { closed_queues_.erase(queue_hash); }
  bool is_closed(std::string_view tenant, std::string_view queue, std::int64_t now_us) const {
    if (closed_queues_.empty()) return false;
    const auto found = closed_queues_.find(store::queue_hash(tenant, queue));
    return found != closed_queues_.end() && now_us < found->second;
  }
  // Adds each group's ack rate in `other` to the group's moving average here, as one sample.
  void merge_rates(const PopHints& other) {
    for (const auto& [group, hint] : other.groups_)
      if (hint.drained_per_second) of(group).record_throughput(*hint.drained_per_second);
  }

 private:
  static constexpr std::size_t kHintsMax = 65'536;  // a map of hints with more entries than this is cleared

  using Label = std::optional<std::string>;
  using Rotation = std::tuple<std::string, std::string, Label, Label, std::int64_t>;

  template <class Key, class Hint>
  static Hint& at(std::map<Key, Hint>& hints, const Key& key) {
    if (hints.size() > kHintsMax) hints.clear();
    return hints[key];
  }

  std::map<store::GroupId, GroupHint> groups_;
  std::map<Rotation, std::string> last_queues_;
  std::map<std::uint64_t, Pid> compacted_partitions_;
  std::map<std::uint64_t, std::int64_t> closed_queues_;
  std::map<std::pair<Pid, std::int64_t>, std::optional<std::int64_t>> cold_timestamps_;
};

}  // namespace queen::machine::detail
