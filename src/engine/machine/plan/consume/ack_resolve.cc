// Resolves transaction id hashes to offsets by searching the appends around a cursor.
#include <algorithm>
#include <array>
#include <unordered_map>

#include "base/table_hash.h"
#include "machine/model/match_hashes.h"
#include "machine/plan/consume/ack.h"
#include "machine/plan/consume/appends.h"
#include "machine/plan/consume/redriven.h"

namespace queen::machine::detail {
namespace {

constexpr std::int64_t kDuplicateAckSecondsMin = 900;
constexpr std::int64_t kDuplicateAckMessages = 65'536, kDuplicateAckLakeMessages = 1'024;
// How many messages before the cursor are searched to recognise a repeated ack. The repeated ack of an older
// message fails.
constexpr std::int64_t kLookBackMessagesMax = 1 << 20;
// A Kafka record batch stores no id hashes, so a search must compute one for each message. That costs as much
// as comparing this many stored hashes.
constexpr std::uint64_t kDerivedHashCost = 3;

// Visits the transaction id hashes of the messages in [from, to] in offset order, until `visit` returns
// false.
template <class Visit>
void for_each_hash(const Cycle& cycle, const AckTarget& target, std::int64_t from, std::int64_t to,
                   const Visit& visit) {
  std::uint64_t searched = 0;
  for_each_append(
      cycle.view, target.command.cold, target.pid, from, to, [&](const store::AppendView& append) {
        const auto known = static_cast<std::int64_t>(AppendIds{append.hashes}.count());
        const std::uint64_t cost = AppendIds{append.hashes}.is_batch() ? kDerivedHashCost : 1;
        const std::int64_t last = std::min({to, append.end, append.base + known - 1});
        for (std::int64_t offset = std::max(from, append.base); offset <= last; ++offset, searched += cost)
          if (!visit(offset, append.hash_at(offset), append.created_at)) return false;
        return true;
      });
  cycle.budget->add_searched_ids(searched);
}

// Visits the transaction id hashes of the leased messages in [from, to], until `visit` returns false. It uses
// the hashes stored in the lease, if there are any.
template <class Visit>
void for_each_leased_hash(const Cycle& cycle, const AckTarget& target, std::int64_t from, std::int64_t to,
                          const Visit& visit) {
  if (!has_own_hashes(target.cursor)) return for_each_hash(cycle, target, from, to, visit);

  const std::vector<Hash128>& hashes = target.cursor.delivered;
  const std::int64_t first = delivered_range(target.cursor).first;
  const std::int64_t last = std::min(to, first + std::ssize(hashes) - 1);
  for (std::int64_t offset = std::max(from, first); offset <= last; ++offset)
    if (!visit(offset, hashes[static_cast<std::size_t>(offset - first)], cycle.now)) return;
}

// Finds the offset of each ack item's message. `each_hash(visit)` must call `visit(offset, hash, timestamp)`
// for each candidate message in offset order, until that returns false.
ItemOffsets resolve_among(const AckTarget& target, const auto& each_hash) {
  ItemOffsets out(target.items.size());
  // Fast path: an ack usually names the first messages of the searched range, in order.
  std::size_t in_order = 0;
  each_hash([&](std::int64_t offset, const Hash128& hash, std::int64_t) {
    if (in_order == out.size() || hash != target.command.items[target.items[in_order]].hash) return false;
    out[in_order++] = offset;
    return in_order < out.size();
  });
  if (in_order == out.size()) return out;

  const auto hash_of = [&](std::size_t i) { return target.command.items[target.items[i]].hash; };
  match_hashes(std::span(out), hash_of, each_hash);
  return out;
}

}  // namespace

std::optional<ColdRead> cold_part(const AckTarget& target, std::int64_t from, std::int64_t to) {
  const ColdRead cold_read = target.read_evicted(std::max(from, target.partition.txns_start), to);
  if (cold_read.from > cold_read.to) return std::nullopt;
  return cold_read;
}

ItemOffsets resolve_between(const Cycle& cycle, const AckTarget& target, std::int64_t from, std::int64_t to) {
  if (to - from > cycle.bounds.ack_search_messages) to = from + cycle.bounds.ack_search_messages;
  return resolve_among(target, [&](const auto& visit) { for_each_hash(cycle, target, from, to, visit); });
}

ItemOffsets resolve_leased(const Cycle& cycle, const AckTarget& target) {
  const LeasedRange delivered = delivered_range(target.cursor);
  const std::int64_t from = std::max(delivered.first, target.cursor.committed + 1);
  const std::optional<store::Matches>& matches = target.cursor.matches;
  return resolve_among(target, [&](const auto& visit) {
    // A message that was not delivered may have the transaction id of one that was.
    for_each_leased_hash(cycle, target, from, delivered.last,
                         [&](std::int64_t offset, const Hash128& hash, std::int64_t timestamp) {
                           return (matches && !matches->has(offset)) || visit(offset, hash, timestamp);
                         });
  });
}

// Finds the acked messages among the dead letters that were returned to the group for redelivery. Their
// transaction ids are hashed anew, because retention may have removed the hashes stored at the push.
ItemOffsets resolve_redriven(const Cycle& cycle, const AckTarget& target) {
  const std::int64_t first = target.cursor.committed + 1, last = target.cursor.batch_end.value_or(first);
  return resolve_among(target, [&](const auto& visit) {
    each_redriven(cycle.view, target.pid, target.group.name, first,
                  [&](std::int64_t offset, const store::RedrivenHead& row) {
                    cycle.budget->add_searched_ids(1 + row.transaction_id.size() / kHashBytes);
                    return offset <= last && visit(offset, xxh3_128(row.transaction_id), 0);
                  });
  });
}

std::optional<ColdRead> cold_look_back(const AckTarget& target) {
  const std::int64_t committed = target.cursor.committed;
  if (const auto from = std::max<std::int64_t>(committed - kDuplicateAckLakeMessages + 1, 0);
      target.only_in_lake(from))
    return target.read_evicted(from, committed);
  return cold_part(target, committed - kDuplicateAckMessages + 1, committed);
}

std::vector<bool> finished_before(const Cycle& cycle, const AckTarget& target,
                                  const std::vector<std::size_t>& positions) {
  const store::QueueRow& queue = target.options();
  const std::int64_t seconds = std::max<std::int64_t>(
      {queue.dedup_window_seconds, queue.completed_retention_seconds, kDuplicateAckSecondsMin});
  const std::int64_t since = cycle.now - seconds * kSecondUs;
  const std::int64_t committed = target.cursor.committed;
  std::int64_t to = committed;

  std::vector<bool> finished(target.items.size());
  std::unordered_multimap<Hash128, std::size_t, TableHash> wanted;
  for (const std::size_t position : positions)
    wanted.emplace(target.command.items[target.items[position]].hash, position);
  const auto check = [&](std::int64_t offset, const Hash128& seen, std::int64_t timestamp) {
    if (timestamp < since && committed - offset >= kDuplicateAckMessages) return true;
    const auto [first, last] = wanted.equal_range(seen);
    for (auto at = first; at != last; ++at) finished[at->second] = true;
    wanted.erase(first, last);
    return !wanted.empty();
  };

  if (target.cursor.batch_start) for_each_leased_hash(cycle, target, *target.cursor.batch_start, to, check);

  // Search the messages before the cursor in one scan for all ack items, because the search occupies the
  // thread that also applies the log. It starts with the most recent messages and widens in steps, because a
  // repeated ack nearly always repeats the latest one.
  const std::int64_t nearest = cycle.bounds.ack_look_back_messages;
  for (const std::int64_t depth : {nearest, 16 * nearest, kDuplicateAckMessages, kLookBackMessagesMax}) {
    if (wanted.empty()) break;
    const std::int64_t from = std::max<std::int64_t>(committed - depth + 1, target.partition.rows_start);
    for_each_hash(cycle, target, from, to, check);
    to = from - 1;
    if (to < target.partition.rows_start) break;
  }
  return finished;
}

}  // namespace queen::machine::detail

