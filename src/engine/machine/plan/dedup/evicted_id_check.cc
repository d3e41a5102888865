#include "machine/plan/dedup/evicted_id_check.h"

#include <algorithm>

#include "machine/model/effects.h"
#include "machine/model/retention_policy.h"
#include "machine/model/row_lookup.h"

namespace queen::machine {
namespace {

// Returns whether the result of looking up a transaction id on disk still holds. While the push waited for
// the lookup, the deduplication window may have moved or grown, and more ids may have been evicted from
// memory.
bool is_current(const IdAnswer& answer, std::int64_t since_us, std::int64_t evicted_before) {
  if (answer.since_us > since_us) return false;
  return answer.offset ? answer.created_at >= since_us : answer.until_us >= evicted_before;
}

}  // namespace

void EvictedIdCheck::find(const IdQuery& query, const IdAnswers& answers, FoundOffsets& offsets) {
  const store::Partition& partition = query.partition;
  if (partition.rows_start == partition.txns_start || partition.last_created_at < query.since_us) return;
  const std::int64_t evicted_before = evicted_before_us(query.view);
  if (evicted_before <= std::max<std::int64_t>(query.since_us, 0)) return;

  selected_.clear();
  if (filter_ != nullptr) {
    filter_->select(query.pid, query.hashes, evicted_before, selected_);
  } else {
    for (std::uint32_t i = 0; i < offsets.size(); ++i) selected_.push_back(i);
  }

  for (const std::uint32_t i : selected_) {
    const Hash128 hash{ByteReader(query.hashes.substr(i * kHashBytes)).array<kHashBytes>()};
    const auto known = answers.find({query.pid, hash});
    if (known == answers.end() || !is_current(known->second, query.since_us, evicted_before)) {
      lookups_.push_back({query.pid, query.view.queue(partition.queue)->hash, hash, query.since_us});
    } else if (known->second.offset) {
      offsets[i] = known->second.offset;
    }
  }
}

}  // namespace queen::machine
