#include "ephemeral/partition_data.h"

#include <algorithm>

namespace queen::ephemeral {

void concatenate(PartitionData& earlier, const PartitionData& later) {
  const std::uint64_t shift = earlier.messages.size();
  earlier.messages.insert(earlier.messages.end(), later.messages.begin(), later.messages.end());
  for (const PartitionData::Group& from : later.groups) {
    const auto known = std::ranges::find(earlier.groups, from.name, &PartitionData::Group::name);
    auto& group = known != earlier.groups.end() ? *known : earlier.groups.emplace_back();
    group.name = from.name;
    group.skipped += from.skipped;
    if (from.next == 0) continue;
    // The cursor moves past the unread messages of the earlier part, so they are listed individually.
    for (; group.next < shift; ++group.next) group.unsettled.push_back({group.next, 0, 0});
    for (const auto& one : from.unsettled)
      group.unsettled.push_back({shift + one.position, one.deliveries, one.failures});
    group.next = shift + from.next;
  }
}

}  // namespace queen::ephemeral
