#include "broker/consume/ack_flow.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <span>
#include <vector>

#include "broker/history/cold_lake.h"
#include "broker/query/dead_letter_payload.h"
#include "machine/model/lease_group.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {
namespace {

using machine::AckCommand;

bool may_dead_letter(const AckCommand& ack) {
  return std::ranges::any_of(ack.items, &machine::AckItem::may_dead_letter);
}

// Returns the size that the entry limit applies to. Of a single ack only the error counts: its message was
// accepted by a push, perhaps under a higher limit, and would block its partition if it could not be removed.
std::uint64_t limited_bytes(std::span<const AckCommand> acks) {
  if (acks.size() == 1 && acks.front().items.size() == 1) {
    const auto& error = acks.front().items.front().error;
    return error ? error->size() : 0;
  }
  std::uint64_t bytes = 0;
  for (const AckCommand& ack : acks) bytes += ack.estimated_bytes();
  return bytes;
}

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
  const store::Group* holder = machine::group_with_lease(store, pid, lease_id);
  return holder != nullptr ? holder->name.str() : ack.group;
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

// Sets message_id and payload of each item that may be dead-lettered, and adds evicted append rows to `cold`.
// Blocks on the disk. `bytes_max` limits the total size of the dead letters, if there are several.
// Errors: full (a size limit was exceeded), unavailable (a message cannot be read from the log).
Status fill_payloads(Reads& reads, const std::string& tenant, std::span<machine::AckCommand> acks,
                     std::uint64_t bytes_max) {
  Budget budget{bytes_max};
  for (machine::AckCommand& ack : acks) {
    if (Status status = fill_group(reads, tenant, ack, budget); !status) return status;
  }
  return {};
}

bool needs_payloads(const store::Store& store, std::span<const AckCommand> acks) {
  if (std::ranges::none_of(acks, [](const AckCommand& ack) { return may_dead_letter(ack); })) return false;
  const auto store_lock = store.read_lock();
  return machine::detail::data_version(store) < machine::kDeadLetterInLogVersion;
}

std::uint64_t payload_bytes_max(const Settings& settings) {
  if (settings.admit_bytes_max == 0) return settings.entry_bytes_max;
  return std::min(settings.entry_bytes_max, settings.admit_bytes_max);
}

}  // namespace

OutcomeTask AckFlow::ack(machine::Command& command) {
  const NodeContext& node = submitter_.node();
  if (needs_payloads(node.store, acks_of(command))) {
    // The message may have been popped through another node, and this one must know the lease to find it.
    if (node.settings.raft) {
      const auto caught_up = co_await submitter_.barrier(command.deadline_mono_us);
      if (!caught_up) co_return caught_up.error();
    }
    const Status filled = co_await fill_in_turn(command);
    if (!filled) co_return read_failure_of(command, filled.error());
  }
  // The other parts of a transaction have their own limits.
  if (const std::uint64_t bytes = limited_bytes(acks_of(command)); bytes > node.settings.entry_bytes_max)
    co_return refusal_of(
        command, {ErrorCode::bad_request,
                  fmt::format("the acknowledgments and their dead letters ({} bytes) exceed "
                              "QUEEN_RAFT_ENTRY_MAX_BYTES ({}); send fewer at a time, or a shorter error",
                              bytes, node.settings.entry_bytes_max)});
  auto result = co_await submitter_.run(command);
  auto* acked = result && result->ok() ? std::get_if<machine::AckOutcome>(&result->body) : nullptr;
  if (acked != nullptr && !acked->look_back.empty()) {
    co_await resume_on(*node.threads.readers);
    if (node.lake != nullptr) co_await node.lake->look_back(acks_of(command).front(), *acked);
    ignore(reads_.cold().look_back(acks_of(command).front(), *acked), "the items keep the planner's results");
  }
  co_return result;
}

// The size of the payloads is not known beforehand, so one request at a time loads them.
Task<Status> AckFlow::fill_in_turn(machine::Command& command) {
  const NodeContext& node = submitter_.node();
  co_await completion<void>([this](Completer<void> turn) {
    const std::lock_guard lock(mutex_);
    if (std::exchange(filling_, true)) return waiting_.push_back(std::move(turn));
    turn();
  });
  co_await resume_on(*node.threads.readers);
  Status filled = fill_payloads(reads_, command.tenant, acks_of(command), payload_bytes_max(node.settings));
  std::unique_lock lock(mutex_);
  filling_ = !waiting_.empty();
  if (!filling_) co_return filled;
  Completer<void> next = std::move(waiting_.front());
  waiting_.pop_front();
  lock.unlock();
  next();
  co_return filled;
}

}  // namespace queen::broker
