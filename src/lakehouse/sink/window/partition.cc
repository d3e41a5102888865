#include "sink/window/partition.h"

#include <queue>

#include "base/invariant.h"

namespace queen::sink::detail {

bool ByTimeAndName::operator()(const TimedPartition& a, const TimedPartition& b) const {
  return a.first != b.first ? a.first < b.first : a.second->name < b.second->name;
}

void OrderEntry::move_to(PartitionOrder& order, TimedPartition entry) {
  if (order_ == &order && *at_ == entry) return;
  remove();
  const auto [at, inserted] = order.insert(entry);
  INVARIANT(inserted, "two partitions are named {}", entry.second->name);
  at_ = at;
  order_ = &order;
}

void OrderEntry::remove() {
  if (order_ != nullptr) std::exchange(order_, nullptr)->erase(at_);
}

bool weighs_at_least(const PartitionOrder& buffered, std::uint64_t weight, std::int64_t cap) {
  std::uint64_t sum = 0;
  for (const auto& [first, partition] : buffered) {
    if (first >= cap) break;
    for (const RecordView record : partition->buffer) {
      if (record.ts >= cap) break;
      sum += weight_of(partition->name, record);
      if (sum >= weight) return true;
    }
  }
  return false;
}

// Merges the partitions' buffered records by timestamp until their size reaches `weight`. A partition joins
// the merge only when its first record is reached.
WeightCut cut_at_weight(const PartitionOrder& buffered, std::uint64_t weight) {
  struct Cursor {
    std::int64_t ts;
    const Partition* partition;
    RecordList::Iterator at;
    bool operator<(const Cursor& other) const { return ts > other.ts; }
  };
  std::priority_queue<Cursor> cursors;
  std::int64_t last = kNever;
  std::uint64_t sum = 0;
  for (auto joining = buffered.begin(); joining != buffered.end() || !cursors.empty();) {
    if (joining != buffered.end() && (cursors.empty() || joining->first < cursors.top().ts)) {
      INVARIANT(!joining->second->buffer.empty(), "partition {} is listed without records",
                joining->second->name);
      cursors.push({joining->first, joining->second, joining->second->buffer.begin()});
      ++joining;
    }
    auto [ts, partition, at] = cursors.top();
    cursors.pop();
    if (ts != last && sum > 0 && sum >= weight) return {last, ts};
    last = ts;
    for (; at != partition->buffer.end() && (*at).ts == ts; ++at) sum += weight_of(partition->name, *at);
    if (at != partition->buffer.end()) cursors.push({(*at).ts, partition, at});
  }
  return {last, kForever};
}

}  // namespace queen::sink::detail