namespace queen::machine {

void resolve_duplicate_acks(const AckCommand& ack, const ColdRead& range, const ColdData& cold_data,
                            std::vector<std::size_t>& items, AckOutcome& outcome) {
  std::unordered_multimap<Hash128, std::size_t, TableHash> wanted;
  for (const std::size_t item : items) wanted.emplace(ack.items[item].hash, item);
  for (auto at = cold_data.at(range.pid, range.from); at != cold_data.appends.end(); ++at) {
    const auto& [key, append] = *at;
    if (wanted.empty() || key.pid != range.pid || key.base > range.to) break;
    const AppendIds ids{append.hashes};
    for (std::size_t i = 0; i < ids.count(); ++i) {
      const std::int64_t offset = key.base + static_cast<std::int64_t>(i);
      if (offset < range.from || offset > range.to) continue;
      const auto [first, last] = wanted.equal_range(ids.hash_at(i));
      for (auto found = first; found != last; ++found) {
        AckItemOutcome& item = outcome.items[found->second];
        item.success = item.noop = ack.items[found->second].status == AckStatus::completed;
        item.error = item.success ? "" : detail::kAlreadySettled;
      }
      wanted.erase(first, last);
    }
  }
  std::erase_if(items, [&](std::size_t item) {
    return outcome.items[item].success || outcome.items[item].error == detail::kAlreadySettled;
  });
}

}  // namespace queen::machine
