#include "broker/query/ready_partitions.h"

#include <algorithm>

#include "machine/apply/apply.h"
#include "store/schema/rows.h"

namespace queen::broker {

ReadyPartitions ready_partitions(const store::Store& store, BytesView group_key, std::int64_t by_us,
                                 std::size_t limit) {
  constexpr std::size_t kScannedMax = 64;
  const auto store_lock = store.read_lock();
  if (!store.find(store::Keyspace::groups, group_key)) return {limit, std::nullopt};
  // The caller estimates log time from its own clock, which may be behind the leader's.
  by_us = std::max(by_us, machine::safe_time_us(store));
  ReadyPartitions out;
  std::size_t scanned = 0;
  store.scan(store::Keyspace::pending, group_key, {}, [&](BytesView, BytesView value) {
    const auto ready_at = store::decode_i64_row(value);
    if (!ready_at || ++scanned > kScannedMax)
      out.count = limit;
    else if (*ready_at <= by_us)
      ++out.count;
    else
      out.next_us = std::min(*ready_at, out.next_us.value_or(*ready_at));
    return out.count < limit;
  });
  return out;
}

}  // namespace queen::broker
