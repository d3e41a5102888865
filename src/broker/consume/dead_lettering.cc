#include "broker/consume/dead_lettering.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <vector>

#include "broker/query/dead_letter_payload.h"
#include "machine/model/lease_group.h"

namespace queen::broker {
namespace {

// The size of a dead letter in an entry, excluding its payload.
constexpr std::uint64_t kDeadLetterOverheadBytes = 256;
// The most hash bytes that one request may load for evicted rows.
constexpr std::uint64_t kColdBytesMax = 16ULL * ColdLog::kMessagesMax;

// Tracks one request's size limits.
struct Budget {
  std::uint64_t payload_bytes_max = 0;
  std::uint64_t payload_bytes = 0;
  std::uint64_t cold_bytes_left = kColdBytesMax;
};

Error unreadable_message() {
  return Error{Errc::unavailable, "a message to be dead-lettered cannot be read from the log"};
}

Error dead_letters_too_large(const Budget& budget) {
  return Error{
      Errc::full,
      fmt::format("dead-letter payloads (at least {} bytes) exceed the limit of {}, which is "
                  "QUEEN_RAFT_ENTRY_MAX_BYTES or QUEEN_RAFT_ADMIT_MAX_MB; acknowledge fewer at a time",
                  budget.payload_bytes, budget.payload_bytes_max)};
}

bool may_dead_letter(const machine::AckItem& item, bool keeps_failed) {
  if (item.status == machine::AckStatus::dlq) return true;
  return item.status == machine::AckStatus::failed && keeps_failed;
}

// `items` are the indexes in `ack.items` that refer to one partition.
Status fill_partition(Reads& reads, const Reads::ResolvedAcks& resolved, machine::AckCommand& ack,
                      const std::vector<std::size_t>& items, Budget& budget) {
  std::multimap<std::uint64_t, std::size_t> wanted;
  for (std::size_t i = 0; i < items.size(); ++i) {
    if (resolved.offsets[i] && may_dead_letter(ack.items[items[i]], resolved.keeps_failed))
      wanted.emplace(*resolved.offsets[i], items[i]);
  }
  auto next = wanted.begin();
  while (next != wanted.end()) {
    const Messages read =
        reads.read_batch(resolved.pid, resolved.queue_id, next->first, wanted.rbegin()->first);
    if (read.messages.empty()) return unreadable_message();
    for (const Message& message : read.messages) {
      for (; next != wanted.end() && next->first == message.offset; ++next) {
        machine::AckItem& item = ack.items[next->second];
        item.message_id = message.id;
        item.payload =
            DeadLetterPayload{message.null_payload ? "null" : message.payload, message.encrypted}.encode();
        const bool first = budget.payload_bytes == 0;
        budget.payload_bytes += item.payload->size() + kDeadLetterOverheadBytes;
        if (!first && budget.payload_bytes > budget.payload_bytes_max) return dead_letters_too_large(budget);
      }
      if (next != wanted.end() && next->first < message.offset)
        return unreadable_message();  // gap in the log
    }
  }
  return {};
}

// Returns the group that the planner will use.
std::string acking_group(const store::Store& store, const machine::AckCommand& ack, Pid pid,
                         std::string_view lease_id) {
  if (ack.group != machine::kQueueMode) return ack.group;
  const auto store_lock = store.read_lock();
  return machine::group_with_lease(store, pid, lease_id).value_or(ack.group);
}

Status fill_group(Reads& reads, const std::string& tenant, machine::AckCommand& ack, Budget& budget) {
  // Group all items as the planner does: the k-th occurrence of an id refers to the k-th message with it.
  std::map<std::pair<std::uint64_t, std::string_view>, std::vector<std::size_t>> by_target;
  for (std::size_t i = 0; i < ack.items.size(); ++i) {
    if (const auto pid = parse_pid(ack.items[i].partition_id))
      by_target[{pid->value, ack.items[i].lease_id}].push_back(i);
  }
  for (const auto& [target, items] : by_target) {
    const bool needs_payloads = std::any_of(
        items.begin(), items.end(), [&](std::size_t i) { return may_dead_letter(ack.items[i], true); });
    if (!needs_payloads) continue;
    std::vector<Hash128> hashes;
    hashes.reserve(items.size());
    for (const std::size_t item : items) hashes.push_back(ack.items[item].hash);
    const Pid pid{target.first};
    auto resolved =
        reads.resolve_acks(tenant, pid, acking_group(reads.store(), ack, pid, target.second), hashes);
    if (!resolved) return resolved.error().code == Errc::full ? ColdLog::limit_error() : unreadable_message();
    if (!*resolved) continue;
    if (Status status = fill_partition(reads, **resolved, ack, items, budget); !status) return status;
    machine::ColdData& cold = (*resolved)->cold;
    for (const auto& [key, append] : cold.appends) {
      if (append.hashes.size() > budget.cold_bytes_left) return ColdLog::limit_error();
      budget.cold_bytes_left -= append.hashes.size();
    }
    ack.cold.appends.merge(cold.appends);
    ack.cold.covered.insert(ack.cold.covered.end(), cold.covered.begin(), cold.covered.end());
  }
  return {};
}

}  // namespace

Status fill_payloads(Reads& reads, const std::string& tenant, std::span<machine::AckCommand> acks,
                     std::uint64_t bytes_max) {
  Budget budget{bytes_max};
  for (machine::AckCommand& ack : acks) {
    if (Status status = fill_group(reads, tenant, ack, budget); !status) return status;
  }
  return {};
}

}  // namespace queen::broker
